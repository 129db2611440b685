"""Writes a batch folder by the steps that `produce` takes, from images that a test supplies."""

from collections.abc import Callable, Sequence
from pathlib import Path

from facechain.gan.producing.folder import (
    BatchFacts,
    EncodedImages,
    building_folder,
    write_image_files,
    write_records,
)


def write_batch_folder(
    path: Path,
    encoded: EncodedImages,
    *,
    labels: Sequence[int],
    facts: BatchFacts,
    fill: Callable[[Path], object] = lambda _: None,
) -> Path:
    """Write the images and their records. `fill` may add files to the unfinished folder."""
    with building_folder(path) as folder:
        write_image_files(folder, encoded)
        write_records(folder, encoded, labels=labels, facts=facts)
        fill(folder)
    return path
