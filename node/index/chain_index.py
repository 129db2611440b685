"""Writes and reads the indexes of the active chain. `ChainReader` is the entry point for queries.

The indexes find blocks by height, statements by id, batches by content and images by hash. They also find the
statements that refer to a given one.

A block's index rows depend only on the block, so disconnecting it derives the same rows again and deletes
them. Pixel and file hashes are kept separately, in sorted lists (see `store.record_runs`).
"""

import struct
from collections.abc import Callable, Hashable, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from typing import Protocol, cast

from facechain.consensus.base.errors import DecodeError
from facechain.consensus.block import Body, SealedHeader
from facechain.consensus.enums_and_permissions import Kind
from facechain.consensus.image_records import Records
from facechain.consensus.payloads import Attestation, ImageBatch, Retract, RoleApproval, Stage, ViewGrant
from facechain.consensus.state_transition import CheckedStatement
from facechain.consensus.statement import ABSENT, BatchHeader, Statement, StatementHeader
from facechain.node.base.sized_cache import SizedCache
from facechain.node.store.interface import Reader, Writer
from facechain.node.store.record_runs.bloom_filters import RunFilters
from facechain.node.store.record_runs.row_layout import PlacedRecords, plain_rows
from facechain.node.store.record_runs.update_and_lookup import (
    LOGICAL_NAMES,
    RUN_TABLES,
    add_block,
    find,
    remove_block,
)
from facechain.node.store.schema import Table, height_key, prefix_stop

from .erasure_requests import ErasureIndex, SignedErasure
from .errors import RowDamaged, StoreDamaged
from .pruned_body import IndexRow, PrunedBody

HEADER_FLAG_INVALID = 1
HEADER_FLAG_BODY = 2
"""The bit, in the last byte of a stored header, which says that the block's body is stored."""

TIP_KEY = b"tip"
BODY_DECODE_BYTES_MAX = 1 << 27
"""Size limit for decoding a block body from the store. It is above what any network's rules allow."""
BODIES_KEPT = 4
"""Number of decoded bodies that a `ChainReader` caches, since one request often reads a block repeatedly."""
DERIVED_BYTES = 48 * 2**20
"""Memory limit for the values of `ChainReader.cached`."""
MANY_STATEMENTS = 32
"""A body with this many small statements is slow to decode, so snapshots share the decoded one."""
LARGE_BODY_BYTES = 2**17
"""A body of this size is slow to copy, so snapshots share its headers and the statements that are no batches."""
DECODED_BYTES = 1_024
"""Estimated memory that one small decoded statement, or the bookkeeping of one cached value, takes."""

DerivedCache = SizedCache[Hashable, object]

_PLACE = struct.Struct(">QI")
_RECORD_PLACE = struct.Struct(">QII")
_HASH_BYTES = 32


@dataclass(frozen=True, slots=True, order=True)
class Place:
    """The position of a statement on the active chain: block height and index in the block."""

    height: int
    index: int

    def encode(self) -> bytes:
        """Encode the position as 12 bytes: the block's height (u64), then the statement's index in it (u32)."""
        return _PLACE.pack(self.height, self.index)

    @classmethod
    def decode(cls, data: bytes) -> Place:
        """Decode a statement's position from the 12 bytes that `encode` returns. Raises DecodeError."""
        return cls(*_unpack(_PLACE, data))


@dataclass(frozen=True, slots=True, order=True)
class RecordPlace:
    """Where one image is registered on the active chain.

    The fields are the block's height, the batch statement's index in the block, and the image's index in the
    batch.
    """

    height: int
    statement: int
    record: int

    @classmethod
    def decode(cls, data: bytes) -> RecordPlace:
        """Decode an image's position from 16 bytes: height u64, statement u32, record u32. Raises DecodeError."""
        return cls(*_unpack(_RECORD_PLACE, data))

    @property
    def place(self) -> Place:
        """The position on the chain of the statement that registers this image's batch."""
        return Place(self.height, self.statement)


@dataclass(frozen=True, slots=True, kw_only=True)
class MeasurementSeries:
    """One author's evaluations of a model, or that author's privacy reports on it."""

    author: bytes
    count: int
    oldest: tuple[Place, ...]
    newest: Place


class MeasurementIndex(Protocol):
    """The part of `stage_index.StageIndex` that proofs need."""

    def measurements(self, chain: ChainReader, model: bytes, *, each: int) -> list[MeasurementSeries]:
        """Return a model's evaluations and privacy reports, with the places of the oldest `each` of each series."""


def _unpack(layout: struct.Struct, data: bytes) -> tuple[int, ...]:
    if len(data) != layout.size:
        raise DecodeError("place", expected=f"{layout.size} bytes", got=f"{len(data)} bytes")
    return layout.unpack(data)


def block_rows(height: int, block_hash: bytes, checked: Sequence[CheckedStatement]) -> Iterator[IndexRow]:
    """Yield the (table, key, value) rows that make a block and its statements findable in the store.

    The rows that find an image by its pixel hash or file hash are not included (see `store.record_runs`).
    """
    yield Table.ACTIVE, height_key(height), block_hash
    for index, item in enumerate(checked):
        place = Place(height, index).encode()
        yield Table.STATEMENTS, item.statement.id, place
        for named in references(item):
            yield Table.REFERENCES, named + place, bytes([item.statement.kind])
        if isinstance(item.payload, ImageBatch):
            yield from _batch_rows(item.statement, item.payload, place)


def _batch_rows(statement: Statement, payload: ImageBatch, place: bytes) -> Iterator[IndexRow]:
    batch = statement.header.batch
    root = ABSENT if batch is None else batch.records_root
    yield Table.BATCHES, statement.author + root + place, statement.id
    if payload.perceptual is not None:
        yield Table.LOOKS, place, payload.perceptual


def placed_records(checked: Sequence[CheckedStatement]) -> tuple[PlacedRecords, ...]:
    """Return the image records of each batch in a block, together with the batch's index in the block."""
    return tuple(
        PlacedRecords(index, item.payload.records.packed)
        for index, item in enumerate(checked)
        if isinstance(item.payload, ImageBatch)
    )


def payload_rows(height: int, block_hash: bytes, checked: Sequence[CheckedStatement]) -> Iterator[IndexRow]:
    """Yield a block's index rows that contain image hashes: perceptual, pixel and file hashes.

    Pruning deletes these hashes from the block, so the rows cannot be rebuilt afterwards.
    """
    yield from (row for row in block_rows(height, block_hash, checked) if row[0] == Table.LOOKS)
    batches = placed_records(checked)
    for table, column in RUN_TABLES:
        yield from ((LOGICAL_NAMES[table], row, b"") for row in plain_rows(height, batches, column))


def references(item: CheckedStatement) -> tuple[bytes, ...]:
    """Return the distinct ids of the statements that this statement references."""
    payload, batch = item.payload, item.statement.header.batch
    named: tuple[bytes, ...] = ()
    if isinstance(payload, Stage):
        named = payload.inputs
    elif isinstance(payload, Retract):
        named = (payload.target,)
    elif isinstance(payload, (Attestation, ViewGrant)):
        named = (payload.batch,)
    elif isinstance(payload, RoleApproval):
        named = (payload.proposal,)
    elif batch is not None:
        named = batch_references(batch)
    return tuple(dict.fromkeys(named))


def batch_references(batch: BatchHeader) -> tuple[bytes, ...]:
    """Return the ids of the statements that say how a batch was made.

    They describe the model that generated the images, and how the images were clustered and filtered.
    """
    named = (item for item in (batch.model, batch.clustering, batch.filter) if item != ABSENT)
    return tuple(dict.fromkeys(named))


def write_index(writer: Writer, height: int, block_hash: bytes, checked: Sequence[CheckedStatement]) -> None:
    """Add a newly connected block to the indexes."""
    write_rows(writer, block_rows(height, block_hash, checked))
    add_block(writer, height, placed_records(checked))


def write_rows(writer: Writer, rows: Iterable[IndexRow]) -> None:
    """Write (table, key, value) rows, grouped by table and sorted for speed."""
    by_table: dict[str, list[tuple[bytes, bytes]]] = {}
    for table, key, value in rows:
        by_table.setdefault(table, []).append((key, value))
    for table, items in by_table.items():
        writer.put_many(table, sorted(items))


def delete_index(writer: Writer, height: int, block_hash: bytes, checked: Sequence[CheckedStatement]) -> None:
    """Remove the tip block from the indexes. Raises StoreError if its images are missing from them."""
    for table, key, _ in block_rows(height, block_hash, checked):
        writer.delete(table, key)
    if placed_records(checked):
        remove_block(writer, height)


def pick_statement(statements: Sequence[Statement | None], place: Place) -> Statement | None:
    """Return the statement at `place` from its block's `statements`, or None if it was pruned.

    Raises RowDamaged if the block has no statement at that position.
    """
    if place.index >= len(statements):
        raise RowDamaged(
            f"index entry of statement {place.index} of block {place.height}",
            f"that block has only {len(statements)} statements",
        )
    return statements[place.index]


class ChainReader:
    """Answers queries about the active chain from one snapshot of the store."""

    def __init__(
        self,
        reader: Reader,
        filters: RunFilters | None = None,
        erasures: ErasureIndex | None = None,
        stages: MeasurementIndex | None = None,
        derived: DerivedCache | None = None,
    ) -> None:
        """`reader` is a snapshot of the store, and must stay open while this object is used.

        `filters` (Bloom filters over image hashes), `erasures` (known requests to erase files) and `stages` (the
        measurements of models) are optional caches, shared between snapshots, that speed up queries. So is `derived`,
        which holds the values of `cached`.
        """
        self.reader = reader
        self.stages = stages
        self._derived = derived or DerivedCache(DERIVED_BYTES)
        self._filters = filters or RunFilters(bytes_max=0)
        self._erasures = erasures
        self._tip_hash: bytes | None = None
        self._kept: dict[bytes, Body | tuple[Statement | None, ...]] = {}
        """A cache of recently read blocks, by block hash.

        A value is the block's decoded body or, if the block was pruned, the statements that remain of it.
        """

    def cached[T](self, key: Hashable, compute: Callable[[], T], size_bytes: Callable[[T], int]) -> T:
        """Return a value that is derived from the chain, computing it only if no snapshot has done so lately.

        `key` must determine the value on every branch, for example by a block's hash. Do not change the value.
        """
        if (kept := self._derived.get(key)) is not None:
            return cast("T", kept)
        value = compute()
        self.remember(key, value, size_bytes(value))
        return value

    def remember(self, key: Hashable, value: object, size_bytes: int) -> None:
        """Store a value for `cached`."""
        self._derived.put(key, value, DECODED_BYTES + size_bytes)

    def tip_hash(self) -> bytes:
        """Return the hash of the chain's tip, as of the store snapshot that this object reads."""
        if self._tip_hash is None:
            self._tip_hash = self.reader.get(Table.META, TIP_KEY) or b""
        return self._tip_hash

    def block_hash(self, height: int) -> bytes | None:
        """Return the hash of the active chain's block at `height`, or None if there is no such block."""
        return self.reader.get(Table.ACTIVE, height_key(height))

    def sealed_header(self, block_hash: bytes) -> SealedHeader | None:
        """Return a stored header with its producer's signature, or None."""
        row = self.reader.get(Table.HEADERS, block_hash)
        return None if row is None else SealedHeader.decode(row[:-1])

    def sealed_rows(self, hashes: Iterable[bytes]) -> Iterator[bytes]:
        """Yield the encoded, signed headers of these blocks, stopping at the first that is not stored."""
        for block_hash in hashes:
            row = self.reader.get(Table.HEADERS, block_hash)
            if row is None:
                return
            yield row[:-1]

    def body(self, block_hash: bytes) -> Body | None:
        """Return a block's body, or None if it is not stored or was pruned."""
        kept = self._kept.pop(block_hash, None)
        if kept is not None:
            self._kept[block_hash] = kept
            return kept if isinstance(kept, Body) else None
        if isinstance(shared := self._derived.get(block_hash), Body):
            return shared
        data = self.reader.get(Table.BODIES, block_hash)
        if data is None:
            return None
        body = Body.decode(data, max_bytes=BODY_DECODE_BYTES_MAX)
        self._keep(block_hash, body)
        if len(body.statements) >= max(MANY_STATEMENTS, len(data) // DECODED_BYTES):
            self.remember(block_hash, body, len(data) + DECODED_BYTES * len(body.statements))
        elif len(data) >= LARGE_BODY_BYTES and len(body.statements) < MANY_STATEMENTS:
            for index, item in enumerate(body.statements):
                short = item if item.header.batch is None else replace(item, payload=b"")
                self.remember(("without records", block_hash, index), short, len(short.payload))
        return body

    def share_body(self, height: int) -> None:
        """Keep a block's decoded body for later snapshots, because many requests are about to read it."""
        block_hash = self.block_hash(height)
        if block_hash is not None and (body := self.body(block_hash)) is not None:
            self.remember(block_hash, body, body.byte_count() + DECODED_BYTES * len(body.statements))

    def _keep(self, block_hash: bytes, held: Body | tuple[Statement | None, ...]) -> None:
        if len(self._kept) == BODIES_KEPT:
            del self._kept[next(iter(self._kept))]
        self._kept[block_hash] = held

    def place_of(self, statement: bytes) -> Place | None:
        """Return the block height and index of the statement with this id, or None if it is not on the active chain."""
        data = self.reader.get(Table.STATEMENTS, statement)
        return None if data is None else Place.decode(data)

    def statements_at(self, height: int) -> tuple[Statement | None, ...]:
        """Return the statements of the active block at `height`.

        If the block was pruned to save disk space, each image batch in it is returned as None.

        Raises:
            StoreDamaged, RowDamaged: the block is missing or damaged.
        """
        block_hash = self.block_hash(height)
        if block_hash is None:
            raise RowDamaged(f"hash of the block at height {height}")
        body = self.body(block_hash)
        if body is not None:
            return body.statements
        kept = self._kept.get(block_hash)
        if not isinstance(kept, tuple):
            kept = tuple(stub.statement() for stub in self._pruned(block_hash).stubs)
            self._keep(block_hash, kept)
        return kept

    def _pruned(self, block_hash: bytes) -> PrunedBody:
        row = self.reader.get(Table.PRUNED, block_hash)
        if row is None:
            raise StoreDamaged(block_hash, "body")
        return PrunedBody.decode(row)

    def batches_at(self, height: int) -> Iterator[tuple[Place, BatchHeader, Records | None]]:
        """Yield the position, header and image records of each batch in the active block at `height`.

        The records are None if they were pruned. Raises StoreDamaged or RowDamaged if the block is damaged.
        """
        for index, statement in enumerate(self.statements_at(height)):
            if statement is not None and statement.header.batch is not None:
                records = ImageBatch.decode(statement.payload).records
                yield Place(height, index), statement.header.batch, records
            elif statement is None:
                batch = self._pruned(self.block_hash(height) or b"").stubs[index].header.batch
                if batch is not None:
                    yield Place(height, index), batch, None

    def statement_at(self, place: Place) -> Statement | None:
        """Return the statement at a position in the chain, or None if it is an image batch in a pruned block."""
        if (short := self._without_records(place)) is not None and short.header.batch is None:
            return short
        return pick_statement(self.statements_at(place.height), place)

    def is_pruned(self, height: int) -> bool:
        """Return whether the active block at `height` was pruned, without reading its body."""
        return self.reader.get(Table.PRUNED, self.block_hash(height) or b"") is not None

    def brief_statement_at(self, place: Place) -> Statement | None:
        """Like `statement_at`, but a batch may lack its payload, which saves reading a large block."""
        short = None if self.is_pruned(place.height) else self._without_records(place)
        return short or self.statement_at(place)

    def _without_records(self, place: Place) -> Statement | None:
        """Return the statement at a position in a large block that was read lately. A batch lacks its payload."""
        key = "without records", self.block_hash(place.height), place.index
        return cast("Statement | None", self._derived.get(key))

    def header_at(self, place: Place) -> tuple[bytes, StatementHeader]:
        """Return the id and header of the statement at a position in the chain, even if its block was pruned."""
        found = (
            self._without_records(place)
            or self.statement_at(place)
            or self._pruned(self.block_hash(place.height) or b"").stubs[place.index]
        )
        return found.id, found.header

    def erasures_of(self, batch: bytes) -> dict[int | None, SignedErasure]:
        """Return the requests to erase image files of the batch with this id.

        Each is keyed by the image's index in the batch. The key None means all images of the batch.
        """
        self._erasures = self._erasures or ErasureIndex()
        return self._erasures.of_batch(self, batch)

    def erasures_since(self, known: int) -> list[SignedErasure]:
        """Return all requests to erase image files in order of discovery, skipping the first `known` of them."""
        self._erasures = self._erasures or ErasureIndex()
        return self._erasures.since(self, known)

    def statement(self, statement: bytes) -> tuple[Place, Statement] | None:
        """Return the position and contents of the statement with this id, or None if it is unconfirmed or pruned."""
        place = self.place_of(statement)
        found = None if place is None else self.statement_at(place)
        return None if place is None or found is None else (place, found)

    def batches_of(self, author: bytes, records_root: bytes) -> tuple[bytes, ...]:
        """Return the ids of an author's batches whose image records have this Merkle root, oldest first."""
        prefix = author + records_root
        rows = self.reader.scan(Table.BATCHES, start=prefix, stop=prefix_stop(prefix))
        return tuple(value for _, value in rows)

    def batch_places(self) -> Iterator[Place]:
        """Yield the positions of all batches, in no particular order."""
        return (Place.decode(key[2 * _HASH_BYTES :]) for key, _ in self.reader.scan(Table.BATCHES))

    def claims_of_pixels(self, pixel_hash: bytes, *, limit: int) -> tuple[RecordPlace, ...]:
        """Return where images with this pixel hash are registered: up to `limit` positions, oldest first."""
        return self._record_places(Table.PIXEL_RUNS, pixel_hash, limit)

    def claims_of_file(self, file_hash: bytes, *, limit: int) -> tuple[RecordPlace, ...]:
        """Return where images with this file hash are registered: up to `limit` positions, oldest first."""
        return self._record_places(Table.FILE_RUNS, file_hash, limit)

    def _record_places(self, table: Table, digest: bytes, limit: int) -> tuple[RecordPlace, ...]:
        runs = self._filters.runs_with(self.reader, table, digest, tip_hash=self.tip_hash())
        found = find(self.reader, table, digest, limit=limit, runs=runs)
        return tuple(RecordPlace.decode(place) for place in found)

    def phashes(self, first_height: int = 0) -> Iterator[tuple[Place, bytes]]:
        """Yield each batch's position and its images' concatenated perceptual hashes, from `first_height` up.

        Batches without perceptual hashes are skipped.
        """
        rows = self.reader.scan(Table.LOOKS, start=height_key(first_height))
        return ((Place.decode(key), column) for key, column in rows)

    def naming(self, statement: bytes, kind: Kind, since: int = 0) -> Iterator[Place]:
        """Yield the positions of the statements of `kind` that reference the given statement id, oldest first.

        Those below the height `since` are skipped.
        """
        start = statement + height_key(since)
        rows = self.reader.scan(Table.REFERENCES, start=start, stop=prefix_stop(statement))
        return (Place.decode(key[_HASH_BYTES:]) for key, value in rows if value[0] == kind)
