"""Makes a batch of faces from Python, as `facechain produce --no-submit` does."""

import os
from collections.abc import Callable, Iterable
from dataclasses import replace
from pathlib import Path
from typing import Literal

from facechain.consensus.latent_vectors import SEED_BYTES
from facechain.gan.base.errors import ConfigError
from facechain.media.disclosure import read_disclosures
from facechain.media.marks.generator_model import Model
from facechain.media.option_advice import Interface
from facechain.media.portraits.options import PortraitOptions
from facechain.system.data_dir import DataDir

from .batch_records import ProducedBatch
from .batch_run import produce_batch
from .clusters.clustering import ClusteringOptions
from .clusters.image_features import ClusterBy
from .messages import LOG
from .options import BatchOptions, ProducerSettings
from .producer import open_producer


def produce(
    out: str | os.PathLike[str],
    *,
    count: int | None = None,
    title: str | None = None,
    generator: str | os.PathLike[str] | None = None,
    seed: str | int | bytes | None = None,
    first: int = 0,
    per_person: int = 1,
    restrictions: Iterable[str] = (),
    variety: str = "normal",
    images: str | os.PathLike[str] | None = None,
    model: Model | str | None = None,
    terms: str | None = None,
    reference: str | os.PathLike[str] | Literal[False] | None = None,
    clusters: int | None = None,
    cluster_by: str | None = None,
    expression: bool = False,
    private: bool = False,
    publish_labels: bool = False,
    publish_model: bool = False,
    disclose: Iterable[str] = (),
    device: str = "auto",
    data_dir: str | os.PathLike[str] | None = None,
    on_progress: Callable[[str, int, int | None], object] = lambda _step, _done, _total: None,
) -> ProducedBatch:
    """Generate, filter and cluster faces, and write them as a batch folder that `NodeClient.submit` registers.

    The keywords are the options of `facechain produce`, and give the same batch. If the call is interrupted, the
    same call continues it. Notes and warnings go to the logger `facechain.gan`.

    Args:
        out: the batch folder, which must not exist yet.
        count: the number of images. Default: 1,000, or all those of `images`.
        title: the batch's public name.
        generator: `portraits`, `celeba-32`, an ONNX or safetensors file, or the folder of a training run.
            Default: `portraits`.
        seed: text or a number, as for `--seed`, or the seed's 32 bytes. Default: random.
        first: the generator index at which to start. To add people to a batch, pass its `seed` and `next_first`.
        per_person: the number of portraits of each person.
        restrictions: values of `--with`, such as `["age=adult", "glasses=no"]`.
        variety: `studio`, `low`, `normal` or `high`.
        images: a folder or zip archive of faces that `model` made, to use in place of a generator.
        model: your own model, or its name.
        terms: the terms of use of your own model's images.
        reference: real faces for the release filter. Default: the data that your own generator learned without
            differential privacy. False is `--filter none`.
        clusters: the number of clusters, or 0 to choose it from the data. Default: one for every 8 images, up to 125.
        cluster_by: `pixels` or `face`. Default: `face` for portraits, and otherwise `pixels`.
        expression: also predict each face's expression.
        private: keep the seed and the perceptual hashes off the chain. The seed is saved in the data directory,
            which then refuses to use it for a public batch.
        publish_labels: let your node serve the labels from `images` and `expression`.
        publish_model: let your node serve your generator's file.
        disclose: values of `--disclose`, such as `["crops"]`. `NodeClient.submit` needs them again.
        device: `auto`, `cpu` or `cuda`.
        data_dir: the data directory. Default: `FACECHAIN_DATA_DIR`, or else that of the commands.
        on_progress: called with the step's name, the number of items done, and the total if it is known. It may be
            called from another thread.

    Raises:
        ConfigError: an argument is unknown or out of range, or the batch would reveal a private seed.
        CropsRefusedError: `images` has real faces, and that was not disclosed. Nothing was written.
        UnfilteredRefusedError: the generator's training data is gone, or `publish_model` would reveal too much.
    """
    flags = (expression, private, publish_labels, publish_model)
    if not all(isinstance(flag, bool) for flag in flags):
        raise ConfigError("expression, private, publish_labels and publish_model must be True or False")
    for name, value, least in (("count", count, 1), ("first", first, 0), ("clusters", clusters, 0)):
        if value is not None and (not hasattr(value, "__index__") or value < least):
            raise ConfigError(f"{name} must be a whole number of at least {least}, not {value!r}")
    if cluster_by not in {None, *ClusterBy}:
        raise ConfigError(f"cluster_by must be {' or '.join(ClusterBy)}, not {cluster_by!r}")
    if isinstance(seed, bytes) and len(seed) != SEED_BYTES:
        raise ConfigError(
            f"the seed is {len(seed)} bytes long", advice=f"pass {SEED_BYTES} bytes, or any string"
        )
    disclosed = read_disclosures(disclose, ConfigError)
    restrictions = [restrictions] if isinstance(restrictions, str) else restrictions
    options = BatchOptions(
        generator=None if generator is None else os.fspath(generator),
        images=None if images is None else _path(images),
        model=Model(name=model) if isinstance(model, str) else model,
        terms=terms,
        count=int(count or 0),
        first=int(first),
        portraits=PortraitOptions.parse(restrictions, per_person=per_person, variety=variety),
        reference=_path(reference) if reference else None,
        filter_kind="none" if reference is False else "pixels",
        clustering=ClusteringOptions(
            clusters=None if clusters is None else int(clusters),
            by=None if cluster_by is None else ClusterBy(cluster_by),
        ),
        expression=expression,
        public=not private,
        publish_labels=publish_labels,
        publish_model=publish_model,
        title=title,
        disclose=disclosed,
    ).with_typed_seed(seed.hex() if isinstance(seed, bytes) else None if seed is None else str(seed))
    folder, settings = _path(out), ProducerSettings(device=device)
    if data_dir:
        settings = replace(settings, data_dir=DataDir(root=_path(data_dir)))
    with (
        Interface.of(produce, {"--with": "restrictions"}).errors(),
        open_producer(options, settings, folder) as opened,
    ):
        producer = opened.with_filter(
            lambda done: on_progress("read reference faces", done, None), on_progress
        )
        for warning in producer.warnings(folder):
            LOG.warning(warning)
        with produce_batch(producer, folder, on_progress, restores_images=True) as batch:
            return batch


def _path(given: str | os.PathLike[str]) -> Path:
    return Path(given).expanduser().absolute()
