"""Recognises a face that was already cut out of a copy of the same photograph.

Two crops are duplicates if their inner faces have nearly the same perceptual hash. A resized copy is aligned a
little differently, which changes that hash. So if a whole photograph resembles an earlier one, it is also cut
at the places of the earlier crops, and compared there.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Final

import numpy as np

from facechain.media.faces.alignment import LANDMARKS, Array, Placement
from facechain.media.faces.new_face_checks import FACE_WIDTH
from facechain.media.pixels.perceptual_hashing import HASH_BYTES, hamming, perceptual_hashes

from .face_crops import INNER_FACE, standard_crop

DISTANCE_MAX: Final = 32
"""Two faces count as duplicates if their 256-bit perceptual hashes differ in at most this many bits."""
UNCHANGED_DISTANCE_MAX: Final = 12
"""A photograph counts as unchanged up to this many bits, which allow for another colour profile."""
NEAREST_MAX: Final = 8
"""Maximum number of earlier crops, from the same position in similar photographs, that a face is compared with.

The limit is needed because a fixed camera takes many similar photographs.
"""
_HALF_PIXEL: Final = 0.5 + 0.5j


@dataclass(frozen=True, slots=True, kw_only=True)
class Fingerprint:
    """The perceptual hashes and position of a cropped face, by which later copies of that face are recognised."""

    face: str
    """The perceptual hash of the face from the brows to below the mouth, in hex."""
    photograph: str
    """The perceptual hash of the whole photograph, in hex."""
    place: tuple[float, ...]
    """The crop's position, scale and rotation in its photograph, divided by the photograph's width.

    The four numbers are the x and y of the crop's origin, then the x and y of a step of one crop pixel to the
    right.
    """

    @classmethod
    def of(cls, photograph: Array, photograph_hash: str, placement: Placement) -> Fingerprint:
        """Compute the fingerprint of the face at `placement` in `photograph`, whose perceptual hash is passed in too."""
        width = photograph.shape[1]
        origin, step = (placement.origin + _HALF_PIXEL) / width, placement.step / width
        place = (origin.real, origin.imag, step.real, step.imag)
        return cls(face=_face_hash(photograph, placement), photograph=photograph_hash, place=place)

    def placement(self, width: int) -> Placement:
        """Return where the crop lies in a copy of its photograph that is `width` pixels wide."""
        origin, step = complex(*self.place[:2]), complex(*self.place[2:])
        return Placement(origin=origin * width - _HALF_PIXEL, step=step * width)


def hash_of(image: Array) -> str:
    """Return the perceptual hash of an RGB image, in hex."""
    return perceptual_hashes(np.ascontiguousarray(image)[None])[0].hex()


def is_unchanged(photograph: Array, fingerprints: Sequence[Fingerprint]) -> bool:
    """Return whether `photograph` is the one from which the faces with these fingerprints were cut.

    It may be turned or mirrored, because a file's orientation is part of its metadata.
    """

    def is_near(one: str, other: str) -> bool:
        return hamming(bytes.fromhex(one), bytes.fromhex(other)) <= UNCHANGED_DISTANCE_MAX

    views = (np.rot90(side, turns) for side in (photograph, photograph[:, ::-1]) for turns in range(4))
    return bool(fingerprints) and any(
        is_near(hash_of(view), fingerprints[0].photograph)
        and all(is_near(_face_hash(view, face.placement(view.shape[1])), face.face) for face in fingerprints)
        for view in map(np.ascontiguousarray, views)
    )


class KnownFaces:
    """An index of the faces that have been cropped so far, for finding duplicates of a new face."""

    def __init__(self) -> None:
        self._faces: _HashList[str] = _HashList()
        self._photographs: _HashList[tuple[str, Fingerprint]] = _HashList()

    def add(self, name: str, fingerprint: Fingerprint) -> None:
        """Remember the crop with the file name `name`."""
        self._faces.add(fingerprint.face, name)
        self._photographs.add(fingerprint.photograph, (name, fingerprint))

    def find(self, photograph: Array, fingerprint: Fingerprint) -> str | None:
        """Return the name of the crop that a face of `photograph` duplicates, or None if the face is new."""
        for name in self._faces.near(fingerprint.face):
            return name
        width = photograph.shape[1]
        own = fingerprint.placement(width)
        at_same_place = (
            (name, earlier)
            for name, earlier in self._photographs.near(fingerprint.photograph)
            if abs(_middle(earlier.placement(width)) - _middle(own)) < own.scale * FACE_WIDTH / 2
        )
        for _, (name, earlier) in zip(range(NEAREST_MAX), at_same_place, strict=False):
            again = _face_hash(photograph, earlier.placement(width))
            if hamming(bytes.fromhex(again), bytes.fromhex(earlier.face)) <= DISTANCE_MAX:
                return name
        return None


class _HashList[Item]:
    """Items that are looked up by a similar perceptual hash."""

    def __init__(self) -> None:
        self._hashes = bytearray()
        self._items: list[Item] = []

    def add(self, perceptual_hash: str, item: Item) -> None:
        self._hashes += bytes.fromhex(perceptual_hash)
        self._items.append(item)

    def near(self, perceptual_hash: str) -> Iterator[Item]:
        """Yield the items whose hash differs from `perceptual_hash` in at most `DISTANCE_MAX` bits, nearest first."""
        words = np.frombuffer(self._hashes, np.uint64).reshape(-1, HASH_BYTES // 8)
        own = np.frombuffer(bytes.fromhex(perceptual_hash), np.uint64)
        distances = sum(
            np.bitwise_count(words[:, column] ^ word).astype(np.uint16) for column, word in enumerate(own)
        )
        close = np.flatnonzero(distances <= DISTANCE_MAX)
        return (self._items[number] for number in close[np.argsort(np.take(distances, close), kind="stable")])


def _face_hash(photograph: Array, placement: Placement) -> str:
    return hash_of(standard_crop(photograph, placement)[INNER_FACE])


def _middle(placement: Placement) -> complex:
    return complex(placement.to_image(LANDMARKS).mean())
