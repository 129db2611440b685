"""Saves how often a training run writes checkpoints, so that a resumed run keeps the interval.

The interval has a file of its own, because it does not affect the weights, and the hash of `config.json` is published.
"""

from pathlib import Path
from typing import Final

from facechain.gan.base.errors import ConfigError
from facechain.gan.base.json_files import canonical_json, read_document
from facechain.system.files.atomic_write import write_file

INTERVAL_FILE: Final = "checkpoint-interval.json"
FORMAT: Final = "facechain-checkpoint-interval-1"


def save_checkpoint_interval(run: Path, images: int) -> None:
    """Record that the run in the folder `run` writes a checkpoint after every `images` training images."""
    write_file(run / INTERVAL_FILE, canonical_json({"format": FORMAT, "images": images}))


def read_checkpoint_interval(run: Path) -> int | None:
    """Return the number of images between a run's checkpoints, or None if the run does not record it.

    Raises:
        ConfigError: the file has another format or no valid number.
        ReportError: the file is not JSON.
    """
    if (saved := read_document(run / INTERVAL_FILE)) is None:
        return None
    images = saved.get("images")
    if saved.get("format") != FORMAT or not isinstance(images, int) or images < 1:
        raise ConfigError(
            f"cannot read the checkpoint interval from {run / INTERVAL_FILE}",
            advice="pass --checkpoint-images to set it again",
        )
    return images
