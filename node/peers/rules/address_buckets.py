"""Assigns peer addresses to buckets and slots in the two tables of the address book.

The *new* table holds untested addresses, and the *tried* table those that this node has connected to. The
assignment is a hash keyed with the node's secret, so an attacker cannot predict which addresses collide.

Addresses reported by peers in one network group (IP prefix) are confined to a few buckets of the new table.
Addresses that lie in one group are confined to a few buckets of the tried table.
"""

from facechain.consensus.base.encoding import pack
from facechain.consensus.base.hashing import tagged_hash
from facechain.node.wire.address_groups import Reach, network_group, reach_of

from .address_entry import AddressEntry, Endpoint, PeerPolicy, RandomSource

Place = tuple[int, int]
"""A position in an address table, as (bucket, slot)."""


class SlotHash:
    """Computes where a peer address belongs in the address book's hash tables, using a secret key.

    There is one table for untested ("new") addresses and one for working ("tried") ones. An address has
    exactly one possible position in each.
    """

    def __init__(self, secret: bytes, policy: PeerPolicy) -> None:
        """`secret` is the node's private hash key of 32 random bytes."""
        self._secret = secret
        self._policy = policy

    def new_place(self, entry: AddressEntry) -> Place:
        """Return an address's (bucket, slot) in the table of addresses not yet connected to.

        The position depends on the network group (IP prefix) of the address and of the peer that reported it.
        """
        policy = self._policy
        share = self._number("group", entry.source_group, _own_group(entry)) % policy.source_buckets
        bucket = self._number("new", entry.source_group, str(share)) % policy.new_buckets
        return bucket, self._number("new slot", str(bucket), *_parts(entry)) % policy.slots

    def tried_place(self, entry: AddressEntry) -> Place:
        """Return an address's (bucket, slot) in the table of addresses that have been connected to.

        All addresses of one network group (IP prefix) share a few buckets, so that no group can fill the
        table.
        """
        policy = self._policy
        share = self._number("address", *_parts(entry)) % policy.group_buckets
        bucket = self._number("tried", _own_group(entry), str(share)) % policy.tried_buckets
        return bucket, self._number("tried slot", str(bucket), *_parts(entry)) % policy.slots

    def _number(self, *parts: str) -> int:
        digest = tagged_hash("facechain/address-place", self._secret, pack(list(parts)))
        return int.from_bytes(digest[:8], "big")


def _parts(entry: AddressEntry) -> tuple[str, str]:
    return entry.host, str(entry.port)


def _own_group(entry: AddressEntry) -> str:
    """Return an address's network group (IP prefix). For loopback, where nodes share a host, it includes the port."""
    group = network_group(entry.host)
    return f"{group} {entry.port}" if reach_of(entry.host) is Reach.LOOPBACK else group


class AddressTable:
    """One table of the address book: buckets of slots, each of which holds at most one address."""

    def __init__(self) -> None:
        self._buckets: dict[int, dict[int, Endpoint]] = {}
        self._count = 0

    def __len__(self) -> int:
        return self._count

    def at(self, place: Place) -> Endpoint | None:
        """Return the address in a slot, or None if the slot is empty."""
        return self._buckets.get(place[0], {}).get(place[1])

    def put(self, place: Place, endpoint: Endpoint) -> None:
        """Put an address into a slot. Raises `ValueError` if the slot is occupied."""
        if self.at(place) is not None:
            raise ValueError(f"slot {place} is already occupied by {self.at(place)}")
        self._buckets.setdefault(place[0], {})[place[1]] = endpoint
        self._count += 1

    def clear(self, place: Place) -> None:
        """Remove the address from an occupied slot."""
        bucket = self._buckets[place[0]]
        del bucket[place[1]]
        self._count -= 1
        if not bucket:
            del self._buckets[place[0]]

    def pick(self, random: RandomSource) -> Endpoint | None:
        """Return a random address, choosing the bucket first so that crowded buckets get no extra weight."""
        if not self._buckets:
            return None
        buckets = sorted(self._buckets)
        bucket = self._buckets[buckets[random.randrange(len(buckets))]]
        slots = sorted(bucket)
        return bucket[slots[random.randrange(len(slots))]]
