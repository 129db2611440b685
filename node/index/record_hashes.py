"""Reads the pixel hash or the file hash that is registered at a position of the chain, and finds repeated ones.

Pruning deletes a batch's records, but not its rows in the index of image hashes. A pruned node reads the hashes from
those, and so withholds the same files as any other node.
"""

from collections.abc import Iterable
from itertools import islice
from typing import TYPE_CHECKING, Final

from facechain.consensus.image_records import Records
from facechain.consensus.payloads import ImageBatch
from facechain.node.store.record_runs.row_layout import HASH_BYTES, ROW_BYTES
from facechain.node.store.record_runs.update_and_lookup import checked_live_runs, chunk_rows
from facechain.node.store.schema import Table

from .chain_index import ChainReader, Place, RecordPlace
from .errors import RowDamaged

if TYPE_CHECKING:
    import numpy as np
    from numpy.typing import NDArray

PRUNED_BLOCKS_AT_ONCE: Final = 256
"""How many blocks' hashes one pass over the index recovers, so that many small batches do not each cost a pass."""
ROWS_PER_LOOK_UP: Final = 500
"""A pass over this many rows of the index takes about as long as looking up one hash."""
PASS_HASHES_MIN: Final = 32
"""Fewer hashes are looked up one by one, which is faster than setting up a pass."""
CHUNKS_AT_ONCE: Final = 32


def pixel_hash_at(chain: ChainReader, at: RecordPlace) -> bytes:
    """Return the pixel hash that a registration claims."""
    return _hash_at(chain, Table.PIXEL_RUNS, at)


def file_hash_at(chain: ChainReader, at: RecordPlace) -> bytes:
    """Return the file hash that a registration claims."""
    return _hash_at(chain, Table.FILE_RUNS, at)


def certainly_oldest(chain: ChainReader, place: Place) -> bytes | None:
    """Return a byte for each image of a batch, which is 1 if nothing else up to its block has its pixel hash.

    This takes one pass over the index. Return None if looking up each image would be faster.
    """
    counts = _count_rows(chain, Table.PIXEL_RUNS, _column(chain, Table.PIXEL_RUNS, place), place.height)
    return None if counts is None else bytes((counts == 1).tobytes())


def maybe_shared(chain: ChainReader, records: Records) -> Iterable[int]:
    """Return the positions in a mined batch whose pixel or file hash may also be registered elsewhere, in order."""
    pixels = _count_rows(chain, Table.PIXEL_RUNS, b"".join(records.pixel_hashes()))
    files = None if pixels is None else _count_rows(chain, Table.FILE_RUNS, b"".join(records.file_hashes()))
    if pixels is None or files is None:
        return range(len(records))
    return list(map(int, ((pixels > 1) | (files > 1)).nonzero()[0]))


def maybe_registered(chain: ChainReader, records: Records) -> Iterable[int]:
    """Return the positions in a batch that is not mined yet whose pixel hash may be on the chain, in order."""
    counts = _count_rows(chain, Table.PIXEL_RUNS, b"".join(records.pixel_hashes()))
    return range(len(records)) if counts is None else list(map(int, counts.nonzero()[0]))


def _count_rows(
    chain: ChainReader, table: Table, hashes: bytes, last_height: int = 2**63
) -> NDArray[np.intp] | None:
    """Count the rows of the index, up to a height, that begin like each of the concatenated `hashes`.

    Only the first 8 bytes are compared, so a count can be too high, but never too low. Return None if looking up
    each hash would be faster, or if the index is damaged, which those look-ups report.
    """
    if len(hashes) < PASS_HASHES_MIN * HASH_BYTES:
        return None
    runs = [run for run in checked_live_runs(chain.reader, table) if run.first <= last_height]
    unread = sum(run.rows for run in runs)
    if unread > ROWS_PER_LOOK_UP * (len(hashes) // HASH_BYTES):
        return None
    import numpy as np  # noqa: PLC0415 - a node starts without NumPy

    prefixes = np.frombuffer(hashes, ">u8")[:: HASH_BYTES // 8].astype(np.uint64)
    wanted, positions = np.unique(prefixes, return_inverse=True)
    counts = np.zeros(len(wanted), np.intp)
    for run in runs:
        chunks = (
            value
            for key, value in chunk_rows(chain.reader, table, run)
            if not len(value) % ROW_BYTES and key[8:] == value[-ROW_BYTES:]
        )
        while data := b"".join(islice(chunks, CHUNKS_AT_ONCE)):
            rows = np.frombuffer(data, ">u8").reshape(-1, ROW_BYTES // 8)
            unread -= len(rows)
            found = rows[:, 0][rows[:, HASH_BYTES // 8] <= np.uint64(last_height)].astype(np.uint64)
            if len(found):
                some = slice(wanted.searchsorted(found[0]), wanted.searchsorted(found[-1], "right"))
                counts[some] += found.searchsorted(wanted[some], "right") - found.searchsorted(wanted[some])
    return None if unread else counts[positions]


def _column(chain: ChainReader, table: Table, place: Place) -> bytes:
    key = table, chain.block_hash(place.height), place.index
    return chain.cached(key, lambda: _hashes_of_batch(chain, table, place), len)


def _hash_at(chain: ChainReader, table: Table, at: RecordPlace) -> bytes:
    hashes = _column(chain, table, at.place)
    if not (found := hashes[at.record * HASH_BYTES : (at.record + 1) * HASH_BYTES]):
        raise RowDamaged(f"hash of record {at.record} of statement {at.statement} of block {at.height}")
    return found


def _hashes_of_batch(chain: ChainReader, table: Table, place: Place) -> bytes:
    if (statement := chain.statement_at(place)) is not None:
        records = ImageBatch.decode(statement.payload).records
        return b"".join(records.pixel_hashes() if table is Table.PIXEL_RUNS else records.file_hashes())
    found = _hashes_in_index(chain, table, place.height)
    for other, hashes in found.items():
        chain.remember((table, chain.block_hash(other.height), other.index), hashes, len(hashes))
    return found.get(place, b"")


def _hashes_in_index(chain: ChainReader, table: Table, height: int) -> dict[Place, bytes]:
    """Return the concatenated hashes of each batch in the blocks around `height`."""
    import numpy as np  # noqa: PLC0415 - a node starts without NumPy

    layout = np.dtype([("hash", f"V{HASH_BYTES}"), ("height", ">u8"), ("index", ">u4"), ("record", ">u4")])
    chosen = [np.empty(0, layout)]
    for run in checked_live_runs(chain.reader, table):
        for _, value in chunk_rows(chain.reader, table, run) if run.first <= height <= run.last else ():
            rows = np.frombuffer(value, layout, len(value) // ROW_BYTES)
            chosen.append(rows[rows["height"] // PRUNED_BLOCKS_AT_ONCE == height // PRUNED_BLOCKS_AT_ONCE])
    rows = np.concatenate(chosen)
    rows = rows[np.lexsort((rows["record"], rows["index"], rows["height"]))]
    batches = np.split(rows, np.flatnonzero(rows["record"] == 0))[1:]
    return {Place(int(item["height"][0]), int(item["index"][0])): item["hash"].tobytes() for item in batches}
