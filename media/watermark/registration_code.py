"""Defines a watermark's 8-byte code, which links an image to its registration.

The watermark must be embedded before the image is hashed and registered, so the code uses two values known in
advance: the commitment to the batch's seed, and the image's number, which its record stores as the generator
index. A generator already has both. For other images `mark` chooses them and keeps them in a sidecar file.
This module needs no NumPy, so every node can import it.
Source: ``docs/protocol.md``, section "Watermarks".
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Final, Self

from ...consensus.base.errors import DecodeError
from ...consensus.statement import seed_commitment
from ..files.file_names import NUMBERING_FILE as NUMBERING_FILE  # noqa: PLC0414 - this module defines its format

CODE_BYTES: Final = 8
COMMITMENT_BYTES: Final = 4
"""A watermark code starts with this many bytes of the commitment to its batch's seed.

The rest is the image's number in the batch (its generator index), as a u32.
"""

WATERMARK: Final = "watermark"
"""The key of the code of facechain's own watermark in a manifest's registration assertion."""
TRUSTMARKED: Final = "trustmark"
"""The key of a TrustMark's code in a manifest's registration assertion."""

NUMBERING_FORMAT: Final = "facechain-watermarks-1"
NUMBERING_BYTES_MAX: Final = 2**28
"""Maximum size of a `NUMBERING_FILE`: enough for two million image names of a hundred characters."""
NUMBERS: Final = range(2**32)


def watermark_code(seed: bytes, index: int) -> bytes:
    """Return the 8-byte watermark code for a batch's 32-byte seed and an image's generator index."""
    return seed_commitment(seed)[:COMMITMENT_BYTES] + index.to_bytes(CODE_BYTES - COMMITMENT_BYTES, "big")


def split_code(code: bytes) -> tuple[bytes, int]:
    """Split a watermark code into (prefix of the seed commitment, generator index)."""
    return code[:COMMITMENT_BYTES], int.from_bytes(code[COMMITMENT_BYTES:], "big")


@dataclass(frozen=True, slots=True, kw_only=True)
class Numbering:
    """The content of `NUMBERING_FILE`: the watermark seed and numbers that `mark` assigned to a folder's images."""

    seed: bytes
    numbers: Mapping[str, int]
    """Each image's number, keyed by its path relative to the folder, with `/` as the separator."""

    def including(self, names: Iterable[str]) -> Self:
        """Return a numbering that also has numbers for `names`. Names that already have one keep it."""
        return self.renumbering(name for name in names if name not in self.numbers)

    def renumbering(self, names: Iterable[str]) -> Self:
        """Return a numbering that gives each of `names` a never-used number, even if it already had one."""
        following = max(self.numbers.values(), default=-1) + 1
        fresh = {name: number for number, name in enumerate(dict.fromkeys(names), following)}
        return type(self)(seed=self.seed, numbers={**self.numbers, **fresh})

    def code_of(self, name: str) -> bytes:
        """Return the watermark code of the image with this path."""
        return watermark_code(self.seed, self.numbers[name])

    def encode(self) -> bytes:
        """Return the content of `NUMBERING_FILE`."""
        content = {"format": NUMBERING_FORMAT, "seed": self.seed.hex(), "numbers": dict(self.numbers)}
        return json.dumps(content, indent=1).encode()

    @classmethod
    def decode(cls, data: bytes) -> Self:
        """Parse the content of `NUMBERING_FILE`. Raise DecodeError if it is invalid."""
        try:
            content = json.loads(data)
            seed, numbers = content["seed"], content["numbers"]
            is_sound = (
                content["format"] == NUMBERING_FORMAT
                and re.fullmatch("[0-9a-f]{64}", seed) is not None
                and all(type(number) is int and number in NUMBERS for number in numbers.values())
                and len(set(numbers.values())) == len(numbers)
            )
        except (ValueError, TypeError, KeyError, AttributeError, RecursionError):
            is_sound = False
        if not is_sound:
            raise DecodeError(
                NUMBERING_FILE, expected="a seed, and a number for each image", got="something else"
            )
        return cls(seed=bytes.fromhex(seed), numbers=numbers)
