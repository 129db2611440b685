"""Carries out the operator's commands to add, remove, ban and unban peers while the node runs.

Each command takes effect on the open connections and is saved to the store before it returns.
"""

from collections import Counter
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass

from facechain.node.peers.rules.address_entry import AddressEntry, Endpoint
from facechain.node.peers.rules.bans import Ban
from facechain.node.peers.rules.metric_counters import BY_OPERATOR, PeerCounts
from facechain.node.settings.value_types import PeerPattern
from facechain.node.sync.actions import PeerId
from facechain.node.wire.errors import DisconnectReason, WireError

from .admission import PeerAdmission
from .peer_link_and_send_queue import PeerLink


class TooManyPeers(Exception):
    """The node already has the maximum number of manually added peers."""


@dataclass(frozen=True, slots=True, kw_only=True)
class NamedPeer:
    """The status of a peer that the operator added manually, in the configuration or at run time."""

    endpoint: Endpoint
    connected: bool
    failures: int
    """Number of consecutive failed connection attempts."""
    last_success_ms: int
    """Time of the last successful connection in Unix milliseconds, or 0 if there has been none."""
    is_itself: bool = False
    """Whether the last attempt led to this node itself, which is not a failure."""
    last_error: WireError | None = None
    """Why the last attempt failed, or why this node makes none."""


class PeerAdmin:
    """The operator's interface for listing, adding, removing and banning peers."""

    def __init__(
        self,
        *,
        door: PeerAdmission,
        links: Mapping[PeerId, PeerLink],
        end: Callable[[PeerLink, str, str], None],
        clock_ms: Callable[[], int],
        save: Callable[[], Awaitable[None]],
    ) -> None:
        """Manage the peers in `links`, the open connections by peer id.

        `end` closes a connection, and `save` writes the address book and the bans to the store.
        """
        self._admission = door
        self._links = links
        self._end = end
        self._clock_ms = clock_ms
        self._save = save

    @property
    def address_counts(self) -> tuple[int, int]:
        """The number of addresses in the address book, and how many of them have been connected to."""
        new, tried = self._admission.book.counts
        return new + tried, tried

    @property
    def counts(self) -> PeerCounts:
        """Counters of offences, bans, evictions and address test connections ("feelers") since the node started."""
        return self._admission.counts

    def connections(self) -> Counter[str]:
        """Count the open peer connections by kind: `inbound`, or a value of `DialKind` if this node opened them."""
        return Counter(link.kind_name for link in self._links.values())

    def named(self) -> Sequence[NamedPeer]:
        """Return the status of each peer that the operator added manually."""
        entries = sorted(self._admission.book.manual(), key=lambda entry: entry.endpoint)
        return [self._status_of(entry) for entry in entries]

    def _status_of(self, entry: AddressEntry) -> NamedPeer:
        error = self._admission.dial_errors.get(entry.endpoint)
        is_itself = error is not None and error.reason == DisconnectReason.SELF_CONNECTION
        if not self._admission.may_dial(entry.endpoint):
            error = WireError(
                DisconnectReason.BANNED,
                "this node's bans, or its allow or deny list, exclude that peer",
                advice="lift the ban or change the list, or remove the peer",
            )
        return NamedPeer(
            endpoint=entry.endpoint,
            connected=any(self._admission.is_at(link, entry.endpoint) for link in self._links.values()),
            failures=entry.failures,
            last_success_ms=entry.last_success_ms,
            is_itself=is_itself,
            last_error=None if is_itself else error,
        )

    def turned_away(self) -> Mapping[bytes, str]:
        """Return the IP addresses, by node key, of the latest peers that this closed node has turned away."""
        return self._admission.turned_away()

    def named_links(self) -> list[PeerLink]:
        """Return the connections with the peers that the operator added manually, whichever end has opened them."""
        named = [entry.endpoint for entry in self._admission.book.manual()]
        return [
            link for link in self._links.values() if any(self._admission.is_at(link, item) for item in named)
        ]

    async def add(self, host: str, port: int) -> bool:
        """Add a manual peer that the node stays connected to, also after a restart. Return whether it is new.

        Raises:
            TooManyPeers: the limit on manual peers has been reached.
            StoreError: the change could not be saved.
        """
        book = self._admission.book
        most = book.policy.manual
        if not book.is_manual((host, port)) and len(book.manual()) >= most:
            raise TooManyPeers(f"the limit of {most} configured peers has been reached; remove one first")
        is_new = book.add_manual(host, port)
        await self._save()
        return is_new

    async def remove(self, host: str, port: int) -> bool:
        """Remove a peer that the operator added, and close any connection to or from its address.

        The address may be the one that the peer listens on or the one that it connected from. Returns False
        if there was neither such a peer nor such a connection.
        """
        address = (host, port)
        was_named = self._admission.book.remove_manual(host, port)
        self._admission.dial_errors.pop(address, None)
        matching = [
            link
            for link in self._links.values()
            if address == link.connection.remote
            or (address == link.endpoint and self._admission.is_at(link, address))
        ]
        for link in matching:
            self._end(link, DisconnectReason.DONE, "this node's operator ended the connection")
        for known in {address, *(link.endpoint for link in matching)}:
            self._admission.book.forget(*known)  # or the dialer would reconnect at once
        await self._save()
        return was_named or bool(matching)

    def bans(self) -> Mapping[PeerPattern, Ban]:
        """Return the bans in force."""
        return self._admission.bans.active(self._clock_ms())

    async def ban(self, pattern: PeerPattern, reason: str, seconds: int) -> Ban:
        """Ban a node key, address or network and close its connections. Raises `StoreError` if saving fails."""
        ban = self._admission.bans.ban(
            pattern, reason, now_ms=self._clock_ms(), ban_ms=seconds * 1_000, by_operator=True
        )
        self._admission.counts.bans[BY_OPERATOR] += 1
        for link in list(self._links.values()):
            if pattern.matches(link.connection.remote[0], link.node_key):
                self._end(link, DisconnectReason.BANNED, ban.reason)
        await self._save()
        return ban

    async def unban(self, pattern: PeerPattern) -> bool:
        """Lift a ban, and return whether it existed. Raises `StoreError` if saving fails."""
        was_banned = self._admission.bans.unban(pattern)
        await self._save()
        return was_banned
