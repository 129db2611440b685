"""Parses a node's listings of batches, images and provenance steps (such as a model's training).

The listings come without proofs, so they are meant for browsing and not for audits.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final, Self

from facechain.consensus.base.short_repr import short_repr
from facechain.consensus.withhold_or_erase_requests import FileState

from .responses import Fields

_FILE_STATES: Final = {state.value: state for state in FileState}


@short_repr("step", "result", "id", "height")
@dataclass(frozen=True, slots=True, kw_only=True)
class RegisteredStep:
    """A batch of images or a provenance stage (such as a model's training), as a node lists it."""

    id: bytes
    step: str
    """The type of this batch or provenance stage, such as `image-batch`, `training` or `dataset`."""
    author: bytes
    height: int
    time_ms: int
    result: str
    """The node's own audit result for this batch or provenance stage, such as `verified` or `withdrawn`."""
    content: Mapping[str, Any]
    """The node's complete JSON object for this item, with the details under `batch` or `stage`."""

    @classmethod
    def of(cls, fields: Fields) -> Self:
        """Parse one entry of `GET /v1/stages`."""
        return cls(
            id=fields.hash("id"),
            step=fields.text("step"),
            author=fields.hash("author"),
            height=fields.number("height"),
            time_ms=fields.number("time_ms"),
            result=fields.text("result"),
            content=fields.content,
        )


@short_repr("index", "result", "pixel_hash", "held")
@dataclass(frozen=True, slots=True, kw_only=True)
class BatchImage:
    """One image in a node's listing of a batch."""

    index: int
    pixel_hash: bytes
    file_hash: bytes
    cluster: int | None
    held: bool
    """Whether the node has the file."""
    result: str

    @classmethod
    def of(cls, fields: Fields) -> Self:
        """Parse one entry of `GET /v1/batches/{id}/images`."""
        return cls(
            index=fields.number("index"),
            pixel_hash=fields.hash("pixel_hash"),
            file_hash=fields.hash("file_hash"),
            cluster=fields.optional_number("cluster"),
            held=fields.flag("held"),
            result=fields.text("result"),
        )


@short_repr("result", "hash", "claims", "headline")
@dataclass(frozen=True, slots=True, kw_only=True)
class ImageStatus:
    """The registration status of one hash in a bulk lookup (`POST /v1/look-ups`)."""

    hash: bytes
    result: str
    headline: str
    claims: int
    file_state: FileState | None = None
    """The state of the image's file on the nodes, such as published or erased.

    If the file was registered several times, the oldest registration determines the state. None if the hash
    is not registered.
    """
    file_author: bytes | None = None
    """The key that first registered the image's file."""
    attached_by: tuple[bytes, ...] = ()
    """Some of the batches for which the node serves this file as an attachment."""
    deciding_batch: bytes | None = None
    """The batch whose registration decides the result."""

    @classmethod
    def of(cls, fields: Fields) -> Self:
        """Parse one item of the list "images" in a response to `POST /v1/look-ups`."""
        file = None if fields.content.get("file") is None else Fields.of("file", fields.content["file"])
        return cls(
            hash=fields.hash("hash"),
            result=fields.optional_text("result") or "cannot-tell",
            headline=fields.optional_text("headline") or "the node has pruned the image's first registration",
            claims=fields.number("claims"),
            file_state=None if file is None else _FILE_STATES.get(file.text("state")),
            file_author=None if file is None else file.hash("author"),
            attached_by=fields.hashes("attached_by") if "attached_by" in fields.content else (),
            deciding_batch=fields.optional_hash("deciding_batch"),
        )


def statuses_of(asked: Sequence[bytes], answer: Fields) -> list[ImageStatus]:
    """Parse a brief response to `POST /v1/look-ups`, in which one unregistered hash stands for the others."""
    listed = [ImageStatus.of(item) for item in answer.objects("images")]
    missing = next((status for status in listed if not status.claims), None)
    if missing is None:
        return listed
    known = {status.hash: status for status in listed}
    return [
        known.get(digest)
        or ImageStatus(hash=digest, result=missing.result, headline=missing.headline, claims=0)
        for digest in asked
    ]
