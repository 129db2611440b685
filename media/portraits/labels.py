"""Decides whom each image of a portrait generator shows, from a seed, the image's index and the user's options.

Consecutive images show one person. People are dealt out over the allowed combinations of age group, sex and
skin tone, so that the first N people are balanced in each of the three, whatever N is. Yaw, smile and glasses
are drawn for each image.

A registered image is reproduced with this module, so its results must never change. Other rules need another
`SAMPLING`. docs/protocol.md specifies them.
"""

import hashlib
import math
from collections.abc import Mapping
from dataclasses import dataclass
from functools import lru_cache
from typing import Final

from .options import ATTRIBUTES, PERSON_ATTRIBUTES, SAMPLING, PortraitOptions

GLASSES_ONE_IN: Final = 7
"""How rare glasses are unless the user asks. Infants get none, so a balanced batch has them in one image of eight."""
INFANTS: Final = "0-2"


@dataclass(frozen=True, slots=True, kw_only=True)
class PortraitRequest:
    """What the generator is asked to draw in one image. Nobody has checked that the image shows it."""

    person: int
    attributes: Mapping[str, str]


def requested_columns(seed: bytes, index: int, options: PortraitOptions) -> dict[str, object]:
    """Return the number of the person in a portrait, and the attributes that the generator was asked to draw."""
    request = portrait_request(seed, index, options)
    return {"person": request.person, **request.attributes}


def portrait_request(seed: bytes, index: int, options: PortraitOptions) -> PortraitRequest:
    """Return the person and the attributes of image number `index`."""
    person = index // options.per_person
    attributes = person_attributes(seed, person, options)
    for name in ATTRIBUTES:
        if name in PERSON_ATTRIBUTES:
            continue
        values, drawn = options.values(name), _draw(seed, f"image/{index}/{name}")
        if name == "glasses" and name not in dict(options.allowed):
            attributes[name] = "yes" if drawn % GLASSES_ONE_IN == 0 and attributes["age"] != INFANTS else "no"
        else:
            attributes[name] = values[drawn % len(values)]
    return PortraitRequest(person=person, attributes=attributes)


def person_attributes(seed: bytes, person: int, options: PortraitOptions) -> dict[str, str]:
    """Return a person's age group, sex and skin tone.

    One round of people has every combination once. Each attribute cycles through its values, in an order that the
    seed shuffles for each round. An attribute skips a value whenever the combinations so far would start to repeat.
    """
    choices = {name: options.values(name) for name in PERSON_ATTRIBUTES}
    round_number, place = divmod(person, math.prod(map(len, choices.values())))
    attributes, combinations = {}, 1
    for name, values in choices.items():
        order = _shuffled(seed, f"round/{round_number}/{name}", values)
        skipped = place % (combinations * len(values)) // math.lcm(combinations, len(values))
        attributes[name] = order[(place + skipped) % len(values)]
        combinations *= len(values)
    return attributes


@lru_cache(maxsize=64)  # all people of a round ask for the same three orders
def _shuffled(seed: bytes, purpose: str, values: tuple[str, ...]) -> tuple[str, ...]:
    return tuple(sorted(values, key=lambda value: (_draw(seed, f"{purpose}/{value}"), value)))


def _draw(seed: bytes, purpose: str) -> int:
    """Return a pseudorandom 64-bit number that depends only on the seed and on `purpose`."""
    return int.from_bytes(hashlib.sha256(f"{SAMPLING}/{purpose}/".encode() + seed).digest()[:8], "big")
