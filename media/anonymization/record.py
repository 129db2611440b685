"""The record in a folder of results: how they were made, and which files they are.

`submit` reads it to register those files privately. It may be published with the folder, so it holds nothing of the originals.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Final

from ...consensus.audit.content import REPLACED_FACES_DETAIL
from ...consensus.base.hashing import HASH_BYTES
from ..errors import FileRejected, MarkError
from ..marks.model import Model
from ..marks.replaced_faces import FORMAT
from ..marks.replaced_faces import RECORD_FILE as RECORD_FILE  # noqa: PLC0414 - part of this folder's layout

SHEET_FILE: Final = "contact-sheet.html"
RECORD_BYTES_MAX: Final = 2**28
MODEL_NAME: Final = "facechain face replacement"

Box = tuple[int, int, int, int]


@dataclass(frozen=True, slots=True, kw_only=True)
class Method:
    """How the faces of a folder were replaced."""

    weights: bytes
    """SHA-256 of the painting model."""
    detector: str
    is_steered: bool

    @property
    def model(self) -> Model:
        """The model as a manifest and a stage name it."""
        return Model(name=MODEL_NAME, weights=self.weights)


@dataclass(frozen=True, slots=True, kw_only=True)
class Entry:
    """One result."""

    file_hash: bytes
    width: int
    height: int
    replaced: tuple[Box, ...]
    filled: tuple[Box, ...]
    """Where it has new faces, and solid fills."""

    @property
    def has_faces(self) -> bool:
        """False for an image in which no face was found. Its pixels may be the original's, so it is never registered."""
        return bool(self.replaced or self.filled)


@dataclass(frozen=True, slots=True, kw_only=True)
class Record:
    """The results in a folder, by their paths in it."""

    method: Method
    images: Mapping[str, Entry]

    def details(self, file_hashes: frozenset[bytes]) -> tuple[tuple[str, str], ...]:
        """Return method and measurements as the details of the stage for a batch of these files."""
        entries = [entry for entry in self.images.values() if entry.file_hash in file_hashes]
        steering = "pose, light, skin tone, smile, sex, glasses, age" if self.method.is_steered else "none"
        details = {
            "method": "faces erased and painted from their surroundings; metadata removed",
            "detector": self.method.detector,
            "steering": steering,
            "images": len(entries),
            "faces_replaced": sum(len(entry.replaced) for entry in entries),
            "faces_filled": sum(len(entry.filled) for entry in entries),
        }
        return tuple(sorted((REPLACED_FACES_DETAIL, *((key, str(value)) for key, value in details.items()))))

    def encode(self) -> bytes:
        """Return the content of `RECORD_FILE`."""
        method = self.method
        images = {
            name: {
                "sha256": entry.file_hash.hex(),
                "width": entry.width,
                "height": entry.height,
                "replaced": entry.replaced,
                "filled": entry.filled,
            }
            for name, entry in self.images.items()
        }
        content = {"weights": method.weights.hex(), "detector": method.detector, "steered": method.is_steered}
        return json.dumps({"format": FORMAT, **content, "images": images}).encode() + b"\n"

    @classmethod
    def decode(cls, data: bytes, what: str, error: type[FileRejected] = FileRejected) -> Record:
        """Read `RECORD_FILE`, which errors call `what`."""
        try:
            content = json.loads(data)
            if content["format"] != FORMAT:
                raise ValueError(f"format {content['format']}")
            method = Method(
                weights=_digest(content["weights"]),
                detector=Model(name=content["detector"]).name,  # a stage has the same limits on both texts
                is_steered=content["steered"] is not False,
            )
            return cls(method=method, images={name: _entry(item) for name, item in content["images"].items()})
        except (
            AttributeError,
            KeyError,
            MarkError,
            OverflowError,
            RecursionError,
            TypeError,
            ValueError,
        ) as problem:
            raise error(
                what,
                expected=f"the record that facechain anonymize writes ({FORMAT})",
                got=f"{type(problem).__name__}: {problem}",
                advice="anonymise the photographs again, into a new folder",
            ) from problem


def _entry(item: Any) -> Entry:
    replaced, filled = (
        tuple((int(left), int(top), int(right), int(bottom)) for left, top, right, bottom in item[kind])
        for kind in ("replaced", "filled")
    )
    return Entry(
        file_hash=_digest(item["sha256"]),
        width=int(item["width"]),
        height=int(item["height"]),
        replaced=replaced,
        filled=filled,
    )


def _digest(text: str) -> bytes:
    digest = bytes.fromhex(text)
    if len(digest) != HASH_BYTES:
        raise ValueError(f"a hash of {len(digest)} bytes")
    return digest
