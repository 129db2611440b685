"""Defines what a card or a page says about a built-in generator."""

from dataclasses import dataclass


@dataclass(frozen=True, slots=True, kw_only=True)
class ModelFacts:
    """Sentences about a generator, as plain text."""

    lineage: tuple[str, ...]
    """The data and the networks that took part in making it."""
    biases: tuple[str, ...]
    limits: tuple[str, ...]
    privacy: str
    file_bytes: int | None = None
    """The usual size of one image file."""
    figures: tuple[tuple[str, str], ...] = ()
    """What the card measures, each with its result."""
