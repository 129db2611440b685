"""Exports and imports the part of a snapshot that covers pruned blocks, whose image records were deleted.

On import, what remains of each block is checked against its header. The hashes of the deleted images survive
only in the store's indexes, so the snapshot includes the rows of those indexes. From protocol version 2 on,
the chain commits to the pixel hashes, so they can be checked. The file hashes cannot be checked, and are
taken on trust from the snapshot's author.
"""

from collections.abc import Iterator, Sequence
from functools import partial
from itertools import chain
from typing import Final

from facechain.consensus.base.encoding import as_array, as_bytes, pack, unpack
from facechain.consensus.base.errors import DecodeError
from facechain.consensus.block import SealedHeader
from facechain.node.index.chain_index import HEADER_FLAG_BODY, write_rows
from facechain.node.index.pruned_body import PRUNED_ROWS_KEY, IndexRow, PrunedBody
from facechain.node.store.interface import Reader, Store
from facechain.node.store.meta_keys import PRUNED_KEY, stored_number
from facechain.node.store.schema import Table, height_key

from .errors import check_same
from .progress import STEP_ROWS, silent
from .snapshot_file import SnapshotFrame, SnapshotWriter
from .verify import verify_reader
from .verify_index import pruned_rows
from .verify_report import Level, VerifyReport

RUNS: Final = (Table.RUNS, Table.PIXEL_RUNS, Table.FILE_RUNS)
"""The tables that index images by hash.

A snapshot of a pruned chain copies them whole, because each stored value mixes images from many blocks.
"""

Frames = Iterator[tuple[SnapshotFrame, bytes]]


def export_pruned_blocks(reader: Reader, writer: SnapshotWriter, hashes: Sequence[bytes]) -> int:
    """Write a chain's pruned blocks to a snapshot, together with the indexes that find their images by hash.

    Pruning deleted the image records, so the importer could not rebuild those indexes. Returns the height
    from which the snapshot must continue with complete block bodies, which is 1 if nothing was pruned.
    """
    below = stored_number(reader, PRUNED_KEY)
    if not below:
        return 1
    for table, key, value in _rows(reader, below):
        writer.put(SnapshotFrame.ROW, pack([table, key, value]))
    for block_hash in hashes[1:below]:
        writer.put(SnapshotFrame.DROPPED, reader.get(Table.PRUNED, block_hash) or b"")
    return below


def _rows(reader: Reader, below: int) -> Iterator[IndexRow]:
    yield Table.META, PRUNED_ROWS_KEY, reader.get(Table.META, PRUNED_ROWS_KEY) or b""
    for table in RUNS:
        yield from ((table, key, value) for key, value in reader.scan(table))
    yield from ((Table.LOOKS, key, value) for key, value in reader.scan(Table.LOOKS, stop=height_key(below)))


def import_pruned_blocks(store: Store, headers: Sequence[SealedHeader], frames: Frames) -> tuple[int, Frames]:
    """Import a snapshot's pruned blocks, which lack their image records, and the indexes of those images.

    `frames` yields the entries of the snapshot file. Returns the height of the first block that was not
    pruned, and the frames that have not been imported yet.

    Raises:
        DecodeError: a frame is malformed.
        StoreDamage: a pruned body does not match its header.
    """
    rows: list[IndexRow] = []
    height = 1
    for kind, content in frames:
        if kind is SnapshotFrame.ROW and height == 1:
            rows.append(_row(content))
        elif kind is SnapshotFrame.DROPPED and height < len(headers):
            rows += _block_rows(headers[height], content)
            height += 1
        else:
            frames = chain([(kind, content)], frames)
            break
        if len(rows) >= STEP_ROWS:
            store.transact(partial(write_rows, rows=rows))
            rows = []
    if height > 1:
        rows.append((Table.META, PRUNED_KEY, height_key(height)))
    store.transact(partial(write_rows, rows=rows))
    return height, frames


def _row(content: bytes) -> IndexRow:
    table, key, value = as_array(unpack(content, max_bytes=len(content)), "row", 3)
    if table not in {*RUNS, Table.LOOKS} and (table, key) != (Table.META, PRUNED_ROWS_KEY):
        raise DecodeError("row", expected="a row of the record index", got=repr(table)[:40])
    return str(table), as_bytes(key, "key"), as_bytes(value, "value")


def _block_rows(sealed: SealedHeader, content: bytes) -> Iterator[IndexRow]:
    kept = PrunedBody.decode(content)
    check_same(f"body root of block {sealed.height}", sealed.header.body_root, kept.root())
    yield Table.HEADERS, sealed.hash, sealed.encode() + bytes([HEADER_FLAG_BODY])
    yield Table.PRUNED, sealed.hash, content
    yield from pruned_rows(sealed.height, sealed.hash, kept)


def verify_pruned_import(store: Store) -> None:
    """Verify all indexes of a store imported from a pruned snapshot. Raises StoreDamage."""
    with store.read() as reader:
        verify_reader(reader, VerifyReport(level=Level.INDEXES), silent, name="the snapshot")
