"""Lists the chain's data sets, batches and stages, for the API and the explorer.

A data set is a published batch whose parts are all on the chain. The catalogue holds only what a later block cannot
change, so withdrawals and the names of keys are looked up for each page. A page costs the same on any chain, and a
search reads one short text for each data set. Titles and names are kept as they were signed, so pass them through
`hidden_text` before showing them.
"""

from __future__ import annotations

from bisect import bisect_left
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import groupby, islice
from typing import Final, Protocol

from ...consensus.audit.batch_groups import choose_parts
from ...consensus.audit.extract_provenance import MEASUREMENTS
from ...consensus.base.hashing import HASH_BYTES
from ...consensus.enums_and_permissions import Kind, StageType
from ...consensus.payloads import ImageBatch, Stage
from ...consensus.state import StageEntry
from ...consensus.statement import BatchHeader, Statement, StatementHeader
from ...consensus.withhold_or_erase_requests import is_unpublished
from ...media.dataset.title import title_in
from ...media.marks.generator_model import VERSION_DETAIL, model_label
from ..store.schema import Table
from .batch_groups import PREFIX_DIGITS_MIN, GroupIndex
from .chain_index import ChainReader, Place

FILES_SAMPLED: Final = 6
"""Number of a part's files from which its download size is estimated."""


class HasChain(Protocol):
    """A snapshot of the chain."""

    @property
    def chain(self) -> ChainReader:
        """The reader of the snapshot."""


@dataclass(frozen=True, slots=True)
class CatalogueEntry:
    """A statement that registers images, or a stage such as training a model."""

    height: int
    id: bytes
    author: bytes
    stage_type: int
    """The `StageType` of a stage, or 0 for an image batch."""


@dataclass(frozen=True, slots=True, kw_only=True)
class PublishedPart:
    """A statement that registers published images."""

    id: bytes
    author: bytes
    height: int
    header: BatchHeader
    sample: tuple[bytes, ...]
    """A few file hashes from all over the part. None are known if it was pruned before it was indexed."""


@dataclass(frozen=True, slots=True, kw_only=True)
class DataSetEntry:
    """A published batch with all its parts. The first part gives its author, title and model."""

    number: int
    """Its position among the chain's data sets, from 1."""
    id: bytes
    """The id to fetch: that of the group if there are several parts and it leads to them, else the first part's."""
    parts: tuple[PublishedPart, ...]
    title: str | None = None
    model: str | None = None
    searched_text: str = ""

    def with_text(self, title: str | None, model: str | None) -> DataSetEntry:
        """Return this data set under another title and model name."""
        return replace(
            self, title=title, model=model, searched_text=f"{title or ''} {model or ''}".casefold()
        )


class ShownText(Protocol):
    """Decides what a node shows of its data sets."""

    @property
    def by_operator(self) -> frozenset[bytes]:
        """The ids of the statements that the operator has hidden."""

    def data_set(self, entry: DataSetEntry) -> DataSetEntry:
        """Return a data set without its hidden text."""


class Catalogue(GroupIndex):
    """A thread-safe index of the active chain's data sets, batches and stages, pruned ones included."""

    def __init__(self) -> None:
        super().__init__()
        self._entries: dict[tuple[int, bytes | None], list[CatalogueEntry]] = {}
        """By stage type and author, oldest first. The author None stands for all."""
        self._images: list[tuple[int, int]] = []
        """The height and the number of images of each batch statement."""
        self._data_sets: list[DataSetEntry] = []
        self._split: dict[bytes, list[DataSetEntry]] = {}
        """The data sets of several parts, by group."""
        self._measurements: dict[bytes, list[bytes]] = {}
        # These are looked up by the ids of statements on the chain, so a reorganisation need not clear them.
        self._published: dict[bytes, PublishedPart] = {}
        self._numbers: dict[bytes, int] = {}
        """The number of each data set, by its first part."""
        self._titles: dict[bytes, str] = {}
        self._model_labels: dict[bytes, str] = {}
        self._unpublished_models: set[bytes] = set()

    def newest(
        self, snapshot: HasChain, stage_type: int, *, author: bytes | None = None, skip: int = 0, limit: int
    ) -> tuple[list[CatalogueEntry], int]:
        """Return a page of the entries of one type (0 for batches), newest first, and how many there are in all."""
        with self._at(snapshot.chain):
            entries = self._entries.get((stage_type, author), [])
            end = max(len(entries) - skip, 0)
            return entries[max(end - limit, 0) : end][::-1], len(entries)

    def counted(self, snapshot: HasChain, stage_type: int) -> Counter[bytes]:
        """Return how many entries of one type (0 for batches) each author has signed."""
        with self._at(snapshot.chain):
            own = self._entries.items()
            return +Counter({key: len(items) for (kind, key), items in own if key and kind == stage_type})

    def models(self, snapshot: HasChain) -> list[tuple[CatalogueEntry, str]]:
        """Return every model with its name and version, oldest first."""
        with self._at(snapshot.chain):
            entries = self._entries.get((StageType.TRAINING, None), ())
            return [(entry, self._model_labels[entry.id]) for entry in entries]

    def measurements(self, snapshot: HasChain, model: bytes) -> tuple[bytes, ...]:
        """Return the ids of a model's evaluations and privacy reports."""
        with self._at(snapshot.chain):
            return tuple(self._measurements.get(model, ()))

    def title(self, snapshot: HasChain, header: BatchHeader) -> str | None:
        """Return the title of any batch on the chain, or None if it has none."""
        with self._at(snapshot.chain):
            return self._titles.get(header.clustering)

    def published_parts(self, snapshot: HasChain, ids: Sequence[bytes]) -> tuple[PublishedPart, ...]:
        """Return the parts with these ids, which must be on the chain, or none unless all are published."""
        with self._at(snapshot.chain):
            return self._parts(ids)

    def images_per_block(self, snapshot: HasChain, limit: int) -> list[tuple[int, int]]:
        """Return the height and the number of images of the newest blocks that register any, oldest first."""
        with self._at(snapshot.chain):
            blocks = islice(groupby(reversed(self._images), key=lambda item: item[0]), limit)
            return [(height, sum(count for _, count in batches)) for height, batches in blocks][::-1]

    def data_sets(
        self,
        snapshot: HasChain,
        words: str,
        names: Mapping[bytes, str],
        *,
        before: int | None,
        limit: int,
        text: ShownText,
    ) -> tuple[list[DataSetEntry], int]:
        """Return the newest data sets with a number below `before` that match `words`, and how many match in all.

        Each word must be in the title, the model's name or the author's name from `names`, in any letter case, or
        be the start of the id or of the author's key. Nothing that `text` hides is returned, matched or counted.
        """
        with self._at(snapshot.chain):
            found = _matching_all(self._listed(text), words, names)
            if words.strip():
                found = _matching_all(list(map(text.data_set, found)), words, names)
            end = len(found) if before is None else bisect_left(found, before, key=lambda entry: entry.number)
            page = [self._resolved(entry) for entry in reversed(found[max(end - limit, 0) : end])]
            return list(map(text.data_set, page)), len(found)

    def _listed(self, text: ShownText) -> list[DataSetEntry]:
        """Return the data sets without those whose parts the operator has all hidden."""
        hidden, entries = text.by_operator, self._data_sets
        numbers = {
            self._numbers[part] for part in hidden if self._numbers.get(part, 0) in range(1, len(entries) + 1)
        }
        if not numbers:
            return entries
        entries = entries.copy()
        for number in sorted(numbers, reverse=True):
            if all(part.id in hidden for part in entries[number - 1].parts):
                del entries[number - 1]
        return entries

    def _resolved(self, entry: DataSetEntry) -> DataSetEntry:
        """Make a split data set agree with what its group's id leads to now, since any key may add to a group."""
        first = entry.parts[0]
        if len(entry.parts) == 1:
            return entry
        parts = self._parts(choose_parts(entry.id, self._members(entry.id)))
        if parts and parts[0].id == first.id:
            return replace(entry, parts=parts)
        return replace(entry, id=first.id)

    def _parts(self, ids: Sequence[bytes]) -> tuple[PublishedPart, ...]:
        parts = tuple(filter(None, map(self._published.get, ids)))
        return parts if len(parts) == len(ids) else ()

    def _heights_in_store(self, chain: ChainReader) -> Iterable[int]:
        rows = chain.reader.scan(Table.STAGES)
        return (StageEntry.decode(value).height for key, value in rows if len(key) == HASH_BYTES)

    def _add(self, chain: ChainReader, place: Place, statement: bytes, header: StatementHeader, /) -> None:
        super()._add(chain, place, statement, header)
        stored, stage_type = chain.statement_at(place), 0
        if (batch := header.batch) is not None:
            self._append(self._images, (place.height, batch.record_count))
            if batch.public and batch.model not in self._unpublished_models:
                part = PublishedPart(
                    id=statement,
                    author=header.author,
                    height=place.height,
                    header=batch,
                    sample=_sample(stored),
                )
                self._add_published(part)
        elif stored is not None and header.kind is Kind.STAGE:
            stage = Stage.decode(stored.payload)
            stage_type = stage.stage_type
            self._add_stage(statement, stage)
        else:
            return
        entry = CatalogueEntry(place.height, statement, header.author, stage_type)
        for author in (None, header.author):
            self._append(self._entries.setdefault((stage_type, author), []), entry)

    def _add_stage(self, statement: bytes, stage: Stage) -> None:
        if stage.stage_type == StageType.TRAINING:
            self._model_labels[statement] = model_label(stage.name, dict(stage.details).get(VERSION_DETAIL))
            if is_unpublished(stage.details):
                self._unpublished_models.add(statement)
        elif stage.stage_type in MEASUREMENTS:
            for model in stage.inputs:
                self._append(self._measurements.setdefault(model, []), statement)
        elif title := title_in(stage.details):
            self._titles[statement] = title

    def _add_published(self, part: PublishedPart) -> None:
        """Remember a part, and list its batch if that is complete now."""
        self._published[part.id] = part
        group = part.header.group
        if part.header.part_count == 1:
            self._list(part.id, (part,))
            return
        listed = self._split.setdefault(group, [])
        used = {item.id for entry in listed for item in entry.parts}
        free = [item for item in self._members(group) if item.id in self._published and item.id not in used]
        if len(free) >= part.header.part_count and (ids := choose_parts(group, free, part.id)):
            self._append(listed, self._list(group, self._parts(ids)))

    def _list(self, batch: bytes, parts: tuple[PublishedPart, ...]) -> DataSetEntry:
        header = parts[0].header
        title, model = self._titles.get(header.clustering), self._model_labels.get(header.model)
        entry = DataSetEntry(number=len(self._data_sets) + 1, id=batch, parts=parts).with_text(title, model)
        self._append(self._data_sets, entry)
        self._numbers[parts[0].id] = entry.number
        return entry


def _sample(batch: Statement | None) -> tuple[bytes, ...]:
    if batch is None:
        return ()
    records = ImageBatch.decode(batch.payload).records
    count = min(len(records), FILES_SAMPLED)
    return tuple(records[at * len(records) // count].file_hash for at in range(count))


def _matching_all(entries: list[DataSetEntry], words: str, names: Mapping[bytes, str]) -> list[DataSetEntry]:
    for word in set(words.casefold().split()):
        entries = _matching(entries, word, names)
    return entries


def _matching(entries: list[DataSetEntry], word: str, names: Mapping[bytes, str]) -> list[DataSetEntry]:
    if len(word) >= PREFIX_DIGITS_MIN and not word.strip("0123456789abcdef"):
        # A title that quotes an id must not turn up beside the data set that has this id.
        by_id = [
            entry
            for entry in entries
            if any(key.hex().startswith(word) for key in (entry.id, entry.parts[0].id, entry.parts[0].author))
        ]
        if by_id:
            return by_id
    authors = {key for key, name in names.items() if word in name.casefold()}
    return [entry for entry in entries if word in entry.searched_text or entry.parts[0].author in authors]
