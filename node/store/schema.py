"""Defines the store's layout: bucket names, key formats, size limits and the schema version.

Heights, sizes and indexes in keys are big-endian, so that keys sort in numeric order. Hashes and ids are 32
bytes.
"""

from enum import StrEnum
from typing import Final

from facechain.consensus.base.kv import Bucket

from .errors import StoreMisuse

SCHEMA_VERSION: Final = 2
"""Version of the store's layout. Increase it whenever the meaning of a table, key or value changes.

An older store is migrated when it is opened (see `migrations`), and a newer one is refused.
"""

OLDEST_SCHEMA: Final = 1
"""The oldest schema version that can be migrated."""

SCHEMA_KEY: Final = b"schema"
"""Key in `Table.META` whose value is the schema version as u32."""
PROBE_KEY: Final = b"probe"
"""Key in `Table.META` of the test row that a node writes to check whether a failed store has recovered."""
LEFT_TIP_KEY: Final = b"left-tip"
"""The key under which the store remembers the previous tip's hash during a deep reorganisation.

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
    """Which public keys hold which roles, and at which heights. docs/protocol.md, "State", gives the encoding."""
    ROLES_TREE = Bucket.ROLES_TREE.value
    """The nodes of the sparse Merkle tree over `ROLES`. A node's key is its depth u16 ‖ its path from the root."""
    SEQUENCES = Bucket.SEQUENCES.value
    """The ledger state's sequence number for each author, which orders that author's statements.

    The keys and values are defined in docs/protocol.md, section "State".
    """
    SEQUENCES_TREE = Bucket.SEQUENCES_TREE.value
    """The nodes of the sparse Merkle tree over `SEQUENCES`. A node's key is its depth u16 ‖ its path from the root."""
    STAGES = Bucket.STAGES.value
    """The ledger state's entries for batches of images and for stages. A stage is a production step, such as training."""
    STAGES_TREE = Bucket.STAGES_TREE.value
    """The nodes of the sparse Merkle tree over `STAGES`. A node's key is its depth u16 ‖ its path from the root."""
    PARAMETERS = Bucket.PARAMETERS.value
    """The values in the ledger state that apply to the whole network, such as checkpoints."""
    PARAMETERS_TREE = Bucket.PARAMETERS_TREE.value
    """The nodes of the sparse Merkle tree over `PARAMETERS`. A node's key is its depth u16 ‖ its path from the root."""
    HISTORY = Bucket.HISTORY.value
    """The nodes of an append-only Merkle tree (a Merkle mountain range) over the hashes of past block headers.

    A node's key is its level u8 ‖ its index u64.
    """
    META_STATE = Bucket.META_STATE.value
    """A table with one entry, `size`: the number of block hashes in the Merkle tree that the table `HISTORY` stores."""
    RECORD_INDEX = Bucket.RECORD_INDEX.value
    """The Merkle roots with which the ledger state commits to all registered pixel hashes.

    The hashes are divided into "runs". A run is a sorted list of the hashes in one range of blocks, and has
    one row in this table.

    The row's key is the run's number u32. Its value has the run's description, the run's own Merkle root, and
    the root over all runs up to this one. A further key, `size`, gives the number of runs.
    """
    META = "meta"
    """The table of single named values, such as the schema version and the network id. `meta_keys` lists more keys."""
    HEADERS = "headers"
    """The table of block headers. It maps a block's hash to its signed header, followed by one byte of flags.

    The flag 1 means that the block is invalid. The flag 2 means that its body is stored, or was until
    pruning.
    """
    BODIES = "bodies"
    """The table that maps a block's hash to its encoded body. Pruning deletes the rows of old blocks."""
    PRUNED = "pruned"
    """The table that maps a pruned block's hash to what remains of its body: its statements without their images."""
    UNDO = "undo"
    """The table that maps a block's hash to its changes to the ledger state, so that a reorganisation can undo them."""
    ACTIVE = "active"
    """The active chain: height u64 -> hash of the block at that height."""
    STATEMENTS = "statements"
    """Finds a statement on the active chain: statement id -> block height u64 ‖ index in the block u32."""
    BATCHES = "batches"
    """Finds the statement id of an image batch by the batch's author and contents.

    The key is the author ‖ the Merkle root of the batch's image records ‖ height u64 ‖ statement index u32.
    """
    PIXELS = "pixels"
    """The former index of images by pixel hash, which `PIXEL_RUNS` replaced in schema 2.

    Its keys were pixel hash ‖ height u64 ‖ statement index u32 ‖ record index u32.
    """
    FILES = "files"
    """The former index of images by file hash, which `FILE_RUNS` replaced in schema 2.

    Its keys were file hash ‖ height u64 ‖ statement index u32 ‖ record index u32.
    """
    RUNS = "runs"
    """Lists the block ranges ("runs") into which the indexes of pixel hashes and file hashes are divided.

    The layout is in `node/store/record_runs/run_directory_and_merges.py`.
    """
    PIXEL_RUNS = "pixel-runs"
    """Finds the registrations of a pixel hash. Each value is a chunk of sorted rows from one range of blocks.

    The key is the range's first height u64 ‖ the chunk's last row. Each row has 48 bytes: pixel hash ‖ height
    u64 ‖ statement index u32 ‖ record index u32.
    """
    FILE_RUNS = "file-runs"
    """Finds where an image is registered by its file hash. The layout is the same as in the table `PIXEL_RUNS`."""
    LOOKS = "looks"
    """The perceptual hashes of each batch's images, concatenated into one value.

    The key is the batch's position: block height u64 ‖ statement index u32.
    """
    REFERENCES = "references"
    """Finds the statements that refer to a given one.

    The key is the given statement's id ‖ the referring statement's height u64 ‖ its index u32. The value is
    the referring statement's kind u8.
    """
    MEMPOOL = "mempool"
    """The mempool's statements that are saved to survive a restart: Merkle leaf hash -> statement.

    A statement stays here for a short while after it is confirmed.
    """
    PEERS = "peers"
    """The table of known peers. It maps a peer's network address to its connection history."""
    BANS = "bans"
    """The table of banned peers. It maps a network address or a peer's public key to the ban's reason and expiry."""
    TESTS = "tests"
    """A table in which tests and checks can write arbitrary data. The node never reads it."""


RETIRED: Final = (Table.PIXELS, Table.FILES)
"""The tables that only older versions of the database layout used.

Any rows that a migration left in them are deleted when the database is opened.
"""

BUCKETS: Final[tuple[str, ...]] = tuple(sorted({*map(str, Bucket), *map(str, Table)}))
"""The sorted names of all the store's tables, from both the node's `Table` and the ledger state's `Bucket`."""

_NAMES: Final = frozenset(BUCKETS)


def check_bucket(bucket: str) -> None:
    """Raise StoreMisuse unless `bucket` is the name of one of the store's tables."""
    if bucket not in _NAMES:
        raise StoreMisuse(f"the store has no bucket {bucket!r}")


def check_key(key: bytes) -> None:
    """Raise StoreMisuse if a key is empty or longer than `KEY_BYTES_MAX`."""
    if not 0 < len(key) <= KEY_BYTES_MAX:
        raise StoreMisuse(f"a key must have 1 to {KEY_BYTES_MAX} bytes, not {len(key)}")


def check_value(value: bytes) -> None:
    """Raise StoreMisuse if a value is longer than `VALUE_BYTES_MAX`."""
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
    """Encode a height as 8 big-endian bytes, so that keys sort in the order of their heights."""
    return height.to_bytes(8, "big")


def prefix_stop(prefix: bytes) -> bytes | None:
    """Return the first key after all those that begin with `prefix`; None when nothing comes after them."""
    head = prefix.rstrip(b"\xff")
    return head[:-1] + bytes([head[-1] + 1]) if head else None
