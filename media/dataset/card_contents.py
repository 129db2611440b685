"""Defines the facts about a batch and its generator that each wording turns into a card."""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Protocol


class ModelRecord(Protocol):
    """A stage, such as a model's training or a report on it, signed or not.

    A card can thus be written both by a producer, from unsigned records, and by a reader, from a proof.
    """

    @property
    def name(self) -> str:
        """The model's name."""

    @property
    def artifact(self) -> bytes:
        """The hash of the model's weights, or zeros."""

    @property
    def details(self) -> tuple[tuple[str, str], ...]:
        """The stage's details."""


@dataclass(frozen=True, slots=True, kw_only=True)
class CardContents:
    """What a data card says about a batch."""

    title: str
    """What the batch has, such as "24 synthetic faces". It is the heading, unless there is a `batch_title`."""
    images_hash: bytes
    """Any hash that differs for other images."""
    model: ModelRecord | None
    terms: str | None
    is_declared: bool
    """Whether another program made the images."""
    columns: Mapping[str, str]
    """The meaning of each label, in Markdown."""
    suffixes: tuple[str, ...] = (".png",)
    notes: tuple[str, ...] = ()
    """Further paragraphs, as plain text."""
    variety: str | None = None
    """The variety of a batch of portraits."""
    batch_title: str | None = None
    """The title that the author gave the batch, as plain text."""
    author: str | None = None
    """The author's name or key as plain text, which is shown with `batch_title`."""
    model_file: str | None = None
    """The name of the generator's file, if the author has published it."""
    reports: tuple[ModelRecord, ...] = ()
    """The author's privacy reports on the model."""
    clustering: ModelRecord | None = None
    filter: ModelRecord | None = None
    """The release filter's stage, if the batch has one."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ModelFacts:
    """What a card or a page says about a built-in generator, as plain text."""

    lineage: tuple[str, ...]
    """The data and the networks that took part in making it."""
    biases: tuple[str, ...]
    limits: tuple[str, ...]
    privacy: str
    file_bytes: int | None = None
    """The usual size of one image file."""
    figures: tuple[tuple[str, str], ...] = ()
    """What the card measures, each with its result."""
