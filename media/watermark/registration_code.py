"""Defines the 8-byte code in a watermark, by which the image's registration on the ledger is found.

The watermark is embedded before the image is hashed and registered, so the code can use only values that are
known in advance. These are a hash of the random seed of the image's batch (the "seed commitment"), and the
image's number (its "generator index"). Both are later recorded on the ledger.

Images that facechain generates already have a seed and a number. For other images, `facechain mark` chooses
them and saves them in a JSON file in the output folder. This module needs no NumPy, so every node can import
it.

The code has only 4 bytes of the commitment, and anybody can search for a collision. A look-up therefore lists
all registrations that a code names, and the watermark proves none of them.

Source: ``docs/protocol.md``, section "Watermarks".
"""

import json
import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Final, Self

from facechain.consensus.base.bounded_json import parse_json
from facechain.consensus.base.errors import DecodeError
from facechain.consensus.statement import seed_commitment
from facechain.system.files.file_names import NUMBERING_FILE as NUMBERING_FILE  # noqa: PLC0414 - this module defines its format

CODE_BYTES: Final = 8
COMMITMENT_BYTES: Final = 4
"""How many bytes at the start of a watermark code identify the batch of images, taken from a hash of its seed.

The remaining four bytes are the image's number, big-endian.
"""

WATERMARK: Final = "watermark"
"""The JSON key under which a C2PA manifest records the code in facechain's own watermark."""
TRUSTMARKED: Final = "trustmark"
"""The JSON key under which a C2PA manifest records the code in an Adobe TrustMark watermark."""

NUMBERING_FORMAT: Final = "facechain-watermarks-1"
NUMBERING_BYTES_MAX: Final = 2**28
"""Maximum size in bytes of the JSON file that lists the watermark numbers of a folder's images.

It is enough for two million image names of a hundred characters.
"""
NUMBERS: Final = range(2**32)


def watermark_code(seed: bytes, index: int) -> bytes:
    """Return the 8-byte code to embed in the watermark of image number `index` of a batch with this 32-byte `seed`."""
    return seed_commitment(seed)[:COMMITMENT_BYTES] + index.to_bytes(CODE_BYTES - COMMITMENT_BYTES, "big")


def split_code(code: bytes) -> tuple[bytes, int]:
    """Split a watermark code into (the bytes that identify the batch of images, the image's number)."""
    return code[:COMMITMENT_BYTES], int.from_bytes(code[COMMITMENT_BYTES:], "big")


@dataclass(frozen=True, slots=True, kw_only=True)
class Numbering:
    """The values from which `facechain mark` derived a folder's watermark codes: one seed, and a number per image.

    They are saved in the folder as `facechain-watermarks.json`, because registering the images needs them.
    """

    seed: bytes
    numbers: Mapping[str, int]
    """The serial number in each image's watermark code, keyed by the image's path.

    The paths are relative to the folder, with `/` as the separator.
    """

    def renumbering(self, names: Iterable[str]) -> Self:
        """Return a copy in which each image path in `names` gets an unused watermark number, replacing any old one."""
        following = max(self.numbers.values(), default=-1) + 1
        fresh = {name: number for number, name in enumerate(dict.fromkeys(names), following)}
        return type(self)(seed=self.seed, numbers={**self.numbers, **fresh})

    def code_of(self, name: str) -> bytes:
        """Return the watermark code of the image with this path."""
        return watermark_code(self.seed, self.numbers[name])

    def encode(self) -> bytes:
        """Serialise the watermark seed and the images' numbers as JSON, for the file `facechain-watermarks.json`."""
        content = {"format": NUMBERING_FORMAT, "seed": self.seed.hex(), "numbers": dict(self.numbers)}
        return json.dumps(content, indent=1).encode()

    @classmethod
    def decode(cls, data: bytes) -> Self:
        """Parse the watermark seed and the images' numbers from the content of `facechain-watermarks.json`.

        Raise DecodeError if the content is invalid.
        """
        try:
            content = parse_json(data)
            seed, numbers = content["seed"], content["numbers"]
            is_sound = (
                content["format"] == NUMBERING_FORMAT
                and re.fullmatch("[0-9a-f]{64}", seed) is not None
                and all(type(number) is int and number in NUMBERS for number in numbers.values())
                and len(set(numbers.values())) == len(numbers)
            )
        except ValueError, TypeError, KeyError, AttributeError, RecursionError:
            is_sound = False
        if not is_sound:
            raise DecodeError(
                NUMBERING_FILE, expected="a seed, and a number for each image", got="something else"
            )
        return cls(seed=bytes.fromhex(seed), numbers=numbers)
