"""Which registered image an altered copy looks like.

Owns the question to the node and what is believed of its answer: an image that it sends is hashed, and the distance is
computed again from pixels.
"""

from __future__ import annotations

from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Final

from ..base.threads import in_thread

if TYPE_CHECKING:
    from ....media.pixels.query_transforms import Reading
    from ..base.api import NodeApi
    from ..base.images import LookMatch
    from .audited_image import AuditedImage

LOOKS_ASKED: Final = 4
"""Nearest images that are compared with an altered copy."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Likeness:
    """The registered image that an altered copy looks like."""

    distance: int
    """Differing bits of the looks, of 256."""
    recomputed: bool
    """From the registered pixels; False when the node does not hold the image, so that it is the node's word."""
    pixel_hash: bytes
    file_hash: bytes
    change: str = ""
    """What was done to it, such as `mirrored`; empty when it is found in the picture as it is."""
    threshold: int = 0
    """Greatest distance at which this counts."""


async def find_likeness(client: NodeApi, image: AuditedImage) -> Likeness | None:
    """Return the registered image that looks most like this one, None when none is near enough."""
    readings = {reading.look: reading for reading in reversed(await in_thread(image.readings))}
    if not readings:
        return None
    asked = [(reading.look, reading.match_distance) for reading in reversed(readings.values())]
    # One question has one distance for all looks but the first, so that the look in viewers takes another.
    alone = [item for item in asked[1:] if item[0] == image.shown]
    matches = await client.alike([item for item in asked if item not in alone], limit=LOOKS_ASKED)
    for look, distance in alone:
        more = await client.looks(look, max_distance=distance, limit=LOOKS_ASKED)
        matches += tuple(replace(match, look=look) for match in more)
    found = [await _compare(client, readings.get(match.look or image.look), match) for match in matches]
    near = [item for item in found if item is not None and item.distance <= item.threshold]
    return min(near, key=lambda item: (not item.recomputed, item.distance), default=None)


async def _compare(client: NodeApi, reading: Reading | None, match: LookMatch) -> Likeness | None:
    """Compute the distance from the registered pixels; None when the node's image is not the registered one."""
    from ....media.pixels.image import ImageRejected, decode_image, file_hash, pixel_hash
    from ....media.pixels.perceptual import hamming, perceptual_hash

    if reading is None:
        return None
    data = await client.image_object(match.file_hash)
    distance = match.distance
    if data is not None:
        try:
            pixels = decode_image(data)
        except ImageRejected:
            return None
        if (file_hash(data), pixel_hash(pixels)) != (match.file_hash, match.pixel_hash):
            return None
        distance = hamming(reading.look, perceptual_hash(pixels))
    return Likeness(
        distance=distance,
        recomputed=data is not None,
        pixel_hash=match.pixel_hash,
        file_hash=match.file_hash,
        change=reading.change.value,
        threshold=reading.match_distance,
    )
