"""Makes `produce --images` refuse images that are not wholly AI-generated, as `submit` and `mark` would.

These are anonymised photographs, sheets of real faces, and images whose manifest or XMP states another origin. The
check must happen here, because a batch keeps only the pixels, and later steps no longer see the source's folder or
metadata.
"""

from __future__ import annotations

import logging
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from facechain.gan.data.list_files import File
from facechain.gan.errors import DatasetError
from facechain.media.errors import MarkError
from facechain.media.files.file_origin import (
    SHEET,
    START_BYTES,
    FileOrigin,
    is_sheet,
    origin_of_paths,
    origin_of_record,
)
from facechain.media.pixels.png_batch_decoder import has_only_pixels

_log: Final = logging.getLogger(__name__)

LINKS_SHOWN: Final = 10
_ONLY_GENERATED: Final = "a produced batch may contain only fully AI-generated images"


def origin_in(root: Path, file: File) -> FileOrigin:
    """Return what a file that lies among the images of `root` says about their origin."""

    def read() -> bytes:
        with file.open() as opened:
            return opened.read(START_BYTES)

    return origin_of_record(str(root / file.path), read)


def check_origin(root: Path, names: Sequence[str], inside: Sequence[FileOrigin]) -> FileOrigin:
    """Return the origin of the images `names`, or raise `DatasetError` if they are anonymised photographs.

    `inside` is what the other files in `root` say. Links that lead out of `root` are followed, and are named in a
    warning, unless every image is one, as in a download cache.
    """
    real = root.resolve()
    targets = ((name, (real / name).resolve()) for name in (names if real.is_dir() else ()))
    outside = {name: target for name, target in targets if not target.is_relative_to(real)}
    origin = FileOrigin.of_all([*inside, origin_of_paths([root, *outside.values()])])
    if origin.anonymized:
        raise _anonymized(f"{origin.anonymized[0]} shows that {root} has anonymised photographs")
    if 0 < len(outside) < len(names):
        links = [f"{root / name} -> {target}" for name, target in outside.items()]
        _log.warning(
            "warning: the batch includes symbolic links to images outside the folder (%d). Check that these "
            "are AI-generated too: %s",
            len(links),
            ", ".join(links[:LINKS_SHOWN]) + (", ..." if links[LINKS_SHOWN:] else ""),
        )
    return origin


def check_stated_origin(name: str, data: bytes) -> None:
    """Raise `DatasetError` if an image file's content, C2PA manifests or XMP say that it is not wholly AI-generated."""
    if is_sheet(data, lambda: data):
        raise DatasetError(f"{name} is {SHEET}, and {_ONLY_GENERATED}", advice="move it out of the folder")
    if has_only_pixels(data):
        return
    from facechain.media.marks.manifest_builder import CONTENT
    from facechain.media.marks.manifest_parser import read_registrations
    from facechain.media.marks.source_type_writer import choose_source, is_composite_type

    if any(CONTENT in entry for entry in read_registrations(data)):
        raise _anonymized(f"{name} is marked as an anonymised photograph")
    try:
        source = choose_source(data)
    except MarkError as error:
        raise DatasetError(
            f"{name} cannot be used: {error.message}, and {_ONLY_GENERATED}",
            advice="move it out of the folder, or declare its origin with `facechain mark --source-type` "
            "and then use `facechain submit`",
        ) from error
    if is_composite_type(source):
        raise DatasetError(
            f"{name} cannot be used: its metadata says that it is only partly AI-generated, and {_ONLY_GENERATED}",
            advice="register it with `facechain submit`, which preserves that information",
        )


def _anonymized(evidence: str) -> DatasetError:
    return DatasetError(
        f"{evidence}, and {_ONLY_GENERATED}",
        advice="register anonymised photographs with `facechain submit`, which keeps them private",
    )
