"""Implements `db snapshot`: exports the chain to a file, and creates a store from it without replaying blocks.

Import checks that the headers form a chain with valid work and authorised producers, that each body matches
its header, that the state matches the last header's state root, and that this header is the one that the
operator named. The operator must get that hash from a trusted source. `db verify --level 4` can replay the
blocks later.

An imported store has no undo data at or below the snapshot, so it cannot reorganise below that height, nor
prove the checkpoints there. `db reindex` creates that data.
"""

import struct
from collections import deque
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from functools import partial
from itertools import chain, islice
from pathlib import Path
from typing import Final

from facechain.consensus.base.encoding import as_array, as_bytes, pack, unpack
from facechain.consensus.base.errors import DecodeError
from facechain.consensus.base.kv import Bucket
from facechain.consensus.base.steps import Step, StepKind
from facechain.consensus.block import Block, Body, SealedHeader
from facechain.consensus.chain import BlockTree
from facechain.consensus.enums_and_permissions import SEALING_ROLE
from facechain.consensus.params import DRAFTS, Genesis
from facechain.consensus.state import TREES, StateView, state_root, sub_roots
from facechain.consensus.state_transition import genesis_block
from facechain.consensus.upgrade import SUPPORTED_VERSIONS
from facechain.consensus.validation import check_body, check_header, check_seal
from facechain.node.index.block_store import write_header_and_body
from facechain.node.index.chain_index import (
    BODY_DECODE_BYTES_MAX,
    TIP_KEY,
    block_rows,
    write_index,
    write_rows,
)
from facechain.node.settings.genesis_file import GenesisDocument, read_genesis, write_document
from facechain.node.settings.quorum_advice import Concern
from facechain.node.settings.run_as_data_dir_owner import access_to
from facechain.node.settings.snapshot_advice import has_other_administrators, old_checkpoints_advice
from facechain.node.store.catch_up_marker import mark_behind
from facechain.node.store.errors import NOTHING
from facechain.node.store.instance_lock import InstanceLock
from facechain.node.store.interface import Writer
from facechain.node.store.lmdb_file_check import DATA_NAME
from facechain.node.store.lmdb_store import LmdbStore
from facechain.node.store.meta_keys import (
    BASE_KEY,
    CHECKPOINT_KEY,
    GENESIS_KEY,
    NETWORK_KEY,
    PRUNED_KEY,
    stored_number,
)
from facechain.node.store.schema import Table, height_key
from facechain.system.data_dir import DataDir
from facechain.system.files.atomic_write import staged
from facechain.system.files.synced import make_folders

from .errors import MaintenanceRefused, SnapshotDamage, StoreDamage, check_same, damage_at
from .open_store import ReadOnlyStore
from .progress import STEP_ROWS, Progress, silent
from .protocol_versions import NewerReleaseNeeded
from .replace_data_file import new_file, sync_file
from .snapshot_file import SnapshotFrame, SnapshotWriter, read_frames
from .snapshot_pruned import export_pruned_blocks, import_pruned_blocks, verify_pruned_import
from .verify_index import decode_payloads
from .verify_record_index import check_committed
from .verify_state import rebuild_trees

_TARGET: Final = struct.Struct(">Q32s32s")
_HISTORY_SIZE: Final = b"size"

ENTRIES: Final = (*TREES, Bucket.RECORD_INDEX)
"""The tables of the ledger state that a snapshot file contains. An import rebuilds the others."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SnapshotSummary:
    """A summary of a snapshot file: its network, last block, state root and size."""

    network: bytes
    height: int
    block_hash: bytes
    state_root: bytes
    size_bytes: int
    chainwork: int = 0


def export_snapshot(folder: Path, out: Path, progress: Progress = silent) -> SnapshotSummary:
    """Export the current chain of the store in `folder` to the new file `out`.

    A node may be running. Raises MaintenanceRefused (no store, `out` exists) or StoreError.
    """
    with ReadOnlyStore.open(folder) as store, access_to(out)():
        return _export(store, out, progress)


def _export(store: ReadOnlyStore, out: Path, progress: Progress) -> SnapshotSummary:
    if out.exists():
        raise MaintenanceRefused(f"{out} already exists", advice="choose another name")
    with staged(out) as partial:
        with store.read() as reader, partial.open("wb") as file:
            height = reader.count(Table.ACTIVE) - 1
            hashes = [value for _, value in reader.scan(Table.ACTIVE)]
            rows = [reader.get(Table.HEADERS, block_hash) or b"" for block_hash in hashes]
            target = SealedHeader.decode(rows[-1][:-1]).header
            genesis = reader.get(Table.META, GENESIS_KEY) or b""
            writer = SnapshotWriter(file)
            writer.put(SnapshotFrame.GENESIS, genesis)
            writer.put(SnapshotFrame.TARGET, _TARGET.pack(height, target.hash, target.state_root))
            for row in rows[1:]:
                writer.put(SnapshotFrame.HEADER, row[:-1])
            for bucket in ENTRIES:
                for key, value in reader.scan(bucket):
                    writer.put(SnapshotFrame.ENTRY, pack([bucket.value, key, value]))
            first = export_pruned_blocks(reader, writer, hashes)
            for number, block_hash in enumerate(hashes[first:], start=first):
                body = reader.get(Table.BODIES, block_hash)
                if body is None:
                    raise StoreDamage(f"the body of block {block_hash.hex()}", expected="a body", got=NOTHING)
                writer.put(SnapshotFrame.BODY, body)
                if number % STEP_ROWS == 0:
                    progress("bodies", number, height)
            writer.end()
        progress("bodies", height, height)
        sync_file(partial)
    return SnapshotSummary(
        network=Genesis.decode(genesis).network_id,
        height=height,
        block_hash=target.hash,
        state_root=target.state_root,
        size_bytes=out.stat().st_size,
    )


@dataclass(slots=True)
class _Import:
    """The genesis, headers and state entries read so far from a snapshot that is being imported."""

    genesis: Genesis
    tree: BlockTree
    height: int
    target: bytes
    root: bytes
    headers: list[SealedHeader]
    entries: dict[Bucket, dict[bytes, bytes]] = field(
        default_factory=lambda: {bucket: {} for bucket in ENTRIES}
    )


def import_into_node(
    layout: DataDir, file: Path, *, expected: bytes, progress: Progress = silent
) -> tuple[SnapshotSummary, Concern | None]:
    """Create a node's store from a snapshot, and its genesis file if it has none.

    Return the summary, and a warning if the node cannot yet prove checkpoints to auditors. The errors are those of
    `import_snapshot`.
    """
    has_genesis = layout.genesis_file.exists()
    network = read_genesis(layout.genesis_file).network_id if has_genesis else None
    summary = import_snapshot(layout.store, file, expected=expected, network=network, progress=progress)
    with ReadOnlyStore.open(layout.store) as store, store.read() as reader:
        genesis, state = Genesis.decode(reader.get(Table.META, GENESIS_KEY) or b""), StateView(reader)
        administrators, quorum = state.administrators(), state.quorum() or genesis.params.quorum
        is_pruned = bool(stored_number(reader, PRUNED_KEY))
    if not has_genesis:
        write_document(layout.genesis_file, GenesisDocument.of(genesis))
    if not summary.height:
        return summary, None
    if not has_other_administrators(genesis, administrators, quorum):
        reindex = old_checkpoints_advice(layout.root, is_pruned=False, is_running=False)
        return summary, Concern(
            "a snapshot does not include the data that proves its checkpoints, so audits on this node may "
            "report UNVOUCHED until the next checkpoint",
            "wait for that checkpoint"
            if is_pruned
            else Step("wait for that checkpoint; alternatively, ", reindex),
        )
    return summary, Concern(
        "the administrators have changed, and a snapshot does not include the data that proves this, so "
        "audits on this node may report UNVOUCHED",
        old_checkpoints_advice(layout.root, is_pruned=is_pruned, is_running=False),
    )


def import_snapshot(
    folder: Path, file: Path, *, expected: bytes, network: bytes | None = None, progress: Progress = silent
) -> SnapshotSummary:
    """Create a store in `folder` from a snapshot whose last block has the hash `expected`.

    `network` is the id of the network that the snapshot must belong to; None accepts any. Raises
    MaintenanceRefused if a store exists, or if the snapshot's last block or network is not the required one.
    Also raises StoreLocked, NewerReleaseNeeded, SnapshotDamage or StoreError.
    """
    make_folders(folder, mode=0o700)
    with InstanceLock.acquire(folder):
        if (folder / DATA_NAME).exists() and (folder / DATA_NAME).stat().st_size:
            raise MaintenanceRefused(
                f"{folder} already contains a store",
                advice=Step("choose another --data-dir", kind=StepKind.CHANGES_NODE),
            )
        with access_to(file)():
            size_bytes, source = file.stat().st_size, file.open("rb")
        with source, new_file(folder) as work:
            frames = read_frames(source)
            with _as_snapshot_damage(file):
                imported = _begin(frames, expected, network)
                with LmdbStore.open(work) as store:
                    _fill(store, imported, frames, progress)
            mark_behind(folder)
    return SnapshotSummary(
        network=imported.genesis.network_id,
        height=imported.height,
        block_hash=imported.target,
        state_root=imported.root,
        size_bytes=size_bytes,
        chainwork=imported.tree.nodes[imported.target].chainwork,
    )


@contextmanager
def _as_snapshot_damage(file: Path) -> Iterator[None]:
    """Convert validation and decoding errors in the `with` block into `SnapshotDamage` that names `file`."""
    try:
        with damage_at(str(file)):
            try:
                yield
            except DecodeError as error:
                raise SnapshotDamage(
                    f"{file}: {error.what}", expected=str(error.expected), got=str(error.got)
                ) from error
    except SnapshotDamage:
        raise
    except StoreDamage as damage:
        place = damage.place if damage.place == str(file) else f"{file}: {damage.place}"
        raise SnapshotDamage(place, expected=damage.expected, got=damage.got) from damage


def _begin(frames: Iterator[tuple[SnapshotFrame, bytes]], expected: bytes, network: bytes | None) -> _Import:
    genesis = _read_genesis(frames)
    GenesisDocument.of(genesis).complete()  # the network's id does not cover the signatures
    if network is not None and genesis.network_id != network:
        raise MaintenanceRefused(
            f"the snapshot comes from network {genesis.network_id.hex()}, but this data directory belongs to "
            f"{network.hex()}",
            advice="check --data-dir",
        )
    bound = _take(frames, SnapshotFrame.TARGET)
    if len(bound) != _TARGET.size:
        raise DecodeError("snapshot", expected=f"{_TARGET.size} bytes of a target", got=f"{len(bound)} bytes")
    height, target, root = _TARGET.unpack(bound)
    if target != expected:
        raise MaintenanceRefused(
            f"the snapshot ends at block {target.hex()}, not {expected.hex()}",
            advice="check that you have the right snapshot file and block hash",
        )
    sealed = genesis_block(genesis)[0].sealed
    return _Import(genesis, BlockTree(sealed, genesis.params), height, target, root, [sealed])


def _read_genesis(frames: Iterator[tuple[SnapshotFrame, bytes]]) -> Genesis:
    try:
        return Genesis.decode(_take(frames, SnapshotFrame.GENESIS))
    except DecodeError as error:
        if error.what != "protocol draft" or int(str(error.got)) <= max(DRAFTS.values()):
            raise
        deque(frames, maxlen=0)  # the checksum at the end shows whether the number is merely damaged
        raise NewerReleaseNeeded("the snapshot", version=int(str(error.got)) - 1, height=0) from error


def _take(frames: Iterator[tuple[SnapshotFrame, bytes]], kind: SnapshotFrame) -> bytes:
    found, content = next(frames, (None, b""))
    if found is not kind:
        raise DecodeError("snapshot", expected=f"a frame of kind {kind.name.lower()}", got=str(found))
    return content


def _fill(
    store: LmdbStore, imported: _Import, frames: Iterator[tuple[SnapshotFrame, bytes]], progress: Progress
) -> None:
    for _ in range(imported.height):
        _add_header(imported, SealedHeader.decode(_take(frames, SnapshotFrame.HEADER)))
    check_same("hash of the last header", imported.target, imported.headers[-1].hash)
    check_same("state root of the last header", imported.root, imported.headers[-1].header.state_root)
    for kind, content in frames:
        if kind is not SnapshotFrame.ENTRY:
            frames = chain([(kind, content)], frames)
            break
        _add_entry(imported, content)
    store.transact(lambda writer: _write_state(writer, imported))
    _check_producers(store, imported)
    first, frames = import_pruned_blocks(store, imported.headers, frames)
    bodies = _bodies(frames)
    for start in range(first, imported.height + 1, STEP_ROWS):
        wanted = min(STEP_ROWS, imported.height + 1 - start)
        group = list(islice(bodies, wanted))
        if len(group) != wanted:
            raise DecodeError(
                "snapshot", expected=f"{imported.height} bodies", got=f"{start + len(group) - 1}"
            )
        blocks = [_checked_block(imported, start + number, data) for number, data in enumerate(group)]
        store.transact(partial(_write_blocks, blocks=blocks, with_runs=first == 1))
        progress("bodies", start + len(group) - 1, imported.height)
    with store.read() as reader:
        check_committed(reader)
    if next(bodies, None) is not None:
        raise DecodeError("snapshot", expected=f"{imported.height} bodies", got="more")
    if first > 1:
        verify_pruned_import(store)


def _bodies(frames: Iterator[tuple[SnapshotFrame, bytes]]) -> Iterator[bytes]:
    for kind, content in frames:
        if kind is not SnapshotFrame.BODY:
            raise DecodeError("snapshot", expected="bodies up to the end", got=kind.name.lower())
        yield content


def _add_header(imported: _Import, sealed: SealedHeader) -> None:
    parent = imported.tree.get(sealed.header.previous)
    if parent is None or parent.hash != imported.headers[-1].hash:
        raise DecodeError("header", expected="a child of the previous header", got=sealed.hash.hex())
    check_seal(sealed, imported.genesis.network_id)
    if sealed.header.version > max(SUPPORTED_VERSIONS):
        raise NewerReleaseNeeded("the snapshot", version=sealed.header.version, height=sealed.height)
    check_header(sealed.header, imported.tree.context(parent), imported.genesis.params)
    imported.tree.restore(sealed)
    imported.headers.append(sealed)


def _add_entry(imported: _Import, content: bytes) -> None:
    name, key, value = as_array(unpack(content, max_bytes=len(content)), "state entry", 3)
    buckets = {bucket.value: bucket for bucket in ENTRIES}
    if not isinstance(name, str) or name not in buckets:
        raise DecodeError("state entry", expected="the name of a state bucket", got=repr(name)[:40])
    imported.entries[buckets[name]][as_bytes(key, "key")] = as_bytes(value, "value")


def _write_state(writer: Writer, imported: _Import) -> None:
    """Write a snapshot's ledger state to the new store, and check it against the last header's state root.

    This also rebuilds the state's Merkle trees, and writes block 0 and the store's metadata.
    """
    for bucket, entries in imported.entries.items():
        writer.put_many(bucket, sorted(entries.items()))
    ancestors = [sealed.hash for sealed in imported.headers[:-1]]
    for tree, nodes in rebuild_trees(imported.entries, ancestors).items():
        writer.put_many(tree, sorted(nodes.rows.items()))
    size = len(ancestors).to_bytes(8, "big")
    if ancestors:
        writer.put(Bucket.META_STATE, _HISTORY_SIZE, size)
    check_same("state root of the entries", imported.root, state_root(sub_roots(writer)))
    genesis, delta = genesis_block(imported.genesis)
    write_header_and_body(writer, genesis)
    if not ancestors:
        writer.put(Table.UNDO, genesis.hash, delta.encode())
    else:
        writer.put(Table.META, BASE_KEY, size)
    writer.put(Table.ACTIVE, height_key(0), genesis.hash)
    writer.put(Table.META, NETWORK_KEY, imported.genesis.network_id)
    writer.put(Table.META, GENESIS_KEY, imported.genesis.encode())
    writer.put(Table.META, TIP_KEY, imported.target)
    accepted = StateView(writer).checkpoint()
    if accepted is not None:
        writer.put(Table.META, CHECKPOINT_KEY, accepted[0].to_bytes(8, "big"))


def _check_producers(store: LmdbStore, imported: _Import) -> None:
    """Check that every header in a snapshot was signed by a key that was allowed to mine at that height.

    The snapshot's final state is enough for this, because it records when each key had each role.
    """
    with store.read() as reader:
        state = StateView(reader)
        for sealed in imported.headers[1:]:
            producer = sealed.header.producer
            if not state.role(SEALING_ROLE, producer).holds_at(sealed.height):
                raise DecodeError(
                    f"header at height {sealed.height}",
                    expected=f"a signature by a {SEALING_ROLE.label}",
                    got=producer.hex(),
                )


def _checked_block(imported: _Import, height: int, data: bytes) -> Block:
    sealed = imported.headers[height]
    body = Body.decode(data, max_bytes=BODY_DECODE_BYTES_MAX)
    parent = imported.headers[height - 1].header
    check_body(sealed.header, body, imported.genesis.params, parent_time_ms=parent.time_ms)
    return Block(sealed, body)


def _write_blocks(writer: Writer, *, blocks: list[Block], with_runs: bool) -> None:
    """Write imported blocks and their index rows to the store.

    With `with_runs`, the blocks' images are also indexed by hash. It is False for a snapshot of a pruned
    store, because such a snapshot already contains that index.
    """
    for block in blocks:
        write_header_and_body(writer, block)
        if with_runs:
            write_index(writer, block.header.height, block.hash, decode_payloads(block.body))
        else:
            write_rows(writer, block_rows(block.header.height, block.hash, decode_payloads(block.body)))
