"""A history as text, with its network on the first line and one step on each further line."""

from dataclasses import dataclass

NO_EFFECT = " (no effect)"
"""Ends the line of a step that is refused, or has nothing to act on."""


@dataclass(frozen=True)
class History:
    network: str
    steps: tuple[str, ...]

    def __str__(self):
        return "\n".join((f"network {self.network}", *self.steps))

    @classmethod
    def parse(cls, text):
        first, *steps = (
            line.strip() for line in text.splitlines() if line.strip() and not line.startswith("#")
        )
        return cls(first.removeprefix("network "), tuple(steps))

    def lines(self, _world):
        return self.steps


def parse_step(line):
    name, *words = line.removesuffix(NO_EFFECT).split()
    pairs = (word.split("=") for word in words)
    return name, {key: int(value) if value.isdigit() else value for key, value in pairs}


def format_step(name, values):
    return " ".join((name, *(f"{key}={value}" for key, value in values.items())))
