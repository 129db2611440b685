"""Combine several expression classifiers into an ensemble that averages their probabilities.

Networks of different kinds err on different faces, so the mean is right more often than each of them.
"""

from collections.abc import Sequence
from pathlib import Path

from facechain.gan.base.errors import ConfigError
from facechain.gan.models.expression.checkpoints import LoadedClassifier, load_classifier, save_classifier


def join_classifiers(paths: Sequence[Path], out: Path, *, small: bool = False) -> LoadedClassifier:
    """Save the classifiers at `paths` as one ensemble in the file `out`, and return that ensemble.

    The file keeps the first classifier's configuration and the sum of their training image counts. With
    `small`, weights are stored in 8 bits.

    Raises:
        CheckpointError: a classifier cannot be read.
        ConfigError: there are too few or too many classifiers, they differ in training data or image size, or
            `out` is one of the inputs.
    """
    if len(paths) < 2:
        raise ConfigError(f"joining requires at least 2 classifiers, not {len(paths)}")
    first, *others = parts = [load_classifier(path) for path in paths]
    if out.exists() and any(out.samefile(part.path) for part in parts):
        raise ConfigError(
            f"the output file {out} is also one of the classifiers being joined",
            advice="choose another --out",
        )
    for other in others:
        other.require_data(first.training_digest, of=str(first.path))
        first.module.join(other.module)
    save_classifier(
        out,
        first.module,
        first.config,
        images_seen=sum(part.images_seen for part in parts),
        training_digest=first.training_digest,
        small=small,
    )
    return load_classifier(out)
