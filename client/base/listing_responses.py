"""Parses a node's listings of batches, images, registrations, perceptual hash matches and provenance steps.

A provenance step is, for example, a model's training. The listings come without proofs, and are not verified here.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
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
