"""Defines `Submission`, which holds all that the checks know about a batch, and finds out the rest only once."""

from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import cached_property
from pathlib import Path
from typing import TYPE_CHECKING

from facechain.client.base.asyncio_bridge import in_thread
from facechain.client.base.errors import CheckFailedError, UnreachableError
from facechain.client.submitting.gate.candidate import Candidate, is_kept_back
from facechain.client.submitting.outbox.batch_splitting import split

from .reuse import reusable

if TYPE_CHECKING:
    from facechain.client.base.low_level_client import NodeApi
    from facechain.client.batch.batch_reader import BatchFolder
    from facechain.client.submitting.gate.checks import Clearance
    from facechain.client.submitting.outbox.store import Draft, Outbox, OutboxBatch
    from facechain.client.submitting.request import SubmitRequest


class KeyNeeded(Exception):
    """A check cannot be made, because a dry run does not know the signing key."""


@dataclass(frozen=True, slots=True, kw_only=True)
class LikelyMistake:
    """A property of a batch that its author probably did not intend."""

    warning: str
    options: tuple[tuple[str, str | None], ...] = ()
    """The options of `submit`, with their values, that avoid the mistake."""
    condition: str = "that is not what you meant"
    """When those options are right."""
    is_asked_about: bool = True
    """Whether the batch needs a yes. Otherwise going on harms nobody, and the warning only informs."""


@dataclass(frozen=True, slots=True, kw_only=True)
class PendingLabels:
    """The author's columns that a submission publishes, and the files that it must write into the folder for that."""

    columns: tuple[str, ...] = ()
    files: dict[Path, bytes] = field(default_factory=dict)


@dataclass(kw_only=True)
class Submission:
    """A batch that has been read and described, but is not saved yet. The checks fill in the last three fields."""

    client: NodeApi | None
    """None if there is no node to ask, or once it has not answered a dry run."""
    outbox: Outbox
    request: SubmitRequest
    as_read: BatchFolder
    """The images before the request's choices added stages to them."""
    folder: BatchFolder
    draft: Draft
    labels: PendingLabels
    candidate: Candidate
    clearance: Clearance | None = None
    """None if a refusal could not be checked. The batch then passes the gate when it is delivered."""
    mistakes: list[LikelyMistake] = field(default_factory=list)
    unchecked: list[str] = field(default_factory=list)
    """The checks that could not be made, each with the reason."""

    @property
    def node(self) -> NodeApi:
        """The client, for a check that cannot do without it. Raises UnreachableError if there is none."""
        if self.client is None:
            raise UnreachableError("there is no node to ask")
        return self.client

    @property
    def key(self) -> bytes:
        """The signing key, for a check that cannot do without it. Raises KeyNeeded if it is not known."""
        if not self.draft.author:
            raise KeyNeeded
        return self.draft.author

    @cached_property
    def signed(self) -> list[tuple[OutboxBatch, Draft]]:
        """The outbox's signed batches that share images and the network with this one, with their last choice of uploading."""
        found, folder = [], self.outbox.root / "groups"
        for batch, earlier in self.candidate.earlier:
            with suppress(CheckFailedError, OSError):
                if (
                    batch.path.parent == folder
                    and self.candidate.is_on_network_of(earlier)
                    and batch.is_signed
                ):
                    found.append((batch, replace(earlier, with_objects=not is_kept_back(batch))))
        return found

    @cached_property
    def same(self) -> list[Draft]:
        """Those of the `signed` batches that are this very version, by any key and however public."""
        return [earlier for _, earlier in self.signed if _version(earlier) == _version(self.draft)]

    @property
    def repeats(self) -> bool:
        """Whether this key has already signed this version, and made as much of it public."""
        draft = self.draft
        return any(
            earlier.author == draft.author
            and earlier.publication.openness >= draft.publication.openness
            and earlier.with_objects >= draft.with_objects
            and draft.seed in {None, earlier.seed}
            for earlier in self.same
        )

    @cached_property
    def saved(self) -> OutboxBatch | None:
        """The outbox's entry that saving this batch would continue, if there is one."""
        for batch, earlier in self.candidate.earlier:
            with suppress(CheckFailedError, OSError):
                if (earlier.manifest_hash, earlier.is_encrypted) == (
                    self.draft.manifest_hash,
                    self.draft.is_encrypted,
                ):
                    # Only the key could tell the hashes of encrypted files, so the earlier ones stand in.
                    records = batch.records() if earlier.is_encrypted else self.folder.records
                    if self.outbox.place_of(self.draft, records).path == batch.path:
                        return batch
        return None

    async def reused_parts(self) -> list[bytes | None]:
        """Return for each part the id of this key's registration that would stand for it, or None.

        The list is empty if none of the images is registered. An encrypted batch is compared when it is delivered.
        """
        if self.draft.is_encrypted or not any(
            image.claims for image in await self.candidate.statuses(self.node)
        ):
            return []
        keys, params = [self.key], (await self.node.genesis()).params
        parts = await in_thread(split, self.draft, self.folder.records, self.folder.phashes, params)
        return [next(iter(await reusable(self.node, keys, self.draft, parts, part)), None) for part in parts]


def _version(draft: Draft) -> tuple[object, ...]:
    return draft.manifest_hash, draft.file_list, draft.replaces
