"""Builds the JSON of the list of data sets, which `facechain list` and the explorer show, and completes short ids."""

from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from itertools import islice
from typing import Final

from facechain.consensus.audit.batch_versions import version_key, version_number
from facechain.consensus.audit.combine_registrations import Result
from facechain.consensus.audit.model_terms import image_terms
from facechain.consensus.base.hashing import HASH_BYTES
from facechain.consensus.enums_and_permissions import Kind, StageType
from facechain.consensus.payloads import Stage
from facechain.consensus.statement import BatchHeader
from facechain.node.api.base.chain_snapshot import ChainSnapshot, TipCache
from facechain.node.api.base.image_file_storage import ImageFileStore
from facechain.node.image_store.due.label_status import is_any_withdrawn
from facechain.node.index.batch_groups import PREFIX_DIGITS_MIN
from facechain.node.index.block_index import IndexIncomplete
from facechain.node.index.catalogue import DataSetEntry, FoundDataSets, PublishedPart
from facechain.node.index.stage_index import shown_label
from facechain.node.proofs.key_names import names_of
from facechain.node.store.record_runs.update_and_lookup import checked_live_runs, pixel_hashes_from
from facechain.node.store.schema import Table

from .batch_parts import stage_details
from .batch_summary import SummaryReader
from .batch_versions import VersionReader
from .blocks import JsonObject

IDS_FOUND_MAX: Final = 8
FEATURED_TRIED_MAX: Final = 200
"""Number of the newest data sets among which those for the first page are chosen."""

_DIGITS: Final = 2 * HASH_BYTES


@dataclass(frozen=True, slots=True, kw_only=True)
class DataSetQuery:
    """Which data sets to list; see `Catalogue.data_sets`."""

    words: str = ""
    before: int | None = None
    limit: int


def data_sets_view(
    snapshot: ChainSnapshot, objects: ImageFileStore | None, query: DataSetQuery
) -> JsonObject:
    """Return the JSON for a page of data sets, newest first."""
    names, reader = names_of(snapshot.chain, snapshot.state), DataSetReader(snapshot, objects)
    found = find_data_sets(snapshot, names, replace(query, limit=query.limit + 1))
    shown = found.entries[: query.limit]
    has_next = len(found.entries) > len(shown) and not found.is_partial
    return {
        "data_sets": [reader.view(entry, names) for entry in shown],
        "total": found.total,
        "next_before": shown[-1].number if has_next else None,
        "truncated": found.is_partial,
        "height": snapshot.height,
    }


def featured_view(
    snapshot: ChainSnapshot, objects: ImageFileStore | None, limit: int, chosen: TipCache
) -> JsonObject:
    """Return the newest data sets that are fit for the first page, and the number of all data sets.

    It leaves out those that are withdrawn or disputed, and those that have no image left. `chosen` keeps the choice.
    """
    names, reader = names_of(snapshot.chain, snapshot.state), DataSetReader(snapshot, objects)

    def choose() -> JsonObject:
        for tried in (limit, FEATURED_TRIED_MAX):
            found = find_data_sets(snapshot, names, DataSetQuery(limit=tried))
            usable = list(islice(filter(reader.is_usable, found.entries), limit))
            if len(usable) == min(limit, found.total):
                break
        return {"entries": usable, "total": found.total}

    # A choice from a partial list is not used again, because making it has changed the count.
    choice = chosen.get((snapshot.version, snapshot.catalogue.partial_answers), choose)
    return {"data_sets": [reader.view(entry, names) for entry in choice["entries"]], "total": choice["total"]}


def find_data_sets(snapshot: ChainSnapshot, names: Mapping[bytes, str], query: DataSetQuery) -> FoundDataSets:
    """Return the data sets that match without their hidden text, and how many match in all."""
    return snapshot.catalogue.data_sets(
        snapshot, query.words, names, before=query.before, limit=query.limit, text=snapshot.text
    )


def batch_ids(snapshot: ChainSnapshot, prefix: str) -> list[bytes]:
    """Return the ids of the chain's batches, parts and complete groups that start with these lower-case digits.

    There is at most one more than `IDS_FOUND_MAX`. Raises IndexIncomplete.
    """
    start = bytes.fromhex(prefix.ljust(_DIGITS, "0"))
    statements = [
        key
        for key, _ in snapshot.chain.reader.scan(Table.STATEMENTS, start=start, limit=IDS_FOUND_MAX + 1)
        if key.hex().startswith(prefix)
        and (entry := snapshot.state.stage(key)) is not None
        and entry.kind is Kind.IMAGE_BATCH
    ]
    return [*statements, *snapshot.catalogue.groups_starting(snapshot.chain, prefix)][: IDS_FOUND_MAX + 1]


def pixel_hashes(snapshot: ChainSnapshot, prefix: str, limit: int) -> list[bytes]:
    """Return the first `limit` registered pixel hashes that start with the lower-case hex digits `prefix`."""
    reader, first, found = snapshot.chain.reader, bytes.fromhex(prefix.ljust(_DIGITS, "0")), set[bytes]()
    for run in checked_live_runs(reader, Table.PIXEL_RUNS):
        packed = pixel_hashes_from(reader, run, run, first, limit)
        found.update(packed[at : at + len(first)] for at in range(0, len(packed), len(first)))
    return sorted(digest for digest in found if digest.hex().startswith(prefix))[:limit]


def ids_view(ids: Sequence[bytes], limit: int) -> JsonObject:
    """Return the JSON for at most `limit` ids. It has the field `truncated` only if there are more."""
    view: JsonObject = {"ids": [item.hex() for item in ids[:limit]]}
    return view | {"truncated": True} if len(ids) > limit else view


def common_size(headers: Iterable[BatchHeader]) -> JsonObject:
    """Return the JSON fields for the size of a batch's images. They are null if its parts differ."""
    sizes = {(header.width, header.height) for header in headers}
    width, height = sizes.pop() if len(sizes) == 1 else (None, None)
    return {"width": width, "height_pixels": height}


def is_placeholder_model(name: str, weights: bytes) -> bool:
    """Return whether a model stage names no generator. `submit` writes one to carry the terms of a batch without one."""
    return name == "unnamed" and not any(weights)


class DataSetReader:
    """Describes data sets in one snapshot of the chain."""

    def __init__(self, snapshot: ChainSnapshot, objects: ImageFileStore | None) -> None:
        self._snapshot, self._summaries = snapshot, SummaryReader(snapshot, objects)
        self._versions = VersionReader(snapshot, self._summaries)
        self._revocations = snapshot.revocations()

    def view(self, entry: DataSetEntry, names: Mapping[bytes, str]) -> JsonObject:
        """Return the JSON for one data set. `names` has the names of keys."""
        first, chain = entry.parts[0], self._snapshot.chain
        heights = {part.height for part in entry.parts}
        summary = self._summaries.of(part.id for part in entry.parts)
        details = stage_details(self._snapshot, first.header)
        return {
            "id": entry.id.hex(),
            "short_id": self._short_id(entry.id),
            "parts": [part.id.hex() for part in entry.parts],
            "title": entry.title,
            "author": first.author.hex(),
            "author_name": names.get(first.author),
            "model": entry.model
            and shown_label(self._snapshot.chain, entry.parts[0].header.model, entry.model),
            "terms": self.terms(first.header),
            "images": summary.registered,
            **common_size(part.header for part in entry.parts),
            "download_bytes": self._summaries.download_bytes(summary),
            "result": summary.result.value,
            "removed_images": summary.removed,
            "available_images": summary.available,
            "left_out": dict(summary.left_out),
            "version": version_number(details) if version_key(details) else None,
            "replaced_by": self._replaced_by(first),
            "pruned": any(map(chain.is_pruned, heights)),
            "height": max(heights),
            "time_ms": self._snapshot.header_at(max(heights)).header.time_ms,
        }

    def is_usable(self, entry: DataSetEntry) -> bool:
        """Return whether a data set is verified, and has an image that is neither withdrawn nor erased."""
        text, ids = self._snapshot.text, [part.id for part in entry.parts]
        # This reads no block, so that it is cheap to pass over a thief's flood of batches.
        if all(text.hides(part) or is_any_withdrawn(self._snapshot.chain, (part,)) for part in ids):
            return False
        summary = self._summaries.of(ids)
        return summary.result is Result.VERIFIED and summary.removed < summary.registered

    def _short_id(self, batch: bytes) -> str:
        starts = (batch.hex()[:digits] for digits in range(PREFIX_DIGITS_MIN, _DIGITS, 4))
        with suppress(IndexIncomplete):  # until then, nobody knows which start is unique
            return next((item for item in starts if batch_ids(self._snapshot, item) == [batch]), batch.hex())
        return batch.hex()

    def _replaced_by(self, first: PublishedPart) -> str | None:
        with suppress(IndexIncomplete):
            if later := self._versions.shown(self._versions.later(first.id, first.author)):
                return str(later[-1]["id"])
        return None

    def terms(self, header: BatchHeader) -> str | None:
        """Return the terms of use of a batch's images, or None if its registration leaves them open."""
        return image_terms(self.model(header), self.generation_details(header))

    def generation_details(self, header: BatchHeader) -> dict[str, str]:
        """Return the details of the stage that generated a batch. They are empty if there is none."""
        stages = (fact.stage for fact in self._revocations.sources_of(header))
        return next((dict(stage.details) for stage in stages if stage.stage_type == StageType.GENERATION), {})

    def model(self, header: BatchHeader) -> Stage | None:
        """Return the stage of a batch's model as it is shown, or None if it has none."""
        return next(
            (fact.stage for fact in self._revocations.sources_of(header) if fact.id == header.model), None
        )
