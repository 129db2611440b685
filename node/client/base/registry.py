"""What a node lists of the registry, as typed values: by its word, to browse and not to rely on."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Final, Self

from ....consensus.publication import FileState
from .answers import Fields

_FILE_STATES: Final = {state.value: state for state in FileState}


@dataclass(frozen=True, slots=True, kw_only=True)
class RegisteredStep:
    """A batch, a model or another stage on the chain."""

    id: bytes
    step: str
    """`image-batch`, `training`, `dataset`, …"""
    author: bytes
    height: int
    time_ms: int
    result: str
    """`verified`, or why not."""
    content: Mapping[str, Any]
    """All that the node says of it, in `batch` or `stage`."""

    @classmethod
    def of(cls, fields: Fields) -> Self:
        """Read one entry."""
        return cls(
            id=fields.hash("id"),
            step=fields.text("step"),
            author=fields.hash("author"),
            height=fields.number("height"),
            time_ms=fields.number("time_ms"),
            result=fields.text("result"),
            content=fields.content,
        )


@dataclass(frozen=True, slots=True, kw_only=True)
class RegisteredImage:
    """An image of a batch."""

    index: int
    pixel_hash: bytes
    file_hash: bytes
    cluster: int | None
    held: bool
    """Whether the node has the file."""
    result: str

    @classmethod
    def of(cls, fields: Fields) -> Self:
        """Read one entry."""
        return cls(
            index=fields.number("index"),
            pixel_hash=fields.hash("pixel_hash"),
            file_hash=fields.hash("file_hash"),
            cluster=fields.optional_number("cluster"),
            held=fields.flag("held"),
            result=fields.text("result"),
        )


@dataclass(frozen=True, slots=True, kw_only=True)
class FoundImage:
    """How an image stands that was looked up among many."""

    hash: bytes
    result: str
    headline: str
    claims: int
    file_state: FileState | None = None
    """Of the file of its oldest claim. None if it is not registered, and from a node of commit a9bab1c."""
    file_author: bytes | None = None
    """The key that registered that file first."""

    @classmethod
    def of(cls, fields: Fields) -> Self:
        """Read one entry."""
        file = None if fields.content.get("file") is None else Fields.of("file", fields.content["file"])
        return cls(
            hash=fields.hash("hash"),
            result=fields.text("result"),
            headline=fields.text("headline"),
            claims=fields.number("claims"),
            file_state=None if file is None else _FILE_STATES.get(file.text("state")),
            file_author=None if file is None else file.hash("author"),
        )
