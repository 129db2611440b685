"""Defines what a user can ask of a portrait generator, and how a generation stage records it."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Final, Self

from facechain.system.errors import ConfigError, check_range

ATTRIBUTES: Final[dict[str, dict[str, float]]] = {
    "age": {"0-2": 0, "3-9": 1, "10-19": 2, "20-29": 3, "30-49": 4, "50-69": 5, "70+": 6},
    "sex": {"female": 0, "male": 1},
    "skin": {"dark": 0, "medium-dark": 1, "medium": 2, "medium-light": 3, "light": 4},
    "yaw": {"left": -1, "front": 0, "right": 1},
    "smile": {"no": 0, "yes": 1},
    "glasses": {"no": 0, "yes": 1},
}
"""The attributes in the order of their columns. Each maps the names of its values to the numbers in a code.

`skin` is the lightness of the skin in the image. Except in the variety `studio`, that depends much on the lighting.
`yaw` is the side of the image towards which the face is turned.
"""
PERSON_ATTRIBUTES: Final = ("age", "sex", "skin")
"""The attributes that belong to the person. The others may differ between the images of one person."""
GROUPS: Final = {"age": {"adult": ("20-29", "30-49", "50-69", "70+")}}
"""Names that a user may give for several values of an attribute. A stage records the values, which every release reads."""

SAMPLING: Final = "facechain-portrait-sampling-1"
SAMPLINGS: Final = {
    "low": "facechain-portrait-sampling-low-1",
    "normal": SAMPLING,
    "high": "facechain-portrait-sampling-high-1",
    "studio": "facechain-portrait-sampling-studio-2",
}
"""For each variety, the name of the rules that lead from a seed to the generator's input. A stage records it."""
MAX_PER_PERSON: Final = 1_000


@dataclass(frozen=True, slots=True, kw_only=True)
class PortraitOptions:
    """What the user asks of a portrait generator."""

    per_person: int = 1
    """The number of consecutive images that show one person."""
    allowed: tuple[tuple[str, tuple[str, ...]], ...] = ()
    """The attributes that the user restricted, each with its values. `parse` checks them and puts them in order."""
    variety: str = "normal"
    """A key of `SAMPLINGS`. It changes the images, but not their labels."""

    def __post_init__(self) -> None:
        check_range("the number of images per person", self.per_person, 1, MAX_PER_PERSON)
        if self.variety not in SAMPLINGS:
            raise ConfigError(
                f"unknown variety {self.variety!r:.80}", advice=f"choose from {', '.join(SAMPLINGS)}"
            )

    @classmethod
    def parse(cls, restrictions: Iterable[str] = (), *, per_person: int = 1, variety: str = "normal") -> Self:
        """Read restrictions such as `age=3-9,adult`. Order, letter case and repetition make no difference.

        Raises:
            ConfigError: a name or value is unknown. The message lists the right ones.
        """
        chosen: dict[str, set[str]] = {}
        for restriction in restrictions:
            name, _, values = (part.strip() for part in restriction.lower().partition("="))
            if name not in ATTRIBUTES:
                raise ConfigError(
                    f"unknown attribute {name!r:.80}",
                    advice=f"use the form NAME=VALUE,VALUE, where NAME is one of {', '.join(ATTRIBUTES)}",
                )
            groups = GROUPS.get(name, {})
            for value in map(str.strip, values.split(",")):
                if value not in ATTRIBUTES[name] and value not in groups:
                    raise ConfigError(
                        f"{value!r:.80} is not a valid value for {name}",
                        advice=f"choose from {', '.join([*ATTRIBUTES[name], *groups])}",
                    )
                chosen.setdefault(name, set()).update(groups.get(value, (value,)))
        allowed = tuple(
            (name, tuple(value for value in values if value in chosen[name]))
            for name, values in ATTRIBUTES.items()
            if name in chosen
        )
        return cls(per_person=per_person, allowed=allowed, variety=variety.lower())

    @classmethod
    def from_details(cls, details: Mapping[str, str]) -> Self:
        """Read the options from the details of a generation stage, as `details` wrote them.

        Raises:
            ConfigError: the stage has no options, or follows rules that this release does not know.
        """
        per_person = details.get("per_person", "")
        variety = next((key for key, name in SAMPLINGS.items() if name == details.get("sampling")), None)
        if variety is None or not per_person.isdecimal():
            raise ConfigError(
                "the registration does not state the portrait options in a form that this release recognises",
                advice="a later release of facechain may be able to read them",
            )
        return cls.parse(details.get("with", "").split(), per_person=int(per_person), variety=variety)

    @property
    def restrictions(self) -> tuple[str, ...]:
        """The restrictions in the form that `parse` reads."""
        return tuple(f"{name}={','.join(values)}" for name, values in self.allowed)

    def details(self) -> dict[str, object]:
        """Return the details with which a generation stage records these options."""
        restricted = {"with": " ".join(self.restrictions)} if self.allowed else {}
        return {"sampling": SAMPLINGS[self.variety], "per_person": self.per_person, **restricted}

    def values(self, name: str) -> tuple[str, ...]:
        """Return the values that the attribute `name` may take."""
        return dict(self.allowed).get(name) or tuple(ATTRIBUTES[name])
