"""Rate-limits the addresses that each peer sends, and chooses the peers to which a new address is forwarded.

A peer's allowance refills slowly, and grows by one full reply when this node asks it for addresses. Addresses
beyond the allowance are ignored, which stops flooding without affecting honest peers.
"""

from collections.abc import Collection, Sequence

from facechain.consensus.base.encoding import pack
from facechain.consensus.base.hashing import tagged_hash
from facechain.node.base.token_bucket import TokenBucket
from facechain.node.sync.actions import PeerId
from facechain.node.wire.limits import ADDRESS_RELAY_PEERS, ADDRESSES_PER_SECOND, MAX_ADDRESSES
from facechain.node.wire.messages import Address

RELAY_TURN_MS = 86_400_000
"""Milliseconds for which this node keeps choosing the same peers to pass a given address on to.

An attacker therefore cannot spread an address further by sending it again and again.
"""

RELAY_FRESH_MS = 600_000
"""An address last seen longer ago than this is not forwarded to other peers."""


class AddressAllowance:
    """Limits how many addresses are accepted from one peer. `now` is in monotonic seconds."""

    def __init__(self, now: float) -> None:
        """At first, accept just one address from the peer, so that it can advertise its own."""
        self._bucket = TokenBucket(MAX_ADDRESSES, ADDRESSES_PER_SECOND, now, tokens=1)

    def on_asked(self) -> None:
        """Let the peer send one full list of addresses beyond its rate limit, because this node has asked for one."""
        self._bucket.grant(MAX_ADDRESSES)

    def take(self, addresses: Sequence[Address], now: float) -> Sequence[Address]:
        """Return as many of a peer's addresses as its rate limit allows now, and charge them to that limit.

        Unused allowance accumulates up to the size of one full `GetAddresses` reply.
        """
        counted = addresses[: int(self._bucket.balance(now))]
        self._bucket.spend(len(counted))
        return counted


def relay_targets(
    address: Address, peers: Collection[PeerId], secret: bytes, now_ms: int
) -> tuple[PeerId, ...]:
    """Return the few peers to forward a new address to. The choice for an address is stable for a day."""
    if now_ms - address.last_seen_ms > RELAY_FRESH_MS:
        return ()
    turn = now_ms // RELAY_TURN_MS

    def rank(peer: PeerId) -> bytes:
        parts = pack([address.host, address.port, turn, peer])
        return tagged_hash("facechain/address-relay", secret, parts)

    return tuple(sorted(peers, key=rank)[:ADDRESS_RELAY_PEERS])
