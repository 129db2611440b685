"""Several classifiers as one, whose answer is the mean of theirs.

Networks of different kinds err on different faces, so the mean is right more often than each of them.
"""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

from ..errors import ConfigError
from .checkpoints import LoadedClassifier, load_classifier, save_classifier


def join_classifiers(paths: Sequence[Path], out: Path) -> LoadedClassifier:
    """Write the networks of these classifiers into one file, and read it back.

    The file keeps the recipe of the first and counts the images that all of them saw.

    Raises:
        CheckpointError: one cannot be read.
        ConfigError: they are too few or too many, or differ in their data or in the side of their images.
    """
    if len(paths) < 2:
        raise ConfigError("classifiers to join", expected="at least 2", got=str(len(paths)))
    first, *others = parts = [load_classifier(path) for path in paths]
    for other in others:
        # A file names one data set: `evaluate` tells by it whether its images chose the checkpoint.
        if other.training_digest != first.training_digest:
            raise ConfigError(
                f"{other.path} was trained on other data than {first.path}",
                expected=first.training_digest,
                got=other.training_digest,
            )
        first.module.join(other.module)
    save_classifier(
        out,
        first.module,
        first.config,
        images_seen=sum(part.images_seen for part in parts),
        training_digest=first.training_digest,
    )
    return load_classifier(out)
