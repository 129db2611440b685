"""Saves and loads the address book, the bans and the anchor peers, in `Table.PEERS` and `Table.BANS`.

Unreadable rows are skipped, because the node can run without any of this data.

Anchors are the block-relay peers to reconnect to after a restart. They are written only at a clean shutdown
and deleted at the next start, so that a node which an anchor crashed does not return to it.
"""

import logging
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass
from typing import Final

from facechain.consensus.base.encoding import U16, as_array, as_list, as_text, as_uint, pack, unpack
from facechain.consensus.base.errors import DecodeError
from facechain.node.peers.rules.address_book import AddressBook
from facechain.node.peers.rules.address_entry import AddressEntry, Endpoint, RandomSource
from facechain.node.peers.rules.bans import Ban, BanList
from facechain.node.settings.value_types import PeerPattern
from facechain.node.store.errors import StoreError
from facechain.node.store.interface import Store, Writer
from facechain.node.store.schema import Table
from facechain.node.wire.limits import MAX_ANCHORS, MAX_HOST_BYTES

SECRET_BYTES: Final = 32
SECRET_KEY: Final = b"secret"
"""The key, in the store's table of peers, of the secret that randomises the layout of the address book.

It cannot clash with the key of a peer address, because those contain `|`.
"""
ANCHORS_KEY: Final = b"anchors"
ADMISSION_KEY: Final = b"admission"
"""The key of the version of the admission rules under which the addresses were saved.

Without that row, they come from a release in which a closed node admitted every peer.
"""
ADMISSION_VERSION: Final = b"\x01"

_MAX_ROW_BYTES: Final = 4_096

_log = logging.getLogger(__name__)

Rows = Mapping[Table, Mapping[bytes, bytes]]
"""Encoded rows to store, by table and key."""


@dataclass(frozen=True, slots=True, kw_only=True)
class StoredPeers:
    """The address book, the bans and the peers to reconnect to ("anchors"), as loaded from the store at startup."""

    book: AddressBook
    bans: BanList
    anchors: tuple[Endpoint, ...]
    store_error: StoreError | None = None
    """The error that occurred if loading could not delete the saved list of peers to reconnect to, or else None.

    That list is deleted so that it applies to only one start of the node.
    """


def load_stored_peers(store: Store, *, random: RandomSource, new_secret: Callable[[], bytes]) -> StoredPeers:
    """Load the saved address book, the bans, and the list of peers to reconnect to.

    That list is then deleted from the store. If one of those peers crashes the node, the node thus does not
    return to it.
    """
    with store.read() as reader:
        rows = dict(reader.scan(Table.PEERS))
        ban_rows = dict(reader.scan(Table.BANS))
    anchors = _anchors(rows.pop(ANCHORS_KEY, None))
    store_error = None
    if anchors:
        try:
            store.transact(lambda writer: writer.delete(Table.PEERS, ANCHORS_KEY))
        except StoreError as error:
            _log.warning("could not delete the anchor peers from the store: %s", error)
            store_error = error
    rows.pop(ADMISSION_KEY, None)
    secret = rows.pop(SECRET_KEY, b"")
    book = AddressBook(secret=secret if len(secret) == SECRET_BYTES else new_secret(), random=random)
    book.restore(_entries(rows.values()))
    bans = BanList()
    for key, value in ban_rows.items():
        with suppress(DecodeError, ValueError):
            bans.restore(PeerPattern.parse(key.decode()), Ban.decode(value))
    return StoredPeers(book=book, bans=bans, anchors=anchors, store_error=store_error)


def addresses_from_before_upgrade(store: Store) -> list[AddressEntry]:
    """Return the stored addresses if a release saved them in which a closed node admitted every peer."""
    with store.read() as reader:
        rows = dict(reader.scan(Table.PEERS))
    return [] if ADMISSION_KEY in rows else _entries(rows.values())


def note_upgrade(store: Store) -> None:
    """Record that the stored addresses have been compared with the settings."""
    store.transact(lambda writer: writer.put(Table.PEERS, ADMISSION_KEY, ADMISSION_VERSION))


def _entries(values: Iterable[bytes]) -> list[AddressEntry]:
    """Decode stored peer addresses, skipping malformed ones.

    Addresses that this node has connected to come first. If two addresses need the same slot in the address
    book, the one known to work thus keeps it.
    """
    entries = []
    for value in values:
        with suppress(DecodeError):
            entries.append(AddressEntry.decode(value))
    return sorted(entries, key=lambda entry: (not entry.tried, entry.endpoint))


def _anchors(row: bytes | None) -> tuple[Endpoint, ...]:
    if row is None:
        return ()
    try:
        items = as_list(unpack(row, max_bytes=_MAX_ROW_BYTES), "anchors", max_items=MAX_ANCHORS)
        pairs = [as_array(item, "anchor", 2) for item in items]
        return tuple(
            (as_text(host, "host", max_bytes=MAX_HOST_BYTES), as_uint(port, "port", U16))
            for host, port in pairs
        )
    except DecodeError:
        return ()


@dataclass(frozen=True, slots=True, kw_only=True)
class PeerSnapshot:
    """An immutable snapshot of the address book and bans, which another thread can safely write to the store."""

    secret: bytes
    entries: tuple[AddressEntry, ...]
    bans: Mapping[PeerPattern, Ban]
    anchors: tuple[Endpoint, ...] = ()
    """The addresses of a few peers to reconnect to first at the next start. Empty except at a clean shutdown."""

    def rows(self) -> Rows:
        """Encode the snapshot as rows of `Table.PEERS` and `Table.BANS`."""
        peers = {f"{entry.host}|{entry.port}".encode(): entry.encode() for entry in self.entries}
        peers[SECRET_KEY] = self.secret
        peers[ADMISSION_KEY] = ADMISSION_VERSION
        if self.anchors:
            peers[ANCHORS_KEY] = pack([list(item) for item in self.anchors])
        return {
            Table.PEERS: peers,
            Table.BANS: {str(pattern).encode(): ban.encode() for pattern, ban in self.bans.items()},
        }


def take_peer_snapshot(
    book: AddressBook, bans: BanList, now_ms: int, anchors: tuple[Endpoint, ...] = ()
) -> PeerSnapshot:
    """Drop expired bans and stale or unreachable addresses, then return a snapshot of the address book and bans."""
    book.drop_terrible(now_ms)
    return PeerSnapshot(
        secret=book.secret, entries=book.to_store(), bans=bans.active(now_ms), anchors=anchors
    )


def save_peer_snapshot(store: Store, picture: PeerSnapshot) -> None:
    """Replace the stored address book and bans with a snapshot, unless they are unchanged. Thread-safe."""
    wanted = picture.rows()
    with store.read() as reader:
        if all(dict(reader.scan(table)) == rows for table, rows in wanted.items()):
            return

    def change(writer: Writer) -> None:
        for table, rows in wanted.items():
            for key, _ in list(writer.scan(table)):
                if key not in rows:
                    writer.delete(table, key)
            writer.put_many(table, sorted(rows.items()))

    store.transact(change)
