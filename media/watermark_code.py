"""Which registrations a watermark names: the meaning of its 8 bytes.

Owns the link between a picture that must be finished before it is registered, and a record that has the hash of the
finished picture. What both know beforehand is the seed of the batch, to which its header commits, and the number of the
picture, which the record has as its generator index. A generator has them; for other images, `mark` chooses them,
and a sidecar file keeps count. It needs no pixels, so nodes import it without numpy.

Source: ``docs/protocol.md``, section "Watermarks".
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Final, Self

from ..consensus.base.errors import DecodeError
from ..consensus.statement import seed_commitment

CODE_BYTES: Final = 8
COMMITMENT_BYTES: Final = 4
"""The first ones of the commitment to a batch's seed. The other bytes are the generator index, u32."""

NUMBERING_FILE: Final = "facechain-watermarks.json"
NUMBERING_FORMAT: Final = "facechain-watermarks-1"
NUMBERING_BYTES_MAX: Final = 2**28
"""Two million names of a hundred letters each."""
NUMBERS: Final = range(2**32)


def watermark_code(seed: bytes, index: int) -> bytes:
    """Return what the watermark of a picture says, from the seed of its batch (32 bytes) and its generator index."""
    return seed_commitment(seed)[:COMMITMENT_BYTES] + index.to_bytes(CODE_BYTES - COMMITMENT_BYTES, "big")


def split_code(code: bytes) -> tuple[bytes, int]:
    """Return how the commitment begins, and the generator index."""
    return code[:COMMITMENT_BYTES], int.from_bytes(code[COMMITMENT_BYTES:], "big")


@dataclass(frozen=True, slots=True, kw_only=True)
class Numbering:
    """The seed and the numbers of pictures that no generator numbered: what `NUMBERING_FILE` holds."""

    seed: bytes
    numbers: Mapping[str, int]
    """By the path of each picture below the file's folder, with slashes."""

    def including(self, names: Iterable[str]) -> Self:
        """Return the same with numbers for further pictures; those that have one keep it."""
        return self.renumbering(name for name in names if name not in self.numbers)

    def renumbering(self, names: Iterable[str]) -> Self:
        """Return the same with numbers that were never given for these images, even if their names had one."""
        following = max(self.numbers.values(), default=-1) + 1
        fresh = {name: number for number, name in enumerate(dict.fromkeys(names), following)}
        return type(self)(seed=self.seed, numbers={**self.numbers, **fresh})

    def code_of(self, name: str) -> bytes:
        """Return what the watermark of a picture says."""
        return watermark_code(self.seed, self.numbers[name])

    def encode(self) -> bytes:
        """Return the file."""
        content = {"format": NUMBERING_FORMAT, "seed": self.seed.hex(), "numbers": dict(self.numbers)}
        return json.dumps(content, indent=1).encode()

    @classmethod
    def decode(cls, data: bytes) -> Self:
        """Read a file; DecodeError when it is not one."""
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
