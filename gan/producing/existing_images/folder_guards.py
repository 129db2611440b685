"""Makes `produce --images` refuse images that are not wholly AI-generated, as `submit` and `mark` would.

These are anonymised photographs, sheets of real faces, and images whose manifest or XMP states another origin. The
check must happen here, because a batch keeps only the pixels, and later steps no longer see the source's folder or
metadata.
"""

import logging
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Final, NamedTuple

from facechain.consensus.base.exit_codes import ExitCode
from facechain.gan.base.errors import DatasetError
from facechain.gan.real_faces.list_files import File
from facechain.media.errors import MarkError
from facechain.media.files.file_origin import (
    SHEET,
    START_BYTES,
    FileOrigin,
    is_sheet,
    origin_of_paths,
    origin_of_record,
)
from facechain.media.files.generator_verdict import UNKNOWN_DATA, GeneratorVerdict
from facechain.media.marks.origin_label import OriginLabel, read_origin_label
from facechain.media.pixels.png_batch_decoder import has_only_pixels
from facechain.media.privacy.image_hashes import ImageHashes
from facechain.media.privacy.known_images import Known, KnownImages
from facechain.media.privacy.rules import Finding, Findings, with_known
from facechain.system.errors import ExplainedError

_log: Final = logging.getLogger(__name__)

LINKS_SHOWN: Final = 10
_ONLY_GENERATED: Final = "a produced batch may contain only fully AI-generated images"


class SheetError(DatasetError):
    """One of the images is a sheet of real faces."""

    exit_code = ExitCode.REFUSED


def origin_in(root: Path, file: File) -> FileOrigin:
    """Return what a file that lies among the images of `root` says about their origin."""

    def read() -> bytes:
        with file.open() as opened:
            return opened.read(START_BYTES)

    return origin_of_record(str(root / file.path), read)


class ExaminedImage(NamedTuple):
    """What an image's own file says about it."""

    name: str
    hashes: ImageHashes
    label: OriginLabel | None

    @classmethod
    def of(cls, name: str, file: File) -> ExaminedImage:
        with suppress(ExplainedError, OSError):  # decoding reports a file that cannot be read
            data = file.read()
            return cls(
                name, ImageHashes.of_file(data), None if has_only_pixels(data) else read_origin_label(data)
            )
        return cls(name, ImageHashes([b""]), None)


def judge_images(
    images: Sequence[ExaminedImage],
    crop_folders: Sequence[str],
    verdict: GeneratorVerdict,
    index: KnownImages,
) -> tuple[Findings, GeneratorVerdict]:
    """Add what the labels and the index say to what the records do. Return the real faces, and the verdict.

    Unfiltered faces are not among the findings, because the new batch may filter them.
    """
    known = index.look_up([image.hashes for image in images])
    if anonymized := [images[at].name for at, image in known.items() if image.is_anonymized]:
        raise _anonymized(f"{anonymized[0]} is an anonymised photograph")
    crops = crop_folders or [image.name for image in images if image.label is OriginLabel.REAL_FACES]
    found = with_known({Finding.CROPS: crops}, ((images[at].name, known[at]) for at in known))
    lacking = set(verdict.unfiltered_data).union(*(image.unfiltered_data for image in known.values()))
    is_unexplained = any(
        image.label is OriginLabel.UNFILTERED and not known.get(at, Known()).explains_label
        for at, image in enumerate(images)
    )
    if is_unexplained and not verdict.unfiltered_data:
        lacking.add(UNKNOWN_DATA)
    return {**found, Finding.UNFILTERED: ()}, replace(verdict, unfiltered_data=tuple(sorted(lacking)))


def check_origin(root: Path, names: Sequence[str], inside: Sequence[FileOrigin]) -> FileOrigin:
    """Return the origin of the images `names`, or raise `DatasetError` if they are anonymised photographs.

    `names` are as `os` reports them. `inside` is what the other files in `root` say. Links that lead out of `root`
    are followed, and are named in a warning, unless every image is one, as in a download cache.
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
        raise SheetError(f"{name} is {SHEET}, and {_ONLY_GENERATED}", advice="move it out of the folder")
    if has_only_pixels(data):
        return
    from facechain.media.marks.manifest_builder import CONTENT
    from facechain.media.marks.manifest_parser import read_registrations
    from facechain.media.marks.source_type_writer import choose_source, is_composite_type

    label = read_origin_label(data)
    if (label and label.is_anonymized) or any(CONTENT in entry for entry in read_registrations(data)):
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
