"""Defines the fields of a stage that a data card needs.

A card can thus be written both by a producer, from unsigned records, and by a reader, from a proof.
"""

from typing import Protocol


class ModelRecord(Protocol):
    """A stage, such as a model's training or a report on it, signed or not."""

    @property
    def name(self) -> str:
        """The model's name."""

    @property
    def artifact(self) -> bytes:
        """The hash of the model's weights, or zeros."""

    @property
    def details(self) -> tuple[tuple[str, str], ...]:
        """The stage's details."""
