"""Finds missing, wrong and extra rows in the store's lookup tables (indexes), for `db verify` at level 3."""

from collections import Counter
from collections.abc import Iterable, Iterator

from facechain.consensus.block import Body
from facechain.consensus.state_transition import CheckedStatement
from facechain.node.index.chain_index import (
    BODY_DECODE_BYTES_MAX,
    Place,
    batch_references,
    block_rows,
    placed_records,
    references,
)
from facechain.node.index.pruned_body import PRUNED_ROWS_KEY, IndexRow, PrunedBody, RowSum
from facechain.node.store.interface import Reader
from facechain.node.store.schema import Table, height_key

from .errors import StoreDamage, check_same, damage_at
from .progress import with_progress
from .verify_record_index import RunsCheck, note_runs
from .verify_report import Level, VerifyContext

INDEX_TABLES = (
    Table.ACTIVE,
    Table.STATEMENTS,
    Table.BATCHES,
    Table.LOOKS,
    Table.REFERENCES,
)


def decode_payloads(body: Body) -> list[CheckedStatement]:
    """Return the statements of a stored body with their payloads; raises DecodeError."""
    return [CheckedStatement(statement, statement.decode_payload()) for statement in body.statements]


def pruned_rows(height: int, block_hash: bytes, body: PrunedBody) -> Iterator[IndexRow]:
    """Yield the rows that the store's lookup tables should have for a pruned block.

    Rows with image hashes are left out, because pruning deleted the image records that they came from.
    """
    yield Table.ACTIVE, height_key(height), block_hash
    for index, stub in enumerate(body.stubs):
        place = Place(height, index).encode()
        yield Table.STATEMENTS, stub.id, place
        batch, statement = stub.header.batch, stub.statement()
        if batch is not None:
            yield Table.BATCHES, stub.header.author + batch.records_root + place, stub.id
            named = batch_references(batch)
        elif statement is not None:
            named = references(CheckedStatement(statement, statement.decode_payload()))
        else:
            continue
        for item in named:
            yield Table.REFERENCES, item + place, bytes([stub.header.kind])


def read_body(reader: Reader, block_hash: bytes) -> Body:
    """Return a stored block body. Raises StoreDamage if it is missing or cannot be decoded."""
    with damage_at(f"body of block {block_hash.hex()}"):
        return Body.decode(reader.get(Table.BODIES, block_hash) or b"", max_bytes=BODY_DECODE_BYTES_MAX)


def check_indexes(job: VerifyContext) -> None:
    """Check that the store's lookup tables have exactly the rows that can be recomputed from the block bodies."""
    counted: Counter[str] = Counter()
    runs = RunsCheck(job)
    for height, block_hash in enumerate(
        with_progress(job.active, job.progress, "indexes", len(job.active), 0)
    ):
        counted.update(_check_rows(job.reader, height, _block_rows(job, height, block_hash, runs)))
    counted.update(_check_dropped(job, runs.dropped))
    for table in INDEX_TABLES:
        expected, got = counted[table], job.reader.count(table)
        if expected != got:
            raise StoreDamage(f"table '{table}'", expected=f"{expected} rows", got=f"{got} rows")
    job.report.note(
        Level.INDEXES,
        "index rows: recomputed from the bodies and compared, no extra rows",
        sum(counted.values()),
    )
    note_runs(job, runs.finish())


def _block_rows(job: VerifyContext, height: int, block_hash: bytes, runs: RunsCheck) -> Iterable[IndexRow]:
    """Return the rows that the store's lookup tables should have for a block.

    The tables that find images by pixel or file hash are left out. A separate checker, `runs`, covers those,
    and this function passes the block's images to it.
    """
    with damage_at(f"index rows of block {block_hash.hex()}"):
        if 0 < height < job.report.pruned_below:
            kept = PrunedBody.decode(job.reader.get(Table.PRUNED, block_hash) or b"")
            batches = (stub.header.batch for stub in kept.stubs)
            runs.add_dropped(height, sum(batch.record_count for batch in batches if batch is not None))
            return list(pruned_rows(height, block_hash, kept))
        checked = decode_payloads(read_body(job.reader, block_hash))
        runs.add(height, placed_records(checked))
        return list(block_rows(height, block_hash, checked))


def _check_rows(reader: Reader, height: int, rows: Iterable[IndexRow]) -> Counter[str]:
    counted: Counter[str] = Counter()
    for table, key, value in rows:
        counted[table] += 1
        found = reader.get(table, key)
        if found != value:
            check_same(f"table '{table}', key {key.hex()} (height {height})", value, found)
    return counted


def _check_dropped(job: VerifyContext, found: RowSum) -> Counter[str]:
    """Check the index rows of pruned images, which cannot be rebuilt, against the checksum saved at pruning.

    The saved checksum covers the rows for pixel, file and perceptual hashes. `found` is the recomputed
    checksum of the first two kinds, and this function adds the third. Returns the number of rows that it
    added, by table.
    """
    counted: Counter[str] = Counter()
    if not job.report.pruned_below:
        return counted
    for key, value in job.reader.scan(Table.LOOKS, stop=height_key(job.report.pruned_below)):
        found = found.add([(Table.LOOKS, key, value)])
        counted[Table.LOOKS] += 1
    kept = RowSum.decode(job.reader.get(Table.META, PRUNED_ROWS_KEY))
    check_same("sum over index rows of dropped bodies", kept.encode(), found.encode())
    job.report.note(
        Level.INDEXES, "index rows of dropped payloads: compared with their stored checksum", found.count
    )
    return counted
