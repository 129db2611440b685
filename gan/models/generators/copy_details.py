"""Records in a generation stage that its files are copies with a border or another size, and reads that again."""

from collections.abc import Mapping
from typing import Final

from facechain.media.built_in_generators import CELEBA_32, built_in_generator
from facechain.media.pixels.copies import CopyOptions

_BORDER: Final = " with a border"


def details_of_copies(
    details: Mapping[str, object], copies: CopyOptions, *, width: int, height: int
) -> dict[str, object]:
    """Return the details for copies of the images that have these details and this size.

    `sampling` gets another name, so that no release tries to regenerate the copies.
    """
    changed = dict(details)
    if copies.changes(width, height):
        width, height = copies.shape(width, height)
        changed["copy"] = f"{width}x{height}{_BORDER if copies.border else ''}"
        if "sampling" in changed:
            changed["sampling_of_original"] = changed.pop("sampling")
    return changed


def is_framed_as_portrait(details: Mapping[str, str]) -> bool:
    """Return whether a generation stage's images are portraits, or scaled copies of portraits without a border."""
    is_scaled = "sampling_of_original" in details and not details.get("copy", "").endswith(_BORDER)
    return "sampling" in details or is_scaled


def is_framed_as_celeba_32(details: Mapping[str, str]) -> bool:
    """Return whether a generation stage's images are those of celeba-32, or scaled copies of them without a border."""
    has_border = details.get("copy", "").endswith(_BORDER)
    return built_in_generator(details.get("checkpoint_sha256")) is CELEBA_32 and not has_border
