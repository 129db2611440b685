"""Implements `db prune`, which saves disk space by deleting the image records from old blocks.

Headers, signatures and the ledger state are kept. Each transaction prunes a group of blocks, and raises the
height below which the node neither serves bodies nor reorganises. A crash thus leaves a valid store that is
only pruned less far. Side branches that fork below that height are deleted first.
"""

from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import Final

from facechain.consensus.block import Body, SealedHeader
from facechain.node.chain.active_chain import GROUP_BLOCKS_MAX
from facechain.node.index.block_store import delete_blocks
from facechain.node.index.chain_index import BODY_DECODE_BYTES_MAX, ChainReader, payload_rows
from facechain.node.index.errors import StoreDamaged
from facechain.node.index.pruned_body import PRUNED_ROWS_KEY, PrunedBody, RowSum
from facechain.node.settings.config import load_config
from facechain.node.store.interface import Reader, Store, Writer
from facechain.node.store.lmdb_file_check import DATA_NAME
from facechain.node.store.lmdb_store import LmdbStore
from facechain.node.store.meta_keys import PRUNED_KEY, stored_number
from facechain.node.store.schema import Table, height_key
from facechain.system.data_dir import DataDir

from .errors import MaintenanceRefused, damage_at
from .lost_blocks import reading_store
from .open_store import exclusive_access, require_store
from .progress import Progress, silent
from .protocol_versions import check_known_versions
from .replace_data_file import compact
from .verify_index import decode_payloads

KEEP_MIN: Final = 1
"""Minimum number of the newest blocks that pruning leaves complete. The chain's last block is never pruned."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Pruning:
    """The result of deleting old blocks' image records from a node's store: how many blocks and bytes were affected."""

    height: int
    pruned_below: int
    blocks: int
    dropped_bytes: int
    file_bytes: int = 0


def check_not_a_mirror(data_dir: DataDir) -> None:
    """Refuse to prune a mirror, because readers could then no longer fetch or prove its old sets."""
    # A start after the last edit counts too, because `--mirror` overrides a `mirror = false` that was already there.
    files = [path for path in (data_dir.config_file, data_dir.mirror_file) if path.exists()]
    newest = max(files, key=lambda path: path.stat().st_mtime_ns, default=None)
    deciding = (path for path in files if path in {newest, data_dir.config_file})
    if any(load_config(overrides={"data_dir": data_dir.root}, config_file=path).mirror for path in deciding):
        raise MaintenanceRefused(
            "this node is a mirror, so it needs the records of old batches to serve their files",
            advice=f"to prune it anyway, set `mirror = false` in {data_dir.config_file}",
        )


def describe_pruning(folder: Path, keep: int) -> str | None:
    """Return what a node loses once only `keep` blocks are complete, or None if no data set would lose records."""
    with exclusive_access(folder), reading_store(folder) as reader:
        heights = range(
            max(stored_number(reader, PRUNED_KEY), 1), reader.count(Table.ACTIVE) - max(keep, KEEP_MIN)
        )
        if not heights:
            return None
        check_known_versions(reader, "the store", below=heights.stop)
        if not any(place.height in heights for place in ChainReader(reader).batch_places()):
            return None
        count = max(
            len(sets_in(reader, heights)), 1
        )  # a set may have begun in blocks that were pruned before
    return (
        f"after pruning, this node will no longer be able to serve or prove {count:,} "
        f"{'data set' if count == 1 else 'data sets'}, or send the blocks below {heights.stop} to a new "
        "node; links to pruned data sets will stop working unless another node has the full chain"
    )


def sets_in(reader: Reader, heights: range) -> list[bytes]:
    """Return the ids of the batches that begin in the blocks at `heights`, pruned or not."""
    chain = ChainReader(reader)
    headers = (chain.header_at(place) for place in chain.batch_places() if place.height in heights)
    return [first for first, header in headers if header.batch is not None and not header.batch.part_index]


def prune(folder: Path, keep: int, *, shrink: bool = False, progress: Progress = silent) -> Pruning:
    """Delete the image records from old blocks in the store in `folder`, and return how much was deleted.

    Block 0 and the last `keep` blocks stay complete. With `shrink`, the database file is then rewritten to
    release the freed space. Raises MaintenanceRefused or StoreError.
    """
    require_store(folder)
    with LmdbStore.open(folder) as store:
        done = prune_store(store, keep, progress=progress)
    if shrink:
        with exclusive_access(folder):
            compact(folder)
    return replace(done, file_bytes=(folder / DATA_NAME).stat().st_size)


def prune_store(store: Store, keep: int, *, progress: Progress = silent) -> Pruning:
    """Delete the image records from old blocks in an open store. Block 0 and the last `keep` blocks stay complete."""
    with store.read() as reader:
        top = reader.count(Table.ACTIVE) - 1
        before = stored_number(reader, PRUNED_KEY)
        below = max(before, top - max(keep, KEEP_MIN) + 1, 0)
        check_known_versions(reader, "the store", below=below)
        dead = _dead_branches(reader, below)
    if below > before:
        store.transact(lambda writer: delete_blocks(writer, dead))
    start = current = max(before, 1)
    dropped = 0
    while current < below:
        group = min(current + GROUP_BLOCKS_MAX, below)
        dropped += store.transact(partial(_drop, start=current, stop=group))
        current = group
        progress("bodies", current - start, below - start)
    return Pruning(
        height=top,
        pruned_below=below if below > 1 else before,
        blocks=max(below - start, 0),
        dropped_bytes=dropped,
    )


def _drop(writer: Writer, *, start: int, stop: int) -> int:
    dropped = 0
    kept_sum = RowSum.decode(writer.get(Table.META, PRUNED_ROWS_KEY))
    for height in range(start, stop):
        block_hash = writer.get(Table.ACTIVE, height_key(height)) or b""
        data = writer.get(Table.BODIES, block_hash)
        if data is None:
            raise StoreDamaged(block_hash, "body")
        with damage_at(f"body of block {block_hash.hex()}"):
            body = Body.decode(data, max_bytes=BODY_DECODE_BYTES_MAX)
            kept_sum = kept_sum.add(payload_rows(height, block_hash, decode_payloads(body)))
        stubs = PrunedBody.of(body).encode()
        writer.put(Table.PRUNED, block_hash, stubs)
        writer.delete(Table.BODIES, block_hash)
        dropped += len(data) - len(stubs)
    writer.put(Table.META, PRUNED_ROWS_KEY, kept_sum.encode())
    writer.put(Table.META, PRUNED_KEY, stop.to_bytes(8, "big"))
    return dropped


def _dead_branches(reader: Reader, below: int) -> list[bytes]:
    """Return the hashes of the blocks on side branches that pruning up to the height `below` makes useless.

    Switching to such a branch would mean disconnecting a pruned block, which is impossible.
    """
    headers = sorted(
        (SealedHeader.decode(row[:-1]) for _, row in reader.scan(Table.HEADERS)), key=lambda item: item.height
    )
    fork_of: dict[bytes, int] = {}
    dead = []
    for sealed in headers:
        if reader.get(Table.ACTIVE, height_key(sealed.height)) == sealed.hash:
            fork_of[sealed.hash] = sealed.height
            continue
        fork = fork_of.get(sealed.header.previous, -1)
        fork_of[sealed.hash] = fork
        if fork < below - 1:
            dead.append(sealed.hash)
    return dead
