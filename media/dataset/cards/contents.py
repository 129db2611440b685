"""Defines the facts about a batch that each wording turns into a card."""

from collections.abc import Mapping
from dataclasses import dataclass

from facechain.media.dataset.model_record import ModelRecord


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
