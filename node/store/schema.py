"""Defines the store's layout: bucket names, key formats, size limits and the schema version.

Heights, sizes and indexes in keys are big-endian, so that keys sort in numeric order. Hashes and ids are 32
bytes.
"""

from __future__ import annotations

from enum import StrEnum
from typing import Final

from ...consensus.base.kv import Bucket
from .errors import StoreMisuse

SCHEMA_VERSION: Final = 2
"""Version of the store's layout. Increase it whenever the meaning of a bucket, key or value changes.

An older store is migrated when it is opened (see `migrations`), and a newer one is refused.
"""

OLDEST_SCHEMA: Final = 1
"""The oldest schema version that can be migrated."""

SCHEMA_KEY: Final = b"schema"
"""Key in `Table.META` whose value is the schema version as u32."""
PROBE_KEY: Final = b"probe"
"""Key in `Table.META` of the test row that a node writes to check whether a failed store has recovered."""
LEFT_TIP_KEY: Final = b"left-tip"
"""Store key of the hash that was the tip before a deep reorganisation.

It is kept until the mempool has taken back the disconnected blocks' statements, so a crash cannot lose them.
"""

KEY_BYTES_MAX: Final = 511
"""Longest key: LMDB's compiled-in limit."""

VALUE_BYTES_MAX: Final = 1 << 30
"""Maximum size of a stored value. It is far above any block body's size, and far below LMDB's 4 GiB limit."""


class Table(StrEnum):
    """The store's key-value tables, which are also called buckets.

    The ledger state's tables (`consensus.base.kv.Bucket`) come first, then the node's own. Each member's
    docstring gives its layout as `key -> value`, where `‖` means concatenation.
    """

    ROLES = Bucket.ROLES.value
    """Roles in the ledger state: entry key (docs/protocol.md, "State") -> encoded entry."""
    ROLES_TREE = Bucket.ROLES_TREE.value
    """Sparse Merkle tree over `ROLES`: depth u16 ‖ path bits -> tree node."""
    SEQUENCES = Bucket.SEQUENCES.value
    """The ledger state's sequence number for each author, which orders that author's statements.

    The keys and values are defined in docs/protocol.md, section "State".
    """
    SEQUENCES_TREE = Bucket.SEQUENCES_TREE.value
    """The nodes of the sparse Merkle tree over the authors' sequence numbers: depth u16 ‖ path bits -> node."""
    STAGES = Bucket.STAGES.value
    """The ledger state's entries for batches and for stages (steps in making images): key -> encoded entry."""
    STAGES_TREE = Bucket.STAGES_TREE.value
    """The sparse Merkle tree over the table `STAGES`: depth u16 ‖ path bits -> tree node."""
    PARAMETERS = Bucket.PARAMETERS.value
    """Network-wide values in the ledger state, such as checkpoints: entry key -> encoded entry."""
    PARAMETERS_TREE = Bucket.PARAMETERS_TREE.value
    """The nodes of the sparse Merkle tree over the network-wide values: depth u16 ‖ path bits -> node."""
    HISTORY = Bucket.HISTORY.value
    """Merkle mountain range over the header hashes: level u8 ‖ index u64 -> tree node."""
    META_STATE = Bucket.META_STATE.value
    """Has one key, `size`: the number of block hashes in the Merkle mountain range over past headers."""
    RECORD_INDEX = Bucket.RECORD_INDEX.value
    """The Merkle roots with which the ledger state commits to all registered pixel hashes.

    The hashes are divided into runs, each a sorted list of the hashes in a range of blocks. A run's key is
    its position u32. Its value is the run's description and Merkle root ‖ the root over all runs up to this
    one. The key `size` gives the number of runs.
    """
    META = "meta"
    """Single values by name: schema version, network id, genesis, tip and the others in `meta_keys`."""
    HEADERS = "headers"
    """Block hash -> signed header ‖ flags u8 (1: block invalid, 2: body stored or pruned)."""
    BODIES = "bodies"
    """Block hash -> encoded body. Pruning deletes these rows."""
    PRUNED = "pruned"
    """Block hash -> the statements of a pruned body, without the payloads of batches."""
    UNDO = "undo"
    """Block hash -> the block's encoded state changes, used to disconnect it."""
    ACTIVE = "active"
    """height u64 -> block hash of the active chain"""
    STATEMENTS = "statements"
    """statement id -> height u64 ‖ statement index u32 on the active chain"""
    BATCHES = "batches"
    """Finds a batch by its contents: author ‖ records root ‖ height u64 ‖ statement index u32 -> statement id."""
    PIXELS = "pixels"
    """Unused since schema 2. Its keys were pixel hash ‖ height u64 ‖ statement index u32 ‖ record index u32."""
    FILES = "files"
    """Unused since schema 2. Its keys were file hash ‖ height u64 ‖ statement index u32 ‖ record index u32."""
    RUNS = "runs"
    """Lists the block ranges ("runs") into which the indexes of pixel hashes and file hashes are divided.

    The layout is in `node/store/record_runs/run_list.py`.
    """
    PIXEL_RUNS = "pixel-runs"
    """Finds the registrations of a pixel hash. Each value is a chunk of sorted rows from one range of blocks.

    The key is the range's first height u64 ‖ the chunk's last row. Each row has 48 bytes: pixel hash ‖ height
    u64 ‖ statement index u32 ‖ record index u32.
    """
    FILE_RUNS = "file-runs"
    """Finds the registrations of a file hash. The layout is that of `PIXEL_RUNS`, with file hashes for pixel hashes."""
    LOOKS = "looks"
    """Height u64 ‖ statement index u32 of a batch -> the concatenated perceptual hashes of its images."""
    REFERENCES = "references"
    """Finds the statements that refer to a given one.

    The key is the given statement's id ‖ the referring statement's height u64 ‖ its index u32. The value is
    the referring statement's kind u8.
    """
    MEMPOOL = "mempool"
    """The mempool's disk copies: leaf hash -> a statement that is unconfirmed or was confirmed only recently."""
    PEERS = "peers"
    """Peer address -> its entry in the address book."""
    BANS = "bans"
    """Banned address or node key -> reason and expiry."""
    TESTS = "tests"
    """Scratch bucket for checks and tests. The node never reads it."""


RETIRED: Final = (Table.PIXELS, Table.FILES)
"""Buckets that only older schemas used. Rows left by a migration are deleted when the store is opened."""

BUCKETS: Final[tuple[str, ...]] = tuple(sorted({*map(str, Bucket), *map(str, Table)}))
"""The names of all the store's tables: the members of `Table`, and any that only the ledger state's `Bucket` lists."""

_NAMES: Final = frozenset(BUCKETS)


def check_bucket(bucket: str) -> None:
    """Raise StoreMisuse unless `bucket` is the name of one of the store's tables."""
    if bucket not in _NAMES:
        raise StoreMisuse(f"the store has no bucket {bucket!r}")


def check_key(key: bytes) -> None:
    """Refuse an empty or over-long key (StoreMisuse)."""
    if not 0 < len(key) <= KEY_BYTES_MAX:
        raise StoreMisuse(f"a key must have 1 to {KEY_BYTES_MAX} bytes, not {len(key)}")


def check_value(value: bytes) -> None:
    """Refuse an over-long value (StoreMisuse)."""
    if len(value) > VALUE_BYTES_MAX:
        raise StoreMisuse(f"a value may have at most {VALUE_BYTES_MAX} bytes, not {len(value)}")


def check_bounds(start: bytes, stop: bytes | None, limit: int | None) -> None:
    """Raise StoreMisuse if a scan bound is longer than a key can be, or if the limit is negative."""
    for name, bound in (("start", start), ("stop", stop)):
        if bound is not None and len(bound) > KEY_BYTES_MAX:
            raise StoreMisuse(f"scan {name} may have at most {KEY_BYTES_MAX} bytes, not {len(bound)}")
    if limit is not None and limit < 0:
        raise StoreMisuse(f"scan limit must be 0 or more, not {limit}")


def height_key(height: int) -> bytes:
    """Return `height` as the 8 bytes that sort like the number."""
    return height.to_bytes(8, "big")


def prefix_stop(prefix: bytes) -> bytes | None:
    """Return the first key after all those that begin with `prefix`; None when nothing comes after them."""
    head = prefix.rstrip(b"\xff")
    return head[:-1] + bytes([head[-1] + 1]) if head else None
