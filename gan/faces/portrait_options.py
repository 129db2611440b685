"""Decides whom each image of a portrait generator shows, from a seed, the image's index and the user's options.

Consecutive images show one person. People are dealt out over the allowed combinations of age group, sex and
skin tone, so that the first N people are balanced in each of the three, whatever N is. Yaw, smile and glasses
are drawn for each image.

A registered image is reproduced with this module, so its results must never change. Other rules need another
`SAMPLING`. docs/producer.md describes them for users.
"""

from __future__ import annotations

import hashlib
import math
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Final, Self

import numpy as np
from numpy.typing import NDArray

from ..errors import ConfigError, check_range
from ..model.latents import latent_batch
from ..model.portrait_code import ATTRIBUTES, COLUMNS, DIMENSION, PERSON, PERSON_ATTRIBUTES

SAMPLING: Final = "facechain-portrait-sampling-1"
"""The name of this module's rules, which a generation stage records beside the options."""
MAX_PER_PERSON: Final = 1_000
GLASSES_ONE_IN: Final = 7
"""How rare glasses are unless the user asks. Infants get none, so a balanced batch has them in one image of eight."""
INFANTS: Final = "0-2"


@dataclass(frozen=True, slots=True, kw_only=True)
class PortraitOptions:
    """What the user asks of a portrait generator."""

    per_person: int = 1
    """The number of consecutive images that show one person."""
    allowed: tuple[tuple[str, tuple[str, ...]], ...] = ()
    """The attributes that the user restricted, each with its values. `parse` checks them and puts them in order."""

    def __post_init__(self) -> None:
        check_range("the number of images per person", self.per_person, 1, MAX_PER_PERSON)

    @classmethod
    def parse(cls, restrictions: Iterable[str] = (), *, per_person: int = 1) -> Self:
        """Read restrictions such as `age=20-29,30-49`. Order, letter case and repetition make no difference.

        Raises:
            ConfigError: a name or value is unknown. The message lists the right ones.
        """
        chosen: dict[str, set[str]] = {}
        for restriction in restrictions:
            name, _, values = (part.strip() for part in restriction.lower().partition("="))
            if name not in ATTRIBUTES:
                raise ConfigError(
                    f"there is no attribute {name!r:.80}",
                    hint=f"write NAME=VALUE,VALUE with one of the names {', '.join(ATTRIBUTES)}",
                )
            for value in map(str.strip, values.split(",")):
                if value not in ATTRIBUTES[name]:
                    raise ConfigError(
                        f"{name} has no value {value!r:.80}",
                        hint=f"choose from {', '.join(ATTRIBUTES[name])}",
                    )
                chosen.setdefault(name, set()).add(value)
        allowed = tuple(
            (name, tuple(value for value in values if value in chosen[name]))
            for name, values in ATTRIBUTES.items()
            if name in chosen
        )
        return cls(per_person=per_person, allowed=allowed)

    @classmethod
    def from_details(cls, details: Mapping[str, str]) -> Self:
        """Read the options from the details of a generation stage, as `details` wrote them.

        Raises:
            ConfigError: the stage has no options, or follows rules that this release does not know.
        """
        per_person = details.get("per_person", "")
        if details.get("sampling") != SAMPLING or not per_person.isdecimal():
            raise ConfigError(
                "the registration does not state the portrait options in a form that this release knows",
                hint="a later release of facechain may be able to read them",
            )
        return cls.parse(details.get("with", "").split(), per_person=int(per_person))

    @property
    def restrictions(self) -> tuple[str, ...]:
        """The restrictions in the form that `parse` reads."""
        return tuple(f"{name}={','.join(values)}" for name, values in self.allowed)

    def details(self) -> dict[str, object]:
        """Return the details with which a generation stage records these options."""
        restricted = {"with": " ".join(self.restrictions)} if self.allowed else {}
        return {"sampling": SAMPLING, "per_person": self.per_person, **restricted}

    def values(self, name: str) -> tuple[str, ...]:
        """Return the values that the attribute `name` may take."""
        return dict(self.allowed).get(name) or tuple(ATTRIBUTES[name])


@dataclass(frozen=True, slots=True, kw_only=True)
class PortraitRequest:
    """What the generator is asked to draw in one image. Nobody has checked that the image shows it."""

    person: int
    attributes: Mapping[str, str]


def portrait_codes(
    seed: bytes, indices: Sequence[int], options: PortraitOptions
) -> tuple[NDArray[np.float32], list[PortraitRequest]]:
    """Return the generator's input (N, DIMENSION) for the images `indices`, and what each row requests.

    The scene comes from the latent vector of the image's index, and the person from that of the person's number.
    """
    requests = [portrait_request(seed, index, options) for index in indices]
    codes = latent_batch(seed, indices, DIMENSION)
    codes[:, PERSON] = latent_batch(seed, [request.person for request in requests], DIMENSION)[:, PERSON]
    for name, column in COLUMNS.items():
        codes[:, column] = [ATTRIBUTES[name][request.attributes[name]] for request in requests]
    return codes, requests


def portrait_request(seed: bytes, index: int, options: PortraitOptions) -> PortraitRequest:
    """Return the person and the attributes of image number `index`."""
    person = index // options.per_person
    attributes = _person_attributes(seed, person, options)
    for name in ATTRIBUTES:
        if name in PERSON_ATTRIBUTES:
            continue
        values, drawn = options.values(name), _draw(seed, f"image/{index}/{name}")
        if name == "glasses" and name not in dict(options.allowed):
            attributes[name] = "yes" if drawn % GLASSES_ONE_IN == 0 and attributes["age"] != INFANTS else "no"
        else:
            attributes[name] = values[drawn % len(values)]
    return PortraitRequest(person=person, attributes=attributes)


def _person_attributes(seed: bytes, person: int, options: PortraitOptions) -> dict[str, str]:
    """Return a person's age group, sex and skin tone.

    One round of people has every combination once. Each attribute cycles through its values, in an order that the
    seed shuffles for each round. An attribute skips a value whenever the combinations so far would start to repeat.
    """
    choices = {name: options.values(name) for name in PERSON_ATTRIBUTES}
    round_number, place = divmod(person, math.prod(map(len, choices.values())))
    attributes, combinations = {}, 1
    for name, values in choices.items():
        order = sorted((_draw(seed, f"round/{round_number}/{name}/{value}"), value) for value in values)
        skipped = place % (combinations * len(values)) // math.lcm(combinations, len(values))
        attributes[name] = order[(place + skipped) % len(values)][1]
        combinations *= len(values)
    return attributes


def _draw(seed: bytes, purpose: str) -> int:
    """Return a pseudorandom 64-bit number that depends only on the seed and on `purpose`."""
    return int.from_bytes(hashlib.sha256(f"{SAMPLING}/{purpose}/".encode() + seed).digest()[:8], "big")
