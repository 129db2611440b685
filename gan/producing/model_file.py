"""Puts the generator's file into a batch folder, from where `submit` uploads it. Nothing else of a run is read."""

import shutil
from contextlib import suppress
from pathlib import Path

from facechain.gan.base.errors import CheckpointError
from facechain.gan.models.generators.generation import AnyGenerator
from facechain.gan.models.generators.load_generator import file_digest, file_format
from facechain.media.dataset.attachments import RecordedFile
from facechain.media.dataset.layout import BATCH_FILE
from facechain.media.dataset.published_model import PublishedModel


def add_model_file(folder: Path, loaded: AnyGenerator) -> PublishedModel:
    """Copy the generator's file into a new batch folder.

    If a neighbouring batch folder already has a copy, that copy is hard-linked instead. The original is never
    linked, because an exporter may overwrite it in place.

    Raises:
        CheckpointError: the generator's file has changed since it was loaded.
    """
    target = folder / f"generator.{file_format(loaded)}"
    if not _link_earlier_copy(target, loaded.digest):
        shutil.copyfile(loaded.path, target)
        if file_digest(target) != loaded.digest:
            raise CheckpointError(
                f"{loaded.path} has changed since it was loaded", advice="run the command again"
            )
    return PublishedModel(
        name=target.name, content=RecordedFile(digest=loaded.digest, size_bytes=target.stat().st_size)
    )


def _link_earlier_copy(target: Path, digest: bytes) -> bool:
    with suppress(OSError):
        copies = (
            path
            for path in target.parent.parent.glob(f"*/{target.name}")
            if path.with_name(BATCH_FILE).is_file()
        )
        newest = max(copies, key=lambda path: path.stat().st_mtime_ns, default=None)
        if newest is not None and not newest.is_symlink() and file_digest(newest) == digest:
            target.hardlink_to(newest)
            return True
    return False
