"""Expands the inputs of a bulk audit (files, folders, zip archives, bytes and hashes) into named items.

Items keep the order of the inputs, and each is read only when the caller asks for it.
"""

from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from facechain.client.base.errors import UsageError
from facechain.client.base.hash_parsing import HASH_DIGITS, read_digest
from facechain.client.batch.batch_rejection import BatchRejected
from facechain.client.submitting.removals.withdrawal_targets import WithdrawalTarget
from facechain.media.dataset.layout import is_produced_chart
from facechain.media.files.image_finder import FoundImage, each_image, is_folder_or_archive

from .image_reading import AuditedImage, read_image, read_image_file

type AuditSource = Path | bytes | str
"""An input of an audit: the path of a file, folder or zip archive, an image's bytes, or a hash in hex."""


@dataclass(frozen=True, slots=True)
class ImageFile:
    """Wraps the bytes of an image file, to distinguish them from the bytes of a hash."""

    data: bytes


@dataclass(frozen=True, slots=True, kw_only=True)
class AuditInput:
    """One image or hash to audit, not yet read."""

    name: str
    """The name shown for this input: a file's full path, or a hash. Raw image bytes are called "image N"."""
    read: Callable[[], ImageFile | AuditedImage | bytes]
    """A blocking function that returns the image, decoded or not, or the parsed hash. It may raise ClientError."""


def each_input(given: AuditSource | Iterable[AuditSource]) -> Iterator[AuditInput]:
    """Yield one item for each image or hash to audit, listing the images inside folders and zip archives.

    Call an item's `read` before taking the next item, because the zip archive that contains it may be closed
    then. The charts in a folder from `produce` are left out, as in an audit of that batch.
    """
    for number, item in enumerate([given] if isinstance(given, Path | bytes | str) else given):
        if isinstance(item, str):
            yield AuditInput(name=item.strip().lower(), read=partial(read_digest, item))
        elif isinstance(item, bytes):
            yield AuditInput(name=f"image {number}", read=partial(ImageFile, item))
        elif is_folder_or_archive(item):
            for image in each_image([item], error=BatchRejected):
                if image.source is not None and is_produced_chart(image.source, image.inside):
                    continue
                # Saved results of earlier runs contain the path as given, so it is not normalised.
                name = f"{item}/{image.inside}" if image.inside else str(item)
                yield AuditInput(name=name, read=partial(_read_found, image))
        else:
            yield AuditInput(name=str(item), read=partial(_read_file, item))


def read_target(given: AuditSource) -> WithdrawalTarget:
    """Parse the argument that says which registration to withdraw, or which files to erase.

    It is a statement id or an image's hash (as 32 bytes or in hex), or an image file (as a path or as bytes).
    """
    if isinstance(given, str) or (isinstance(given, bytes) and len(given) <= HASH_DIGITS // 2):
        return WithdrawalTarget(digest=read_digest(given if isinstance(given, str) else given.hex()))
    data, name = (given, "image") if isinstance(given, bytes) else (_read_file(given).data, str(given))
    image = read_image(data, name)
    return WithdrawalTarget(digest=image.file_hash, pixel_hash=image.pixel_hash, is_file=True)


def _read_file(path: Path) -> ImageFile:
    # Reading a pipe or a device might never end.
    if not path.is_file():
        raise UsageError(
            f"{path} is neither an existing file nor a hash of 64 hex digits",
            advice="check the path or hash for typing errors",
        )
    try:
        return ImageFile(read_image_file(path))
    except OSError as error:
        raise UsageError(f"cannot read {path}: {error.strerror}") from error


def _read_found(image: FoundImage) -> ImageFile:
    return ImageFile(image.read())
