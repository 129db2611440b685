"""What a node answers about images, as typed values: by its word, to be verified by an audit."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import Any, Self

from .answers import Fields


@dataclass(frozen=True, slots=True, kw_only=True)
class LookMatch:
    """A registered image near a perceptual hash, by the node's word."""

    distance: int
    pixel_hash: bytes
    file_hash: bytes
    look: bytes | None = None
    """Which of the hashes that were asked about is so near; None where there was one."""
    height: int = 0
    """Of the block that registers it."""

    @classmethod
    def of(cls, fields: Fields) -> Self:
        """Read one entry."""
        claim = Fields.of("look: claim", fields.content.get("claim"))
        return cls(
            distance=fields.number("distance"),
            pixel_hash=claim.hash("pixel_hash"),
            file_hash=claim.hash("file_hash"),
            look=fields.optional_hash("look"),
            height=claim.number("height"),
        )


@dataclass(frozen=True, slots=True, kw_only=True)
class LookSearch:
    """The answer of GET /v1/looks/{look}."""

    matches: tuple[LookMatch, ...]
    """Nearest first, without images whose batch the node has pruned: nothing can be proven of them."""
    scanned: int
    is_complete: bool
    """Older nodes search only the first 2 million images."""

    @classmethod
    def of(cls, fields: Fields, look: bytes) -> Self:
        """Read the answer to a request about `look`."""
        matches = (
            LookMatch.of(item)
            for item in fields.objects("matches")
            if not Fields.of("claim", item.content.get("claim")).flag("pruned")
        )
        return cls(
            matches=tuple(replace(match, look=match.look or look) for match in matches),
            scanned=fields.number("scanned"),
            is_complete=fields.flag("complete"),
        )

    def joined(self, other: LookSearch) -> LookSearch:
        """Return both answers as one."""
        return LookSearch(
            matches=tuple(sorted((*self.matches, *other.matches), key=lambda match: match.distance)),
            scanned=max(self.scanned, other.scanned),
            is_complete=self.is_complete and other.is_complete,
        )


@dataclass(frozen=True, slots=True, kw_only=True)
class Registration:
    """One claim in GET /v1/images/{hash}: who registered these pixels, when, and what became of it."""

    height: int
    """Of the block that holds it."""
    block_hash: bytes
    confirmations: int
    from_ms: int
    """It was sealed after this time and before `until_ms`, in Unix milliseconds."""
    until_ms: int
    author: bytes | None
    """None, as the fields below, when the node has pruned the batch."""
    batch: bytes | None
    record: int | None
    """Number of the image in the batch, from 0."""
    pixel_hash: bytes | None
    file_hash: bytes | None
    is_retracted: bool
    is_disputed: bool
    """The author's key was reported as compromised before this block."""
    content: Mapping[str, Any]
    """All of the claim."""

    @classmethod
    def of(cls, fields: Fields) -> Self:
        """Read one entry."""
        time = Fields.of("claim: time", fields.content.get("time"))
        pruned = fields.flag("pruned")
        return cls(
            height=fields.number("height"),
            block_hash=fields.hash("block_hash"),
            confirmations=fields.number("confirmations"),
            from_ms=time.number("from_ms"),
            until_ms=time.number("until_ms"),
            author=None if pruned else fields.hash("author"),
            batch=None if pruned else fields.hash("batch"),
            record=None if pruned else fields.number("record_index"),
            pixel_hash=None if pruned else fields.hash("pixel_hash"),
            file_hash=None if pruned else fields.hash("file_hash"),
            is_retracted=not pruned and fields.flag("retracted"),
            is_disputed=not pruned and fields.flag("disputed"),
            content=fields.content,
        )
