"""Parses a node's responses about images: registrations and perceptual hash matches. They are not verified here."""

from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import Any, Self

from facechain.consensus.base.short_repr import short_repr

from .responses import Fields


@short_repr("distance", "pixel_hash", "height")
@dataclass(frozen=True, slots=True, kw_only=True)
class PerceptualMatch:
    """A registered image that the node reports as close to a perceptual hash."""

    distance: int
    pixel_hash: bytes
    file_hash: bytes
    phash: bytes | None = None
    """Which of the perceptual hashes in the search request this image matched; None if the node does not say."""
    height: int = 0
    """The height of the block that contains the registration."""

    @classmethod
    def of(cls, fields: Fields) -> Self:
        claim = Fields.of("visual match: claim", fields.content.get("claim"))
        return cls(
            distance=fields.number("distance"),
            pixel_hash=claim.hash("pixel_hash"),
            file_hash=claim.hash("file_hash"),
            phash=fields.optional_hash("look"),
            height=claim.number("height"),
        )


@short_repr("matches", "scanned", "is_complete")
@dataclass(frozen=True, slots=True, kw_only=True)
class PerceptualSearch:
    """A node's response to a search for registered images with a similar perceptual hash."""

    matches: tuple[PerceptualMatch, ...]
    """The nearest matches in order of Hamming distance, followed by the oldest of the remaining matches.

    Images of batches that the node has pruned are omitted.
    """
    scanned: int
    is_complete: bool
    """Whether all registered images were searched."""

    @classmethod
    def of(cls, fields: Fields, look: bytes) -> Self:
        """Parse the response to a search for the perceptual hash `look`."""
        matches = (
            PerceptualMatch.of(item)
            for item in (*fields.objects("matches"), *fields.objects("older"))
            if not Fields.of("claim", item.content.get("claim")).flag("pruned")
        )
        return cls(
            matches=tuple(replace(match, phash=match.phash or look) for match in matches),
            scanned=fields.number("scanned"),
            is_complete=fields.flag("complete"),
        )

    def joined(self, other: PerceptualSearch) -> PerceptualSearch:
        """Merge the results of two searches."""
        return PerceptualSearch(
            matches=tuple(sorted((*self.matches, *other.matches), key=lambda match: match.distance)),
            scanned=max(self.scanned, other.scanned),
            is_complete=self.is_complete and other.is_complete,
        )


@short_repr("batch", "record", "author", "height", "confirmations", "is_retracted", "is_disputed")
@dataclass(frozen=True, slots=True, kw_only=True)
class Registration:
    """One registration of an image, as reported by `GET /v1/images/{hash}`. It is unverified."""

    height: int
    """The height of the block that contains the registration."""
    block_hash: bytes
    confirmations: int
    from_ms: int
    """A lower bound on when the block with this registration was mined, in Unix milliseconds."""
    until_ms: int
    author: bytes | None
    """The key that registered the image; None if the node has pruned the batch."""
    batch: bytes | None
    record: int | None
    """The image's position in its batch, from 0; None if the node did not report it."""
    pixel_hash: bytes | None
    file_hash: bytes | None
    is_retracted: bool
    is_disputed: bool
    """Whether administrators later declared that the author's key was compromised when this was registered."""
    content: Mapping[str, Any]
    """The registration's complete JSON object."""

    @classmethod
    def of(cls, fields: Fields) -> Self:
        """Parse one registration from the `claims` list of `GET /v1/images/{hash}`."""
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
