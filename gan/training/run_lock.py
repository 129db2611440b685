"""Lock a run folder, so that two training processes cannot overwrite each other's checkpoints."""

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Final

from facechain.gan.base.errors import ConfigError
from facechain.system.files.locks import file_lock
from facechain.system.files.synced import make_private_folder

LOCK_FILE: Final = "run.lock"


@contextmanager
def lock_run_folder(folder: Path) -> Iterator[None]:
    """Create a training run's folder if necessary, and lock it for the duration of the `with` statement.

    The lock is also released if the process ends.

    Raises:
        ConfigError: another training process is using the folder.
    """
    make_private_folder(folder)
    with ExitStack() as stack:
        try:
            stack.enter_context(file_lock(folder / LOCK_FILE, mode=0o644))
        except BlockingIOError as error:
            raise ConfigError(
                f"the run folder {folder} is in use by another training process",
                advice="wait for it to finish, or choose another --out",
            ) from error
        yield
