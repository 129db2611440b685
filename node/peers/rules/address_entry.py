"""Defines an address book entry, its stored form, and the limits that decide when it is retried or dropped.

Times are Unix milliseconds, since the address book outlives the process.
"""

from dataclasses import dataclass
from typing import Final, Protocol

from facechain.consensus.base.encoding import U16, U64, as_array, as_bool, as_text, as_uint, pack, unpack
from facechain.node.base.saved_times import is_recent
from facechain.node.wire.limits import (
    ADDRESS_HORIZON_SECONDS,
    ADDRESS_SLOTS,
    ADDRESS_SOURCE_BUCKETS,
    ADDRESS_TRIED_BUCKETS,
    ADDRESS_TRIED_GROUP_BUCKETS,
    ADDRESSES_ANSWERED,
    ADDRESSES_ANSWERED_SHARE,
    MAX_HOST_BYTES,
    MAX_MANUAL_PEERS,
    MAX_TRIED_TESTS,
    NEW_ADDRESS_BUCKETS,
)

MAX_ENTRY_BYTES: Final = 1_024

Endpoint = tuple[str, int]
"""A peer's network address, as (host, port)."""


class RandomSource(Protocol):
    """The part of `random.Random` that the address book uses. Nodes pass `SystemRandom`; tests pass a seeded one."""

    def random(self) -> float:
        """Return a number from 0 up to, but not including, 1."""

    def randrange(self, stop: int, /) -> int:
        """Return a whole number from 0 up to, but not including, ``stop``."""


@dataclass(frozen=True, slots=True, kw_only=True)
class PeerPolicy:
    """Table sizes, retry delays and expiry limits of the address book. Times are in milliseconds."""

    new_buckets: int = NEW_ADDRESS_BUCKETS
    source_buckets: int = ADDRESS_SOURCE_BUCKETS
    """Limits how many untested addresses the peers of one IP range can put into the address book.

    The addresses that they report go into at most this many buckets of the table. An attacker in one network
    thus cannot flood the whole table.
    """
    tried_buckets: int = ADDRESS_TRIED_BUCKETS
    group_buckets: int = ADDRESS_TRIED_GROUP_BUCKETS
    """Number of buckets in the table of working addresses that addresses from one IP prefix can occupy.

    The limit keeps an attacker in one network from taking over the whole table.
    """
    slots: int = ADDRESS_SLOTS
    manual: int = MAX_MANUAL_PEERS
    first_backoff_ms: int = 1_000
    max_backoff_ms: int = 600_000
    manual_backoff_ms: int = 5_000
    """Longest delay between attempts to connect to a manually added peer."""
    horizon_ms: int = ADDRESS_HORIZON_SECONDS * 1_000
    """An address that has not been seen for this long is stale. It is not passed on, and is dropped if it fails."""
    last_known: int = 16
    """How many of the addresses that worked most recently are kept, however long ago that was."""
    retries: int = 3
    """A peer address that has never worked is dropped after this many failed attempts to connect to it."""
    failures: int = 10
    """Number of consecutive failed connections after which an address that once worked is dropped.

    Its last success must also be longer ago than the setting `failing_ms`, by default a week.
    """
    failing_ms: int = 7 * 86_400_000
    hearsay_ms: int = 7_200_000
    """Milliseconds subtracted from an address's last-seen time when the address is learned second-hand.

    A peer's report about another node is thus trusted less than its report about itself.
    """
    tests: int = MAX_TRIED_TESTS
    """Maximum number of addresses that may wait for a slot in the table of working addresses.

    An address waits while the one that occupies its slot is being tested.
    """
    replace_ms: int = 4 * 3_600_000
    """Milliseconds after a successful connection during which an address cannot lose its address book slot.

    If another address needs the slot during that time, the first one keeps it without being tested.
    """
    test_ms: int = 60_000
    """Time allowed for testing whether an address still works, when another address needs its table slot."""
    test_window_ms: int = 40 * 60_000
    """Maximum milliseconds that an address waits for a slot in the table of working addresses.

    If the address that occupies the slot has not passed a connection test by then, it is replaced.
    """
    answer_size: int = ADDRESSES_ANSWERED
    """Maximum number of addresses in one reply to `GetAddresses`."""
    answer_share: float = ADDRESSES_ANSWERED_SHARE
    """Largest fraction of the address book revealed in one reply to `GetAddresses`."""
    answer_floor: int = 16
    """Number of addresses that a peer may be sent on request, however small the address book is.

    Normally only the fraction `answer_share` of the book is revealed. This minimum lets the nodes of a small
    network find each other.
    """
    draws: int = 50
    """Maximum number of random picks from the address book when looking for a peer to connect to."""


DEFAULT_POLICY: Final = PeerPolicy()


@dataclass(frozen=True, slots=True, kw_only=True)
class AddressEntry:
    """A peer address with its connection history."""

    host: str
    port: int
    last_seen_ms: int = 0
    last_try_ms: int = 0
    last_success_ms: int = 0
    failures: int = 0
    """Number of consecutive failed connection attempts."""
    manual: bool = False
    """Whether the operator added this address manually."""
    tried: bool = False
    """Whether this address is in the address book's "tried" table, for addresses that the node has connected to."""
    source_group: str = ""

    @property
    def endpoint(self) -> Endpoint:
        return self.host, self.port

    def is_terrible(self, now_ms: int, policy: PeerPolicy) -> bool:
        """Return whether the address is of little use: not seen for long, never reachable, or failing for long."""
        if now_ms - self.last_seen_ms > policy.horizon_ms:
            return True
        if not self.last_success_ms:
            return self.failures >= policy.retries
        return self.failures >= policy.failures and now_ms - self.last_success_ms > policy.failing_ms

    def due_ms(self, policy: PeerPolicy) -> int:
        """Return the time at which the address may be dialed again. The delay doubles with each failure."""
        if not self.last_try_ms or not self.failures:
            return self.last_try_ms
        ceiling = policy.manual_backoff_ms if self.manual else policy.max_backoff_ms
        return self.last_try_ms + min(policy.first_backoff_ms << min(self.failures, 20), ceiling)

    def is_due(self, now_ms: int, policy: PeerPolicy) -> bool:
        """Return whether the address may be dialed again."""
        return not is_recent(self.last_try_ms, now_ms, self.due_ms(policy) - self.last_try_ms)

    def encode(self) -> bytes:
        """Serialise the entry for the store."""
        numbers = [self.last_seen_ms, self.last_try_ms, self.last_success_ms, self.failures]
        return pack([self.host, self.port, numbers, self.manual, self.tried, self.source_group])

    @classmethod
    def decode(cls, data: bytes) -> AddressEntry:
        """Deserialise a stored entry. Raises `DecodeError` if it is malformed."""
        host, port, numbers, manual, tried, group = as_array(
            unpack(data, max_bytes=MAX_ENTRY_BYTES), "address", 6
        )
        times = [as_uint(item, "time", U64) for item in as_array(numbers, "times", 4)]
        return cls(
            host=as_text(host, "host", max_bytes=MAX_HOST_BYTES),
            port=as_uint(port, "port", U16),
            last_seen_ms=times[0],
            last_try_ms=times[1],
            last_success_ms=times[2],
            failures=times[3],
            manual=as_bool(manual, "manual"),
            tried=as_bool(tried, "tried"),
            source_group=as_text(group, "source group", max_bytes=MAX_HOST_BYTES),
        )
