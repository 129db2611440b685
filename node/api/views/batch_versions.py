"""Decides which batches are earlier and later versions of a batch, for pages, lists and clients alike.

Any key can claim that its batch replaces another. The claim counts only if all of these are true:

- The new batch is signed by the predecessor's key, or by a successor of that key.
- All parts of the new batch are on the chain.
- The new batch is not withdrawn, disputed or wholly erased.

A version that no longer counts still connects the versions before and after it.
"""

from dataclasses import dataclass
from typing import Final

from facechain.consensus.audit.batch_versions import predecessor_in, version_number
from facechain.consensus.audit.combine_registrations import Result
from facechain.consensus.statement import BatchHeader
from facechain.node.api.base.chain_snapshot import ChainSnapshot
from facechain.node.api.base.error_responses import batch_not_found
from facechain.node.image_store.due.label_status import is_any_withdrawn
from facechain.node.index.block_index import IndexIncomplete
from facechain.node.index.chain_index import Place
from facechain.node.proofs.key_successors import with_successors

from .batch_parts import batch_title, link_id, linked_parts, stage_details
from .batch_summary import SummaryReader
from .blocks import JsonObject

VERSIONS_MAX: Final = 100
"""Maximum number of earlier versions, and of later versions, that one request looks up."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Version:
    """A batch on the chain. `author`, `place` and `header` are those of its first part."""

    parts: tuple[bytes, ...]
    author: bytes
    place: Place
    header: BatchHeader


class VersionReader:
    """Finds the versions of batches in one snapshot of the chain. Its methods raise IndexIncomplete."""

    def __init__(self, snapshot: ChainSnapshot, summaries: SummaryReader) -> None:
        self._snapshot, self._summaries = snapshot, summaries
        self._versions: dict[bytes, Version] = {}

    def of(self, batch: bytes) -> Version:
        """Return the batch that the id in a link refers to. Raises `ApiProblem` 404."""
        if batch not in self._versions:
            chain, parts = self._snapshot.chain, linked_parts(self._snapshot, batch)
            place = chain.place_of(parts[0])
            signed = None if place is None else chain.header_at(place)[1]
            if place is None or signed is None or signed.batch is None:
                raise batch_not_found(batch)
            found = Version(parts=parts, author=signed.author, place=place, header=signed.batch)
            self._versions |= dict.fromkeys((batch, *parts), found)
        return self._versions[batch]

    def later(self, first_part: bytes, author: bytes) -> list[Version]:
        """Return the versions that replace a batch, directly or through others, oldest first."""
        chain, found, waiting = self._snapshot.chain, list[Version](), [(first_part, author)]
        while waiting and len(found) < VERSIONS_MAX:
            replaced, key = waiting.pop()
            keys, room = with_successors(chain, key), VERSIONS_MAX - len(found)
            for part in self._snapshot.catalogue.replacing(chain, replaced, keys, limit=room):
                found.append(self.of(part))
                waiting.append((part, found[-1].author))
        return sorted(filter(self._counts, found), key=lambda version: version.place)

    def earlier(self, version: Version) -> list[Version]:
        """Return the versions that a batch replaces, oldest first. They may be withdrawn."""
        if self._snapshot.revocations().result_of_batch(version.parts[0], version.header) is Result.DISPUTED:
            return []
        chain, found = self._snapshot.chain, [version]
        while len(found) <= VERSIONS_MAX:
            named = predecessor_in(stage_details(self._snapshot, found[-1].header))
            place = None if named is None else chain.place_of(named)
            if named is None or place is None:
                break
            signed = chain.header_at(place)[1]
            if signed.batch is None or signed.batch.part_index != 0:
                break
            if found[-1].author not in with_successors(chain, signed.author):
                break
            found.append(self.of(named))
        return found[:0:-1]

    def shown(self, versions: list[Version]) -> list[JsonObject]:
        """Return the JSON of those versions that the operator has not hidden."""
        return [self.view(item) for item in versions if not self._snapshot.hidden_ids.issuperset(item.parts)]

    def view(self, version: Version) -> JsonObject:
        """Return the JSON of one version."""
        snapshot = self._snapshot
        return {
            "id": link_id(snapshot, version.parts, version.header).hex(),
            "title": batch_title(snapshot, version.header, version.parts),
            "author": version.author.hex(),
            "version": version_number(stage_details(snapshot, version.header)),
            "time_ms": snapshot.header_at(version.place.height).header.time_ms,
        }

    def _counts(self, version: Version) -> bool:
        if len(version.parts) < version.header.part_count:
            return False
        if is_any_withdrawn(self._snapshot.chain, (version.header.clustering,)):
            return False
        summary = self._summaries.of(version.parts)
        return summary.result is Result.VERIFIED and summary.removed < summary.registered


def versions_view(
    snapshot: ChainSnapshot, batch: bytes, summaries: SummaryReader | None = None
) -> JsonObject:
    """Return the JSON of a batch with its earlier and later versions. Raises `ApiProblem` 404."""
    reader = VersionReader(snapshot, summaries or SummaryReader(snapshot, None))
    own = reader.of(batch)
    later = reader.later(own.parts[0], own.author)
    return {
        **reader.view(own),
        "replaced": bool(later),
        "earlier": reader.shown(reader.earlier(own)),
        "later": reader.shown(later),
    }


def known_versions(snapshot: ChainSnapshot, batch: bytes, summaries: SummaryReader) -> JsonObject:
    """Return `versions_view` for a page. While the chain is being indexed, it names no other version."""
    try:
        return versions_view(snapshot, batch, summaries)
    except IndexIncomplete:
        return {"version": 1, "replaced": False, "earlier": [], "later": []}
