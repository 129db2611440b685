"""The key-value interface between the consensus rules and a store.

The chain state is divided into named buckets. A store provides a `StateReader`. The rules write to an
in-memory `Overlay` on top of it, and return a `Delta` that the store applies, or inverts to undo a block. The
meaning of the keys and values is defined in :mod:`facechain.consensus.state`.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from enum import StrEnum
from itertools import pairwise
from typing import Final, NamedTuple, Protocol

from .encoding import as_array, as_bytes, as_list, pack, unpack
from .errors import DecodeError

MAX_KEY_BYTES: Final = 256
"""Maximum length of a key in the chain state. LMDB allows 511 bytes, and a store may need some for a prefix."""

_CHANGE_FIELDS: Final = 4


class Bucket(StrEnum):
    """The names of the key-value tables that make up the chain state.

    A table whose name ends in `-tree` stores the sparse Merkle tree over the table without that suffix.
    """

    ROLES = "roles"
    ROLES_TREE = "roles-tree"
    SEQUENCES = "sequences"
    SEQUENCES_TREE = "sequences-tree"
    STAGES = "stages"
    STAGES_TREE = "stages-tree"
    PARAMETERS = "parameters"
    PARAMETERS_TREE = "parameters-tree"
    HISTORY = "history"
    META_STATE = "meta-state"
    RECORD_INDEX = "record-index"
    """The table with the Merkle roots over all registered pixel hashes. Used since protocol version 2."""


_BUCKET_NAMES: Final = frozenset(bucket.value for bucket in Bucket)


class MissingNode(LookupError):
    """A Merkle tree node is missing because the local store is damaged or is at another block. No peer is to blame."""


class Nodes(Protocol):
    """A mapping from bytes to bytes, usually one table of the chain state, in which a Merkle tree stores its nodes."""

    def get(self, key: bytes, /) -> bytes | None:
        """Return the value under `key`, None when there is none."""
        ...

    def put(self, key: bytes, value: bytes, /) -> None:
        """Store `value` under `key`."""
        ...

    def delete(self, key: bytes, /) -> None:
        """Delete `key` if it exists."""
        ...


class StateReader(Protocol):
    """Read access to all key-value tables (buckets) of the chain state as of one block."""

    def get(self, bucket: Bucket, key: bytes, /) -> bytes | None:
        """Return the value under `key` in the state table `bucket`, or None if there is none."""
        ...


class Change(NamedTuple):
    """A change to one key of the chain state: its old and its new value, where None means that the key is absent.

    This is a named tuple, which is cheap to create, because one block can make many changes.
    """

    bucket: Bucket
    key: bytes
    old: bytes | None
    new: bytes | None


@dataclass(frozen=True, slots=True, kw_only=True)
class Delta:
    """All changes that one block makes to the chain state, sorted by table name and key.

    Each changed key appears exactly once.
    """

    changes: tuple[Change, ...]

    def __iter__(self) -> Iterator[Change]:
        return iter(self.changes)

    def __len__(self) -> int:
        return len(self.changes)

    def inverse(self) -> Delta:
        """Return the changes that undo these ones. They are used to disconnect the block in a reorganisation."""
        return Delta(
            changes=tuple(Change(bucket=c.bucket, key=c.key, old=c.new, new=c.old) for c in self.changes)
        )

    def encode(self) -> bytes:
        """Encode the state changes as a MessagePack array with one [table, key, old value, new value] per change."""
        return pack([[c.bucket, c.key, c.old, c.new] for c in self.changes])

    @classmethod
    def decode(cls, data: bytes) -> Delta:
        """Decode one block's state changes. Raises DecodeError if they are malformed, unsorted or not canonical."""
        rows = as_list(unpack(data, max_bytes=len(data), max_items=len(data)), "delta", max_items=len(data))
        changes = tuple(_change_from(row) for row in rows)
        _check_order(changes)
        return cls(changes=changes)


def _change_from(row: object) -> Change:
    name, key, old, new = as_array(row, "delta row", _CHANGE_FIELDS)
    if not isinstance(name, str) or name not in _BUCKET_NAMES:
        raise DecodeError("delta bucket", expected="the name of a bucket", got=repr(name)[:40])
    change = Change(
        bucket=Bucket(name),
        key=as_bytes(key, "delta key", max_size=MAX_KEY_BYTES),
        old=None if old is None else as_bytes(old, "delta old value"),
        new=None if new is None else as_bytes(new, "delta new value"),
    )
    if change.old == change.new:
        raise DecodeError("delta row", expected="a real change", got="the same value before and after")
    return change


def _check_order(changes: tuple[Change, ...]) -> None:
    for before, after in pairwise(changes):
        if (before.bucket, before.key) >= (after.bucket, after.key):
            raise DecodeError(
                "delta order", expected="ascending (bucket, key)", got="out of order or repeated"
            )


class Overlay:
    """Collects changes to the chain state in memory, without modifying the underlying state.

    Reads return the changed value if there is one, and otherwise the underlying value. One overlay can be put
    on top of another to try out changes, which are then either merged into the lower one (`take`) or
    discarded.

    Listing the changes (`delta`) reads each changed key from the underlying state once more.
    """

    def __init__(self, reader: StateReader) -> None:
        self._reader = reader
        self._changed: defaultdict[Bucket, dict[bytes, bytes | None]] = defaultdict(dict)

    def get(self, bucket: Bucket, key: bytes, /) -> bytes | None:
        """Return the value under `key` in the table `bucket`, with uncommitted changes applied, or None if absent."""
        changed = self._changed[bucket]
        return changed[key] if key in changed else self._reader.get(bucket, key)

    def put(self, bucket: Bucket, key: bytes, value: bytes, /) -> None:
        """Store `value` under `key`. Raises ValueError if the key is longer than `MAX_KEY_BYTES`."""
        if len(key) > MAX_KEY_BYTES:
            raise ValueError(f"key: expected at most {MAX_KEY_BYTES} bytes, got {len(key)}")
        self._changed[bucket][key] = value

    def delete(self, bucket: Bucket, key: bytes, /) -> None:
        """Delete `key` if it exists."""
        self._changed[bucket][key] = None

    def bucket(self, name: Bucket) -> BucketView:
        """Return a live, writable view of one table of the chain state. Its writes go to this overlay."""
        return BucketView(self, name)

    def apply(self, changes: Iterable[Change]) -> None:
        """Apply saved state changes to this overlay.

        Each change records the value that it replaces. Raises ValueError if a key does not currently have
        that value.
        """
        for change in changes:
            if self.get(change.bucket, change.key) != change.old:
                raise ValueError(
                    f"{change.bucket}/{change.key.hex()}: expected the value that the change replaces, "
                    "got another; the change set belongs to a different state"
                )
            self._changed[change.bucket][change.key] = change.new

    def changed(self) -> Iterator[tuple[Bucket, bytes, bytes | None]]:
        """Yield (table, key, value) for every key written, in any order, even if its value did not change.

        The value is None for a deleted key.
        """
        for bucket, entries in self._changed.items():
            for key, new in entries.items():
                yield bucket, key, new

    def take(self, upper: Overlay) -> None:
        """Copy into this overlay the uncommitted changes of `upper`, another overlay that was built on top of it."""
        for bucket, entries in upper._changed.items():
            self._changed[bucket].update(entries)

    def delta(self) -> Delta:
        """Return the changes that this overlay makes to the underlying state, sorted by (table name, key)."""
        changes = []
        for bucket, entries in sorted(self._changed.items()):
            for key in sorted(entries):
                old, new = self._reader.get(bucket, key), entries[key]
                if old != new:
                    changes.append(Change(bucket=bucket, key=key, old=old, new=new))
        return Delta(changes=tuple(changes))


class BucketView:
    """One key-value table of an `Overlay`, with the `Nodes` interface that the Merkle tree functions take."""

    __slots__ = ("_name", "_overlay")

    def __init__(self, overlay: Overlay, name: Bucket) -> None:
        self._overlay = overlay
        self._name = name

    def get(self, key: bytes, /) -> bytes | None:
        return self._overlay.get(self._name, key)

    def put(self, key: bytes, value: bytes, /) -> None:
        self._overlay.put(self._name, key, value)

    def delete(self, key: bytes, /) -> None:
        self._overlay.delete(self._name, key)
