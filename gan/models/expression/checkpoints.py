"""Save and load a facial expression classifier as one safetensors file that includes its configuration.

Kernels and matrices are stored as float16 or int8. Int8 weights have one scale per output channel, stored as
`NAME.step`. Biases and normalisation parameters stay float32. A classifier's accuracy is measured after reading the
file back, so it applies to the stored weights.
"""

import json
from collections.abc import Mapping
from dataclasses import asdict, dataclass, replace
from pathlib import Path
from typing import Final

import torch
from torch import Tensor

from facechain.gan.base.errors import CheckpointError, ConfigError
from facechain.gan.models.checkpoints import UnsetWeights, read_model, write_model
from facechain.gan.models.json_fields import read_fields

from .classes import CLASSES
from .config import ClassifierConfig, ExpressionConfig, from_json, to_json
from .network import ExpressionClassifier

FORMAT: Final = "facechain-expression-1"
EXPRESSION_FILE: Final = "expression.safetensors"
EMBEDDED: Final = Path(__file__).parents[2] / "assets" / EXPRESSION_FILE
MAX_FILE_BYTES: Final = 256 * 2**20

STEP: Final = ".step"
LEVELS: Final = 127
"""Largest magnitude of an int8 weight."""


@dataclass(frozen=True, slots=True, kw_only=True)
class LoadedClassifier:
    """An expression classifier that is ready for inference, with its file's metadata."""

    module: ExpressionClassifier
    config: ExpressionConfig
    images_seen: int
    training_digest: str
    """The hex digest of the data set on which the classifier was trained."""
    digest: bytes
    """The SHA-256 of the classifier's file (32 bytes), which identifies its exact weights."""
    path: Path

    def require_data(self, digest: str, *, of: str) -> None:
        """Check that this classifier was trained on the data set with the hash `digest`, or raise `ConfigError`.

        Classifiers that are combined or trained further must share one data set. The reason is that a
        classifier's file can record only one, and evaluation needs that record to recognise the validation
        images.

        `of` names the run or classifier that `digest` belongs to, for the error message.
        """
        if self.training_digest != digest:
            raise ConfigError(f"{self.path} was not trained on the same data as {of}")


def save_classifier(
    path: Path,
    module: torch.nn.Module,
    config: ExpressionConfig,
    *,
    images_seen: int,
    training_digest: str,
    small: bool = False,
) -> None:
    """Write a classifier and its configuration as safetensors. With `small`, weights take 8 bits instead of 16."""
    about = {
        "format": FORMAT,
        "classes": list(CLASSES),
        "config": json.loads(to_json(config)),
        "images_seen": images_seen,
        "training_digest": training_digest,
    }
    if isinstance(module, ExpressionClassifier) and module.partners:
        about["partners"] = [asdict(partner.config) for partner in module.members[1:]]
    write_model(path, quantize_weights(module.state_dict(), small=small), about)


def load_classifier(path: Path | None) -> LoadedClassifier:
    """Load a classifier from a file or run folder, in float32 on the CPU.

    If `path` is None, the built-in classifier is loaded.

    Raises:
        CheckpointError: the file is missing, damaged, or of another format.
    """
    chosen = EMBEDDED if path is None else path
    if chosen.is_dir():
        chosen = chosen / EXPRESSION_FILE
    if chosen.is_file() and chosen.stat().st_size > MAX_FILE_BYTES:
        raise CheckpointError(f"the classifier {chosen} is too large; the limit is {MAX_FILE_BYTES} bytes")
    stored = read_model(chosen, what="expression classifier", form=FORMAT)
    if stored.about.get("classes") != list(CLASSES):
        raise CheckpointError(f"{chosen} was not trained on the classes {', '.join(CLASSES)}")
    config = from_json(json.dumps(stored.about.get("config")))
    partners = stored.about.get("partners", [])
    if not isinstance(partners, list):
        raise CheckpointError(f"{chosen} is damaged: its partners are not a list")
    with UnsetWeights():
        module = ExpressionClassifier(config.classifier)
        for partner in partners:
            module.join(ExpressionClassifier(ClassifierConfig(**read_fields(ClassifierConfig, partner))))
    replace(stored, weights=dequantize_weights(stored.weights)).fill(module)
    return LoadedClassifier(
        module=module.to(memory_format=torch.channels_last),
        config=config,
        images_seen=int(str(stored.about.get("images_seen", 0))),
        training_digest=str(stored.about.get("training_digest", "")),
        digest=stored.digest,
        path=chosen,
    )


def quantize_weights(weights: Mapping[str, Tensor], *, small: bool) -> dict[str, Tensor]:
    """Shrink weights for storage: convolution kernels and matrices become float16, or int8 if `small` is True."""
    stored = dict(weights)
    for name, value in weights.items():
        if value.ndim < 2:
            continue
        if small:
            largest = value.abs().amax(dim=tuple(range(1, value.ndim)), keepdim=True)
            step = (largest / LEVELS).clamp_min(torch.finfo(value.dtype).tiny)
            stored |= {name: (value / step).round().to(torch.int8), name + STEP: step}
        else:
            stored[name] = value.half()
    return stored


def dequantize_weights(stored: Mapping[str, Tensor]) -> dict[str, Tensor]:
    """Convert stored int8 tensors back to floats. Raise `CheckpointError` if their scales are missing."""
    weights = dict(stored)
    for name, value in stored.items():
        if value.dtype is torch.int8:
            step = weights.pop(name + STEP, None)
            if step is None or step.shape != (*value.shape[:1], *[1] * (value.ndim - 1)):
                raise CheckpointError(
                    f"the classifier file is damaged: the scales for the 8-bit weights {name} are missing"
                )
            weights[name] = value * step
    return weights
