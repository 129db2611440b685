"""Keeps the known peer addresses and their connection history, like Bitcoin Core's `addrman`, without I/O.

Addresses are kept in two bounded tables: *new* (learned from peers) and *tried* (successfully connected to).
A keyed hash of an address's network group and source gives it one possible slot in each. A flood from one
group can therefore fill only that group's share, and an untested address never displaces a working one. When
two addresses collide in the tried table, the occupant is tested first and replaced only if it fails.

Manual addresses, which the operator adds, need no slot. They are retried forever and never dropped.

`outbound` decides when to connect to which address, and `bans` keeps the bans.
"""

import heapq
from collections.abc import Callable, Collection, Iterable
from dataclasses import replace

from facechain.node.base.saved_times import is_recent
from facechain.node.wire.address_groups import canonical_host, may_advertise, network_group
from facechain.node.wire.limits import MAX_ADDRESSES
from facechain.node.wire.messages import Address

from .address_buckets import AddressTable, Place, SlotHash
from .address_entry import DEFAULT_POLICY, AddressEntry, Endpoint, PeerPolicy, RandomSource

FAILURE_WEIGHT = 0.66
"""Factor by which each failed attempt reduces an address's chance of being chosen for dialing."""

ANSWER_DRAWS = 1_000
"""Maximum number of addresses examined for one `GetAddresses` reply, to keep the request cheap."""

FAILURES_OFFLINE_MAX = 2
"""While this node has no connections at all, an address's count of failed attempts stops rising at this value.

This node's own network may then be down, and good addresses should not be dropped because of that.
"""


class AddressBook:
    """The peer addresses that this node knows, with their connection history."""

    def __init__(self, *, secret: bytes, random: RandomSource, policy: PeerPolicy = DEFAULT_POLICY) -> None:
        """Create an empty address book.

        `secret` is 32 random bytes, stored with the book. It keys the hash that assigns addresses to table
        slots, so that attackers cannot predict collisions.
        """
        self.secret = secret
        self.policy = policy
        self._random = random
        self._hash = SlotHash(secret, policy)
        self._entries: dict[Endpoint, AddressEntry] = {}
        self._new = AddressTable()
        self._tried = AddressTable()
        self._places: dict[Endpoint, Place] = {}
        """Each address's (bucket, slot) in the table of new addresses or of successfully tried ones.

        An address that the operator added may have no position.
        """
        self._from_config: set[Endpoint] = set()
        """The peer addresses that come from the node's configuration.

        They are treated like peers that the operator added with a command, but only for this run of the node.
        """
        self._tests: dict[Endpoint, int] = {}
        """Addresses that this node has connected to, but whose slot in the table of working addresses is occupied.

        Each waits while the occupant is tested, and gets the slot if that test fails. The value is the Unix
        time in milliseconds at which the wait began.
        """

    def __len__(self) -> int:
        return len(self._entries)

    @property
    def counts(self) -> tuple[int, int]:
        """The numbers of addresses that are only known from peers ("new") and that were connected to ("tried")."""
        return len(self._new), len(self._tried)

    def entries(self) -> tuple[AddressEntry, ...]:
        return tuple(self._entries.values())

    def get(self, endpoint: Endpoint) -> AddressEntry | None:
        return self._entries.get(endpoint)

    # Persistence.

    def to_store(self) -> tuple[AddressEntry, ...]:
        """Return the addresses to save for the next run of the node.

        A peer from the configuration is saved without its `manual` flag. It thus gets no special treatment if
        it is later removed from the configuration.
        """
        kept = []
        for entry in self._entries.values():
            lasting = entry.manual and entry.endpoint not in self._from_config
            if lasting or entry.endpoint in self._places:
                kept.append(entry if entry.manual == lasting else replace(entry, manual=lasting))
        return tuple(kept)

    def restore(self, entries: Iterable[AddressEntry]) -> None:
        """Load saved addresses into the address book.

        An address is dropped if its table slot is taken or it cannot be dialed, unless the operator added it.
        """
        for entry in entries:
            if entry.endpoint in self._entries:
                continue
            numeric = canonical_host(entry.host) == entry.host and entry.port
            stood = entry.tried or entry.source_group  # otherwise it was manual only, without a slot
            table, place = (self._tried if entry.tried else self._new), self._place(entry)
            if numeric and stood and table.at(place) is None:
                self._entries[entry.endpoint] = entry
                self._occupy(entry, place)
            elif entry.manual:
                self._entries[entry.endpoint] = replace(entry, tried=False, source_group="")

    # Manual peers.

    def manual(self) -> tuple[AddressEntry, ...]:
        """Return the addresses that the operator added manually."""
        return tuple(entry for entry in self._entries.values() if entry.manual)

    def is_manual(self, endpoint: Endpoint) -> bool:
        """Return whether the operator added this address manually."""
        entry = self._entries.get(endpoint)
        return entry is not None and entry.manual

    def add_manual(self, host: str, port: int, *, lasting: bool = True) -> bool:
        """Add an address to the peers that the operator wants this node to stay connected to.

        Returns True if the address was not among them before. With `lasting=False`, it stays among them only
        until the node restarts. That is meant for peers from the configuration.
        """
        endpoint = (host, port)
        known = self._entries.get(endpoint, AddressEntry(host=host, port=port))
        self._entries[endpoint] = replace(known, manual=True, failures=0, last_try_ms=0)
        if lasting:
            self._from_config.discard(endpoint)
        elif not known.manual:
            self._from_config.add(endpoint)
        return not known.manual

    def remove_manual(self, host: str, port: int) -> bool:
        """Remove an address from the peers that the operator added, and return whether it was among them."""
        entry = self._entries.get((host, port))
        if entry is None or not entry.manual:
            return False
        self._from_config.discard(entry.endpoint)
        if entry.endpoint in self._places:
            self._entries[entry.endpoint] = replace(entry, manual=False)
        else:
            del self._entries[entry.endpoint]
        return True

    # Address gossip.

    def add_heard(
        self, addresses: Iterable[Address], *, source_host: str, now_ms: int
    ) -> tuple[Address, ...]:
        """Add addresses received from a peer, and return those that were unknown and found space in the address book."""
        group = network_group(source_host)
        added = []
        for item in list(addresses)[:MAX_ADDRESSES]:
            host = canonical_host(item.host)
            if host is None or item.port == 0 or not may_advertise(source_host, host):
                continue
            seen = min(item.last_seen_ms, now_ms)
            if host != canonical_host(source_host):
                seen = max(0, seen - self.policy.hearsay_ms)
            entry = AddressEntry(host=host, port=item.port, last_seen_ms=seen, source_group=group)
            if self._add_new(entry, now_ms):
                added.append(replace(item, host=host, last_seen_ms=min(item.last_seen_ms, now_ms)))
        return tuple(added)

    def _add_new(self, entry: AddressEntry, now_ms: int) -> bool:
        known = self._entries.get(entry.endpoint)
        if known is not None:
            if not known.tried:  # for tried addresses, trust only this node's own observations
                seen = max(known.last_seen_ms, entry.last_seen_ms)
                self._entries[entry.endpoint] = replace(known, last_seen_ms=seen)
            return False
        if entry.is_terrible(now_ms, self.policy):
            return False
        place = self._hash.new_place(entry)
        occupant = self._new.at(place)
        if occupant is not None:
            if not self._is_terrible(occupant, now_ms):
                return False
            self.forget(*occupant)
        self._entries[entry.endpoint] = entry
        self._occupy(entry, place)
        return True

    def answer(self, asker_host: str, now_ms: int) -> tuple[Address, ...]:
        """Return a random sample of good addresses for a `GetAddresses` reply, limited to those the asker can reach."""
        policy, left = self.policy, list(self._places)
        count = min(max(int(len(left) * policy.answer_share), policy.answer_floor), policy.answer_size)
        chosen: list[Address] = []
        for _ in range(min(len(left), ANSWER_DRAWS)):
            if len(chosen) == count:
                break
            position = self._random.randrange(len(left))
            left[position], left[-1] = left[-1], left[position]
            entry = self._entries[left.pop()]
            is_good = not entry.failures and not entry.is_terrible(now_ms, policy)
            if is_good and may_advertise(asker_host, entry.host):
                chosen.append(Address(host=entry.host, port=entry.port, last_seen_ms=entry.last_seen_ms))
        return tuple(chosen)

    # Results of connection attempts.

    def on_tried(self, host: str, port: int, now_ms: int) -> None:
        """Record the start of a connection attempt."""
        self._change(host, port, lambda entry: replace(entry, last_try_ms=now_ms))

    def on_success(self, host: str, port: int, now_ms: int) -> None:
        """Record that this node has connected to an address and completed the handshake.

        The address moves to the table of addresses known to work. If another address has its slot there, the
        move waits until that other address has been tested.
        """
        self.on_alive(host, port, now_ms)
        entry = self._entries.get((host, port))
        if entry is not None and not entry.tried and canonical_host(host) == host and port:
            self._promote(entry, now_ms)

    def on_alive(self, host: str, port: int, now_ms: int) -> None:
        """Record that the connection to an address is working, and reset its failure count."""
        self._change(
            host, port, lambda entry: replace(entry, last_seen_ms=now_ms, last_success_ms=now_ms, failures=0)
        )

    def failures(self, host: str, port: int) -> int:
        """Return the number of consecutive failed attempts to connect to an address."""
        entry = self._entries.get((host, port))
        return 0 if entry is None else entry.failures

    def clear_failures(self, host: str, port: int) -> None:
        """Reset the count of an address's failed attempts, without recording a success."""
        self._change(host, port, lambda entry: replace(entry, failures=0))

    def on_failure(self, host: str, port: int, *, before: int | None = None, is_online: bool = True) -> None:
        """Record a failed attempt to connect to an address.

        A connection that opened but ended quickly also counts as a failure. Opening it reset the address's
        failure count, so pass the earlier count as `before`.

        Pass `is_online=False` if this node has no connections at all. The fault may then be local, so the
        count rises only to a low limit.
        """

        def fail(entry: AddressEntry) -> AddressEntry:
            earlier = entry.failures if before is None else before
            counted = earlier + 1 if is_online or entry.manual else min(earlier + 1, FAILURES_OFFLINE_MAX)
            return replace(entry, failures=max(earlier, counted))

        self._change(host, port, fail)

    def forget(self, host: str, port: int) -> None:
        """Remove an address from the address book's tables, so that it is no longer passed on to peers.

        If the operator added the address, this node still remembers and dials it.
        """
        entry = self._entries.get((host, port))
        if entry is None:
            return
        self._vacate(entry)
        self._tests.pop(entry.endpoint, None)
        if entry.manual:  # clearing its source keeps it out of the tables after a restart too
            self._entries[entry.endpoint] = replace(entry, tried=False, source_group="")
        else:
            del self._entries[entry.endpoint]

    def drop_terrible(self, now_ms: int) -> int:
        """Remove the useless addresses that have failed while this node was online, and return their number.

        Age alone removes none, because the node may have been off, or its clock may be wrong. The last addresses
        that worked are always kept, and so are those that the operator added.
        """
        worked = (entry for entry in self._entries.values() if entry.last_success_ms and not entry.manual)
        last_known = heapq.nlargest(self.policy.last_known, worked, key=lambda entry: entry.last_success_ms)
        failing = (entry for entry in self._entries.values() if entry.failures >= self.policy.retries)
        terrible = [
            entry.endpoint
            for entry in failing
            if self._is_terrible(entry.endpoint, now_ms) and entry not in last_known
        ]
        for endpoint in terrible:
            self.forget(*endpoint)
        return len(terrible)

    # Collisions in the tried table.

    def to_test(self, exclude: Collection[Endpoint], now_ms: int) -> AddressEntry | None:
        """Return a previously working address to test now, or None if no test is due.

        An address is tested when another address needs its slot in the table of tried addresses.
        """
        self._decide_tests(now_ms)
        for newcomer in self._tests:
            occupant = self._occupant(newcomer)
            if occupant is None or occupant.endpoint in exclude:
                continue
            if not occupant.last_try_ms or not is_recent(occupant.last_try_ms, now_ms, self.policy.test_ms):
                return occupant
        return None

    def _decide_tests(self, now_ms: int) -> None:
        policy = self.policy
        for newcomer, since_ms in list(self._tests.items()):
            entry, occupant = self._entries.get(newcomer), self._occupant(newcomer)
            if entry is None or entry.tried:
                del self._tests[newcomer]
            elif occupant is None:
                del self._tests[newcomer]
                self._promote(entry, now_ms)
            elif occupant.last_success_ms and is_recent(occupant.last_success_ms, now_ms, policy.replace_ms):
                del self._tests[newcomer]  # the occupant works, so the newcomer stays in the new table
            elif since_ms > now_ms:
                self._tests[newcomer] = now_ms  # the clock was set back, so the test starts again
            elif (
                occupant.last_try_ms > since_ms and now_ms - occupant.last_try_ms > policy.test_ms
            ) or now_ms - since_ms > policy.test_window_ms:
                self._replace(occupant, entry)

    def _occupant(self, newcomer: Endpoint) -> AddressEntry | None:
        entry = self._entries.get(newcomer)
        endpoint = None if entry is None else self._tried.at(self._hash.tried_place(entry))
        return None if endpoint is None else self._entries[endpoint]

    def _replace(self, occupant: AddressEntry, newcomer: AddressEntry) -> None:
        """Put the address `newcomer` into the table of addresses known to work, in the slot of `occupant`.

        `occupant` is moved back to the table of untested addresses.
        """
        del self._tests[newcomer.endpoint]
        self._vacate(occupant)
        source = occupant.source_group or network_group(occupant.host)
        back = replace(occupant, tried=False, source_group=source)
        self._entries[back.endpoint] = back
        place = self._hash.new_place(back)
        other = self._new.at(place)
        if other is not None and other != newcomer.endpoint:
            self.forget(*other)
        self._move_to_tried(newcomer)
        self._occupy(back, place)

    def _promote(self, entry: AddressEntry, now_ms: int) -> None:
        if self._tried.at(self._hash.tried_place(entry)) is None:
            self._move_to_tried(entry)
        elif len(self._tests) < self.policy.tests:
            self._tests.setdefault(entry.endpoint, now_ms)

    def _move_to_tried(self, entry: AddressEntry) -> None:
        self._vacate(entry)
        moved = replace(entry, tried=True)
        self._entries[entry.endpoint] = moved
        self._occupy(moved, self._hash.tried_place(moved))

    # Choosing an address to dial.

    def due_manual(self, exclude: Collection[Endpoint], now_ms: int) -> AddressEntry | None:
        """Return the next address to dial among the peers that the operator added, or None if none is due."""
        ready = [
            entry
            for entry in self._entries.values()
            if entry.manual and entry.endpoint not in exclude and entry.is_due(now_ms, self.policy)
        ]
        return min(ready, key=lambda entry: (entry.failures, entry.last_try_ms, entry.endpoint), default=None)

    def pick(
        self, suits: Callable[[AddressEntry], bool], now_ms: int, *, new_only: bool = False
    ) -> AddressEntry | None:
        """Return a random address that is due for an attempt and that `suits` accepts, or None if none is found.

        New and previously tried addresses are equally likely, unless `new_only` is set. Each failed attempt
        makes an address less likely.
        """
        patience = 1.0
        unsuitable: set[Endpoint] = set()
        count = len(self._new) + (0 if new_only else len(self._tried))
        for _ in range(self.policy.draws):
            if len(unsuitable) == count:
                break
            table = self._new if new_only or self._random.random() < 0.5 else self._tried
            endpoint = table.pick(self._random)
            if endpoint is None or endpoint in unsuitable:
                continue
            entry = self._entries[endpoint]
            if not entry.is_due(now_ms, self.policy) or not suits(entry):
                unsuitable.add(endpoint)
                continue
            if self._random.random() < patience * FAILURE_WEIGHT ** min(entry.failures, 8):
                return entry
            patience *= 1.2
        return None

    # Helpers.

    def _change(self, host: str, port: int, change: Callable[[AddressEntry], AddressEntry]) -> None:
        entry = self._entries.get((host, port))
        if entry is not None:
            self._entries[host, port] = change(entry)

    def _is_terrible(self, endpoint: Endpoint, now_ms: int) -> bool:
        entry = self._entries[endpoint]
        return not entry.manual and entry.is_terrible(now_ms, self.policy)

    def _place(self, entry: AddressEntry) -> Place:
        return self._hash.tried_place(entry) if entry.tried else self._hash.new_place(entry)

    def _occupy(self, entry: AddressEntry, place: Place) -> None:
        (self._tried if entry.tried else self._new).put(place, entry.endpoint)
        self._places[entry.endpoint] = place

    def _vacate(self, entry: AddressEntry) -> None:
        place = self._places.pop(entry.endpoint, None)
        if place is not None:
            (self._tried if entry.tried else self._new).clear(place)
