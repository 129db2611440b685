"""Defines what a card reads of a stage, so that producers and readers of a proof can both write one."""

from typing import Protocol


class ModelRecord(Protocol):
    """A training stage or a report on it, signed or not."""

    @property
    def name(self) -> str:
        """The model's name."""

    @property
    def artifact(self) -> bytes:
        """The hash of the model's weights, or zeros."""

    @property
    def details(self) -> tuple[tuple[str, str], ...]:
        """The stage's details."""
