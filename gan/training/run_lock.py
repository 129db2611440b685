"""Lock a run folder, so that two training processes cannot overwrite each other's checkpoints."""

from __future__ import annotations

import fcntl
import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from ..errors import ConfigError

LOCK_FILE: Final = "run.lock"


@contextmanager
def held(folder: Path) -> Iterator[None]:
    """Create a run folder if necessary, and lock it until the block or the process ends.

    Raises:
        ConfigError: another process trains into the folder.
    """
    folder.mkdir(parents=True, exist_ok=True)
    descriptor = os.open(folder / LOCK_FILE, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o644)
    try:
        _lock(descriptor, folder)
        yield
    finally:
        os.close(descriptor)


def _lock(descriptor: int, folder: Path) -> None:
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError as error:
        raise ConfigError(
            f"the run folder {folder} is in use by another training process",
            hint="wait for it to end, or choose another --out",
        ) from error
