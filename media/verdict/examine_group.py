"""Examines a group of a data set's image files. It imports little, because worker processes load it."""

from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import fields, replace
from typing import Any, Final

from facechain.media.formats.identification import PNG
from facechain.media.pixels.frames import is_large
from facechain.media.pixels.further_data import EXAMINED_SIDE_PIXELS_MAX, find_further_data
from facechain.media.pixels.pixel_hashing import ImageRejected, file_hash, pixel_hash
from facechain.media.pixels.plain_images import hash_plain_images
from facechain.media.pixels.png_batch_decoder import is_bare

from .examine_image import AuditedImage, examine_image

_HASH_FIELDS: Final = tuple(item.name for item in fields(AuditedImage) if item.name not in {"pixels", "data"})


def examine_plain(files: Sequence[tuple[str, bytes]]) -> Iterator[tuple[int, AuditedImage]]:
    """Yield the position in `files` and the `AuditedImage` of each small file without metadata.

    Each item of `files` is a pair of a file's name and its bytes.
    """
    for position, pixels, phash in hash_plain_images([data for _, data in files]):
        (name, data), is_png = files[position], pixels.media_type == PNG.media_type
        # The decoder of plain PNG files has accounted for every byte.
        may_hold_more = not is_png and max(pixels.width, pixels.height) <= EXAMINED_SIDE_PIXELS_MAX
        image = AuditedImage(
            path=name,
            file_hash=file_hash(data),
            pixel_hash=pixel_hash(pixels),
            phash=phash,
            note=None,
            is_lossy=not is_png,
            pixels=pixels,
            data=data,
            further_data=find_further_data(data) if may_hold_more else None,
            is_bare_png=is_png and is_bare(data, is_decoded=True),
        )
        yield position, image


def hash_group(files: Sequence[tuple[str, bytes]]) -> dict[int, dict[str, Any]]:
    """Return the fields of each file's `AuditedImage`, except its pixels, keyed by the file's position.

    The fields are returned as a dict, which pickles faster than the object. Large images and invalid files
    are left out.
    """
    found = {position: _hashes_of(image) for position, image in examine_plain(files)}
    for position, (name, data) in enumerate(files):
        if position not in found and not is_large(data):
            with suppress(ImageRejected):
                found[position] = _hashes_of(replace(examine_image(data, name), is_bare_png=is_bare(data)))
    return found


def _hashes_of(image: AuditedImage) -> dict[str, Any]:
    return {name: getattr(image, name) for name in _HASH_FIELDS}
