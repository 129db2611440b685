"""The producer's pipeline: from photographs of real faces to a batch of synthetic ones that is ready to register.

The method is PPSA-GAN (Ul Ghani et al. 2024): a DCGAN with self-attention, whose images are clustered and
recorded on a ledger. `real_faces` decodes a data set and holds out some people. `training` fits the networks of
`models` to the others, optionally with differential privacy. `producing` then renders faces, drops those that are
too close to a training face, clusters the rest and writes a batch folder. `measuring` judges a generator, and
`research` has the recipes and experiments that the producer does not need.

Two requirements shape the code. An auditor must be able to render a registered image again, so an image
depends only on the generator's file, a seed, an index and the micro-batch size. And real faces, and features
computed from them, must stay at the producer's site, so only hashes and aggregate statistics are published.

This package never talks to a node. Each step describes itself in a stage record (`provenance_records`) that links to the
records of its inputs. The client signs and submits these records with the batch, and they become each
image's provenance.
"""

from importlib import import_module
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from facechain.gan.base.errors import BatchFolderError
    from facechain.gan.models.generators.portraits import Portraits
    from facechain.gan.producing.batch_records import ProducedBatch
    from facechain.gan.producing.curating.select import SelectedBatch, select
    from facechain.gan.producing.production import produce

__all__ = ("BatchFolderError", "Portraits", "ProducedBatch", "SelectedBatch", "produce", "select")

if not TYPE_CHECKING:  # imported on first use, because most commands need neither NumPy nor ONNX Runtime
    _MODULES = {
        "BatchFolderError": "base.errors",
        "Portraits": "models.generators.portraits",
        "ProducedBatch": "producing.batch_records",
        "SelectedBatch": "producing.curating.select",
        "produce": "producing.production",
        "select": "producing.curating.select",
    }

    def __getattr__(name: str) -> object:
        if name not in _MODULES:
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        return getattr(import_module(f"{__name__}.{_MODULES[name]}"), name)
