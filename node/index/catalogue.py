"""Lists and searches the chain's data sets.

`Catalogue` keeps this list in the same SQLite database as the indexes of batch groups, stages and watermarks, from
which it inherits. `block_index` keeps that database up to date with the chain.

A data set is a published batch whose parts are all on the chain. The catalogue holds only what a later block cannot
change, so withdrawals and the names of keys are looked up for each page. A page costs the same on any chain, and a
search reads one short text for each data set. Titles and names are kept as they were signed, so pass them through
`hidden_text` before showing them.
"""

import json
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any, ClassVar, Final, Protocol, cast

from facechain.consensus.audit.batch_groups import choose_parts
from facechain.consensus.base.hashing import HASH_BYTES
from facechain.consensus.enums_and_permissions import Kind, StageType
from facechain.consensus.image_records import Records
from facechain.consensus.payloads import Stage
from facechain.consensus.statement import BatchHeader, StatementHeader
from facechain.consensus.withhold_or_erase_requests import is_unpublished
from facechain.media.dataset.title import title_in
from facechain.node.base.bounded_dict import put_bounded

from .batch_groups import PREFIX_DIGITS_MIN, GroupIndex, id_range
from .block_index import HasChain, IndexedStatement, IndexIncomplete, place_at
from .chain_index import ChainReader
from .search_text import search_form
from .stage_index import StageIndex, label_of
from .watermark_index import WatermarkIndex

FILES_SAMPLED: Final = 6
"""Number of a part's files from which its download size is estimated."""
MODELS_KEPT: Final = 256
DIGITS_MIN: Final = 6
"""Fewest hex digits that count as the start of a hash or key in a search."""

_NUMBER_MAX: Final = 2**63 - 1
_DATA_SETS: Final = "SELECT number, id, parts, title, model_label, position FROM data_sets"
_WITHHELD_SCHEMA: Final = "CREATE TABLE IF NOT EXISTS withheld (position INTEGER PRIMARY KEY, id, header, is_private, title, title_text)"
"""The first parts of the private and the unpublished batches."""
_FORMAT_WITH_VERSIONS: Final = 3
_NOT_AMONG: Final = "position NOT IN (SELECT value FROM json_each(?))"
_Condition = tuple[str, list[object]]
"""An SQL condition with its parameters."""


@dataclass(frozen=True, slots=True, kw_only=True)
class PublishedPart:
    """A statement that registers images. Except in a search for withheld batches, they are published."""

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
    """Its position among the chain's data sets, from 1. It is 0 while older blocks are still to be indexed."""
    id: bytes
    """The id in the data set's link: its first part's id or its group's id.

    See `api.views.batch_parts.link_id`.
    """
    parts: tuple[PublishedPart, ...]
    title: str | None = None
    model: str | None = None
    searched_text: str = ""

    def with_text(self, title: str | None, model: str | None) -> DataSetEntry:
        """Return this data set under another title and model name."""
        return replace(
            self, title=title, model=model, searched_text=search_form(f"{title or ''} {model or ''}")
        )


@dataclass(frozen=True, slots=True, kw_only=True)
class FoundDataSets:
    """A page of data sets, newest first."""

    entries: list[DataSetEntry]
    total: int
    """How many match, on all pages together."""
    is_partial: bool
    """Whether some may be missing from the page and from `total`, because blocks are still to be indexed."""


class ShownText(Protocol):
    """Decides what a node shows of its data sets."""

    @property
    def by_operator(self) -> frozenset[bytes]:
        """The ids of the statements that the operator has hidden."""

    def hidden_ids(self) -> Iterable[bytes]:
        """Return the ids of the batches and stages whose text is hidden, apart from measurements."""

    def data_set(self, entry: DataSetEntry) -> DataSetEntry:
        """Return a data set without its hidden text."""

    def title(self, title: str | None, header: BatchHeader, parts: Iterable[bytes]) -> str | None:
        """Return `title`, unless it is hidden."""


class Catalogue(GroupIndex, StageIndex, WatermarkIndex):
    """A thread-safe index of the active chain's data sets, batches and stages, pruned ones included."""

    TABLES: ClassVar[tuple[str, ...]] = ("published", "data_sets", "withheld")
    SCHEMA = f"""
        {_WITHHELD_SCHEMA};
        CREATE TABLE published (position INTEGER PRIMARY KEY, id UNIQUE, header, sample, title, model_label, is_new);
        CREATE INDEX published_new ON published (position) WHERE is_new;
        CREATE TABLE data_sets (
            position INTEGER PRIMARY KEY, number, id, first, author, clustering, model,
            title_text, model_text, parts, title, model_label
        );
        CREATE INDEX data_sets_by_number ON data_sets (number);
        CREATE INDEX data_sets_by_id ON data_sets (id);
        CREATE INDEX data_sets_by_first ON data_sets (first);
        CREATE INDEX data_sets_by_clustering ON data_sets (clustering);
    """

    def __init__(self) -> None:
        super().__init__()
        self._models: dict[bytes, Stage | None] = {}
        """A cache of models' stages by id. A stage never changes, so no entry goes stale."""

    def title(self, snapshot: HasChain, header: BatchHeader) -> str | None:
        """Return the title of any batch on the chain, or None if it has none."""
        return _title(snapshot.chain, header)

    def published_parts(self, snapshot: HasChain, ids: Sequence[bytes]) -> tuple[PublishedPart, ...]:
        """Return the parts with these ids, which must be on the chain. If any is not published, return nothing."""
        chain = snapshot.chain
        with self._following(chain):
            if self._highest_gap():
                with self._transaction():
                    for height in {place.height for place in map(chain.place_of, ids) if place}:
                        self._read_block(chain, height)
            return self._parts(ids)

    def data_sets(
        self,
        snapshot: HasChain,
        words: str,
        names: Mapping[bytes, str],
        *,
        before: int | None,
        limit: int,
        text: ShownText,
    ) -> FoundDataSets:
        """Return the newest data sets with a number below `before` that match `words`.

        Each word must be in the title, the model's name or the author's name from `names`, or be the start of
        the id or of the author's key. Texts are compared in their `search_form`. Nothing that `text` hides is
        returned, matched or counted.

        Raises:
            IndexIncomplete: `before` was given while the index is being built, when data sets have no numbers yet.
        """
        wanted = set(search_form(words).split())
        names = {key: search_form(name) for key, name in names.items()} if wanted else {}
        hidden = list(text.hidden_ids()) if wanted else []
        with self._partly(snapshot.chain) as gap:
            if gap and before is not None:
                raise IndexIncomplete
            left_out = self._hidden_by_operator(text)
            conditions = [self._condition(word, names, hidden) for word in wanted]
            left_out |= self._matching_only_hidden_title(wanted, names, hidden, text)
            conditions.append((_NOT_AMONG, [json.dumps(list(left_out))]))
            where = " AND ".join(sql for sql, _ in conditions)
            values = [value for _, given in conditions for value in given]
            if wanted or gap:
                total = self._value(f"SELECT count(*) FROM data_sets WHERE {where}", *values)  # noqa: S608
            else:
                total = (self._value("SELECT max(number) FROM data_sets") or 0) - len(left_out)
            end = self._value(
                "SELECT position FROM data_sets WHERE number >= ? ORDER BY number LIMIT 1", before
            )
            query = f"{_DATA_SETS} WHERE {where} AND position < ? ORDER BY position DESC LIMIT ?"
            rows = self._rows(query, *values, end or _NUMBER_MAX, limit) if total else []
            page = [self._resolved(self._entry(row)) for row in rows]
        return FoundDataSets(entries=list(map(text.data_set, page)), total=total, is_partial=bool(gap))

    def withheld_titled(
        self, snapshot: HasChain, words: str, *, limit: int, text: ShownText
    ) -> list[tuple[PublishedPart, str]]:
        """Return the newest private and unpublished batches whose shown title has all the `words`, with that title."""
        wanted = [_utf8(word) for word in set(search_form(words).split())]
        where = " AND ".join(["instr(title_text, ?)"] * len(wanted)) or "0"
        query = f"SELECT position, id, header, title FROM withheld WHERE {where} ORDER BY 1 DESC LIMIT ?"  # noqa: S608
        most = limit + len(list(text.hidden_ids()))
        with self._partly(snapshot.chain):
            rows = self._rows(query, *wanted, most)
        found = ((_part(position, batch, header, b""), title) for position, batch, header, title in rows)
        return [(part, title) for part, title in found if text.title(title, part.header, (part.id,))][:limit]

    def may_have_private(self, snapshot: HasChain) -> bool:
        """Return whether the chain has a private batch, or has blocks that are still to be indexed."""
        with self._partly(snapshot.chain) as gap:
            return bool(gap or self._rows("SELECT 1 FROM withheld WHERE is_private LIMIT 1"))

    def _hidden_by_operator(self, text: ShownText) -> set[int]:
        """Return the positions of the data sets whose parts the operator has all hidden."""
        query, hidden = "SELECT position, parts FROM data_sets WHERE first = ?", text.by_operator
        rows = (row for part in hidden for row in self._rows(query, part))
        return {position for position, parts in rows if hidden.issuperset(_split(parts))}

    def _condition(self, word: str, names: Mapping[bytes, str], hidden: Iterable[bytes]) -> _Condition:
        by_id, bounds = "0", list[object]()
        if DIGITS_MIN <= len(word) <= 2 * HASH_BYTES and not word.strip("0123456789abcdef"):
            by_id = "(id BETWEEN ? AND ? OR first BETWEEN ? AND ? OR author BETWEEN ? AND ?)"
            bounds += id_range(word) * 3
            # A title that quotes an id must not turn up beside the data set that has this id.
            query = f"SELECT 1 FROM data_sets WHERE {by_id} LIMIT 1"  # noqa: S608
            if len(word) >= PREFIX_DIGITS_MIN and self._rows(query, *bounds):
                return by_id, bounds
        authors = [key for key, name in names.items() if word in name]
        in_model = "instr(model_text, ?) AND hex(model) NOT IN (SELECT value FROM json_each(?))"
        sql = (
            f"(instr(title_text, ?) OR {in_model} OR author IN ({', '.join('?' * len(authors))}) OR {by_id})"
        )
        hidden_json = json.dumps([item.hex().upper() for item in hidden])
        return sql, [_utf8(word), _utf8(word), hidden_json, *authors, *bounds]

    def _matching_only_hidden_title(
        self, words: Iterable[str], names: Mapping[bytes, str], hidden: Iterable[bytes], text: ShownText
    ) -> set[int]:
        """Return the positions of the data sets with hidden text whose visible text does not match `words`."""
        query = f"{_DATA_SETS} WHERE first = ?1 OR clustering = ?1"
        found = set()
        for position, row in {row[-1]: row for item in hidden for row in self._rows(query, item)}.items():
            shown = text.data_set(self._entry(row))
            if not all(_matches(shown, word, names) for word in words):
                found.add(position)
        return found

    def _entry(self, row: Any) -> DataSetEntry:
        number, batch, parts, title, model = row[:5]
        entry = DataSetEntry(number=number or 0, id=batch, parts=self._parts(_split(parts)))
        return entry.with_text(title, model)

    def _resolved(self, entry: DataSetEntry) -> DataSetEntry:
        """Return the entry with the id and the parts under which its data set can be fetched now.

        A large data set is registered in several parts, and is normally identified by their common group id.
        Any key may register parts with that group id, so looking it up may now find a different batch. In that
        case, and for a data set that is listed in the table `versions`, the id of the first part is used.
        """
        first = entry.parts[0]
        if len(entry.parts) == 1:
            return entry
        if self._rows("SELECT 1 FROM versions WHERE stage = ?", first.header.clustering):
            return replace(entry, id=first.id)
        parts = self._parts(choose_parts(entry.id, self._members(entry.id)))
        if parts and parts[0].id == first.id:
            return replace(entry, parts=parts)
        return replace(entry, id=first.id)

    def _parts(self, ids: Sequence[bytes]) -> tuple[PublishedPart, ...]:
        query = "SELECT position, id, header, sample FROM published WHERE id = ?"
        parts = tuple(_part(*row) for part in ids for row in self._rows(query, part))
        return parts if len(parts) == len(ids) else ()

    def _add(self, chain: ChainReader, item: IndexedStatement, /) -> None:
        super()._add(chain, item)
        batch = item.header.batch
        if batch is None:
            return
        if batch.model not in self._models:
            put_bounded(self._models, batch.model, _stage(chain, batch.model), MODELS_KEPT)
        model = self._models[batch.model]
        if not batch.public or (model is not None and is_unpublished(model.details)):
            if not batch.part_index:
                title = _title(chain, batch)
                facts = (item.header.encode(), not batch.public, title, _searched(title))
                self._insert("withheld", item.position, item.id, *facts)
            return
        shown = (_title(chain, batch), None if model is None else label_of(model))
        sampled = (item.header.encode(), _sample(item.records))
        self._insert("published", item.position, item.id, *sampled, *shown, batch.part_count > 1)
        if batch.part_count == 1:
            self._list(item.position, item.id, (item.id,), item.header, shown)

    def _upgrade(self, found: int, /) -> None:
        super()._upgrade(found)
        self._rows(_WITHHELD_SCHEMA)
        unread = "type = 0 AND position NOT IN (SELECT position FROM published)"
        if found < _FORMAT_WITH_VERSIONS:
            unread += f" OR type = {StageType.CLUSTERING:d}"
            for position, *shown in self._rows("SELECT position, title, model_label FROM data_sets"):
                query = "UPDATE data_sets SET title_text = ?, model_text = ? WHERE position = ?"
                self._rows(query, *map(_searched, shown), position)
        ((first, last),) = self._rows(f"SELECT min(position), max(position) FROM entries WHERE {unread}")  # noqa: S608
        if first is not None:
            self._read_again(place_at(first).height, place_at(last).height)

    def _on_complete(self) -> None:
        """List the split batches that are complete now, and number the new data sets."""
        super()._on_complete()
        for position, part in self._rows("SELECT position, id FROM published WHERE is_new ORDER BY 1"):
            self._list_if_complete(position, *self._parts((part,)))
        self._rows("UPDATE published SET is_new = 0 WHERE is_new")
        known = self._value("SELECT max(number) FROM data_sets") or 0
        new = self._rows("SELECT position FROM data_sets WHERE number IS NULL ORDER BY 1")
        for number, (position,) in enumerate(new, known + 1):
            self._rows("UPDATE data_sets SET number = ? WHERE position = ?", number, position)

    def _list_if_complete(self, position: int, part: PublishedPart) -> None:
        """List a split batch if the part at `position` completes it."""
        group = part.header.group
        listed = self._rows("SELECT parts FROM data_sets WHERE id = ?", group)
        used = {item for (parts,) in listed for item in _split(parts)}
        query = (
            "SELECT id FROM members JOIN published USING (position, id) WHERE group_id = ? AND position <= ?"
        )
        unused = {item for (item,) in self._rows(query, group, position)} - used
        if len(unused) < part.header.part_count:
            return
        free = [member for member in self._members(group) if member.id in unused]
        if ids := choose_parts(group, free, part.id):
            query = "SELECT header, title, model_label FROM published WHERE id = ?"
            ((header, title, model),) = self._rows(query, ids[0])
            self._list(position, group, ids, StatementHeader.decode(header), (title, model))

    def _list(
        self,
        position: int,
        batch: bytes,
        parts: Sequence[bytes],
        first: StatementHeader,
        shown: tuple[str | None, str | None],
    ) -> None:
        if (header := first.batch) is not None:
            searched = (parts[0], first.author, header.clustering, header.model, *map(_searched, shown))
            self._insert("data_sets", position, None, batch, *searched, b"".join(parts), *shown)


def _stage(chain: ChainReader, statement: bytes) -> Stage | None:
    stored = chain.statement(statement)
    return Stage.decode(stored[1].payload) if stored is not None and stored[1].kind is Kind.STAGE else None


def _title(chain: ChainReader, header: BatchHeader) -> str | None:
    stage = _stage(chain, header.clustering)
    return None if stage is None else title_in(stage.details) or None


def _sample(records: Records | None) -> bytes:
    if records is None:
        return b""
    count = min(len(records), FILES_SAMPLED)
    return b"".join(records[at * len(records) // count].file_hash for at in range(count))


def _split(hashes: bytes) -> tuple[bytes, ...]:
    return tuple(hashes[at : at + HASH_BYTES] for at in range(0, len(hashes), HASH_BYTES))


def _searched(text: str | None) -> bytes:
    return _utf8(search_form(text or ""))


def _utf8(text: str) -> bytes:
    """Encode a text for searching. A query may contain lone surrogates, which SQLite's strings cannot store."""
    return text.encode(errors="surrogatepass")


def _part(position: int, statement: bytes, encoded: bytes, sample: bytes) -> PublishedPart:
    header = StatementHeader.decode(encoded)
    return PublishedPart(
        id=statement,
        author=header.author,
        height=place_at(position).height,
        header=cast("BatchHeader", header.batch),
        sample=_split(sample),
    )


def _matches(entry: DataSetEntry, word: str, names: Mapping[bytes, str]) -> bool:
    first = entry.parts[0]
    if len(word) >= DIGITS_MIN and any(
        key.hex().startswith(word) for key in (entry.id, first.id, first.author)
    ):
        return True
    return word in entry.searched_text or word in names.get(first.author, "")
