"""Keeps the ban list and scores peers' misbehaviour, without I/O.

A peer is identified by its public key, the "node key". Each offence adds points to that key, as listed in
`OFFENCES`, and enough points ban the key. Keys are free to create, so the offender's address is also
*discouraged* for the same time: its connections are evicted first. Only the operator can ban an address or
network, because many honest nodes may share one.

Times are Unix milliseconds, since bans outlive the process.
"""

from collections import OrderedDict
from collections.abc import Mapping
from dataclasses import dataclass
from types import MappingProxyType
from typing import Final

from facechain.consensus.base.encoding import U64, as_array, as_bool, as_text, as_uint, pack, unpack
from facechain.node.base.bounded_dict import put_bounded
from facechain.node.base.saved_times import is_recent
from facechain.node.settings.value_types import PeerPattern
from facechain.node.wire.errors import DisconnectReason
from facechain.node.wire.limits import (
    BAN_SCORE,
    BAN_SECONDS,
    MAX_BAN_REASON_BYTES,
    MAX_BANS,
    MAX_SCORED_PEERS,
    OFFENCE_SECONDS,
    PROTOCOL_BAN_SECONDS,
)

MAX_ROW_BYTES: Final = 1_024


@dataclass(frozen=True, slots=True, kw_only=True)
class Offence:
    """The penalty for one kind of misbehaviour: its points, and the length of a resulting ban."""

    points: int
    """The penalty points that a peer gets for this offence.

    A peer is banned when its recent offences add up to `BAN_SCORE`. Points expire after `OFFENCE_SECONDS`.
    """
    ban_ms: int


RULE_BROKEN: Final = Offence(points=BAN_SCORE, ban_ms=BAN_SECONDS * 1_000)
"""The penalty for breaking a consensus rule that honest peers never break: an immediate ban."""

_BAD_FRAME: Final = Offence(points=BAN_SCORE, ban_ms=PROTOCOL_BAN_SECONDS * 1_000)
_UNASKED: Final = Offence(points=BAN_SCORE // 2, ban_ms=PROTOCOL_BAN_SECONDS * 1_000)

OFFENCES: Final[Mapping[str, Offence]] = MappingProxyType(
    {
        DisconnectReason.UNKNOWN_MESSAGE: _BAD_FRAME,
        DisconnectReason.OVERSIZED_MESSAGE: _BAD_FRAME,
        DisconnectReason.MALFORMED_MESSAGE: _BAD_FRAME,
        DisconnectReason.UNEXPECTED_MESSAGE: _BAD_FRAME,
        DisconnectReason.UNSOLICITED_REPLY: _UNASKED,
        DisconnectReason.RATE_LIMIT: _UNASKED,
    }
)
"""The penalty for each kind of wire protocol fault, by reason code.

A reason that is not listed gets `RULE_BROKEN`, an immediate ban. Every fault also ends the connection.
"""


@dataclass(frozen=True, slots=True, kw_only=True)
class Ban:
    """A ban on a peer's key, IP address or IP network: its reason, its duration, and whether the operator set it."""

    reason: str
    until_ms: int
    since_ms: int = 0
    by_operator: bool = False

    def encode(self) -> bytes:
        """Serialise the ban for the store."""
        return pack([self.reason, self.until_ms, self.since_ms, self.by_operator])

    @classmethod
    def decode(cls, data: bytes) -> Ban:
        """Deserialise a stored ban. Raises `DecodeError` if it is malformed."""
        reason, until, since, by_operator = as_array(unpack(data, max_bytes=MAX_ROW_BYTES), "ban", 4)
        return cls(
            reason=as_text(reason, "reason", max_bytes=MAX_BAN_REASON_BYTES),
            until_ms=as_uint(until, "until", U64),
            since_ms=as_uint(since, "since", U64),
            by_operator=as_bool(by_operator, "by operator"),
        )


class BanList:
    """The current bans, and the misbehaviour scores that lead to bans."""

    def __init__(self, *, bans_max: int = MAX_BANS, scored_max: int = MAX_SCORED_PEERS) -> None:
        self._bans_max = bans_max
        self._scored_max = scored_max
        self._bans: dict[PeerPattern, Ban] = {}
        self._networks: set[PeerPattern] = set()
        self._noticed_ms: dict[PeerPattern, int] = {}
        """For each automatic ban that is dated in the future, the Unix time at which that was first noticed."""
        self._offences: OrderedDict[bytes, list[tuple[int, int]]] = OrderedDict()
        """The recent offences of each peer, by its public key. Each is (Unix time in milliseconds, penalty points)."""
        self._discouraged: OrderedDict[str, int] = OrderedDict()
        """The IP addresses from which a peer has misbehaved recently, each with an expiry time in Unix milliseconds.

        Until then, connections from the address are the first to be closed when the node needs room for
        another peer.
        """

    def __len__(self) -> int:
        """Return the number of bans, including expired ones that have not been removed yet."""
        return len(self._bans)

    def active(self, now_ms: int) -> dict[PeerPattern, Ban]:
        """Remove expired bans, and return those still in force."""
        for pattern in [item for item in self._bans if not self._is_in_force(item, now_ms)]:
            self.unban(pattern)
        return dict(self._bans)

    def restore(self, pattern: PeerPattern, ban: Ban) -> None:
        """Add a ban that was loaded from the store."""
        self._put(pattern, ban)

    def ban(
        self, pattern: PeerPattern, reason: str, *, now_ms: int, ban_ms: int, by_operator: bool = False
    ) -> Ban:
        """Ban a peer's key, IP address or IP network for `ban_ms` milliseconds, and return the ban now in force.

        An automatic ban never replaces an unexpired ban that the node's operator set.
        """
        known = self._bans.get(pattern)
        if known is not None and known.by_operator and not by_operator and known.until_ms > now_ms:
            return known
        ban = Ban(reason=_cut(reason), until_ms=now_ms + ban_ms, since_ms=now_ms, by_operator=by_operator)
        self._put(pattern, ban)
        return ban

    def unban(self, pattern: PeerPattern) -> bool:
        """Lift a ban and reset the key's misbehaviour score. Return whether there was a ban."""
        self._networks.discard(pattern)
        self._noticed_ms.pop(pattern, None)
        if pattern.node_key is not None:
            self._offences.pop(pattern.node_key, None)
        return self._bans.pop(pattern, None) is not None

    def find(self, host: str, node_key: bytes | None, now_ms: int) -> Ban | None:
        """Return the ban in force against a peer's address or node key, if any.

        `host` is a numeric address, or empty to check only the key. `node_key` is None before the handshake.
        """
        candidates = [item for item in self._networks if host and item.matches(host)]
        if node_key is not None:
            candidates.append(PeerPattern(node_key=node_key))
        for pattern in candidates:
            if pattern in self._bans and self._is_in_force(pattern, now_ms):
                return self._bans[pattern]
        return None

    def on_offence(self, node_key: bytes, host: str, reason: str, detail: str, now_ms: int) -> Ban | None:
        """Give a peer the penalty points for an offence, and ban the peer if it now has too many.

        Returns the ban, or None if the peer's points are still below the threshold.
        """
        offence = OFFENCES.get(reason, RULE_BROKEN)
        lapses = [*_unexpired(self._offences.pop(node_key, []), now_ms), (now_ms, offence.points)]
        if sum(points for _, points in lapses) < BAN_SCORE:
            put_bounded(self._offences, node_key, lapses, self._scored_max)
            return None
        self.discourage(host, now_ms + offence.ban_ms)
        return self.ban(
            PeerPattern(node_key=node_key), f"{reason}: {detail}", now_ms=now_ms, ban_ms=offence.ban_ms
        )

    def score(self, node_key: bytes, now_ms: int) -> int:
        """Return a peer's misbehaviour score: the points of its unexpired offences."""
        return sum(points for _, points in _unexpired(self._offences.get(node_key, []), now_ms))

    def is_discouraged(self, host: str, now_ms: int) -> bool:
        """Return whether a peer at this address misbehaved recently, so that its connections are evicted first."""
        return self._discouraged.get(host, 0) > now_ms

    def discourage(self, host: str, until_ms: int) -> None:
        """Make connections from an address the first to be evicted, until `until_ms`."""
        put_bounded(self._discouraged, host, max(until_ms, self._discouraged.pop(host, 0)), self._scored_max)

    def _is_in_force(self, pattern: PeerPattern, now_ms: int) -> bool:
        """Return whether a ban still applies.

        An automatic ban that is dated in the future lasts only its own length from when that was noticed. Its
        dates are not changed, because it may be the present time that is wrong, as after a boot in 1970.
        """
        ban = self._bans[pattern]
        if ban.by_operator or ban.since_ms <= now_ms:
            self._noticed_ms.pop(pattern, None)
            return ban.until_ms > now_ms
        noticed_ms = self._noticed_ms[pattern] = min(self._noticed_ms.get(pattern, now_ms), now_ms)
        return is_recent(noticed_ms, now_ms, ban.until_ms - ban.since_ms)

    def _put(self, pattern: PeerPattern, ban: Ban) -> None:
        self._noticed_ms.pop(pattern, None)
        self._bans[pattern] = ban
        if pattern.network is not None:
            self._networks.add(pattern)
        while len(self._bans) > self._bans_max:
            # Evict automatic bans before the operator's, and among them the one that expires first.
            first = min(
                self._bans, key=lambda item: (self._bans[item].by_operator, self._bans[item].until_ms)
            )
            del self._bans[first]
            self._networks.discard(first)
            self._noticed_ms.pop(first, None)


def _unexpired(offences: list[tuple[int, int]], now_ms: int) -> list[tuple[int, int]]:
    return [item for item in offences if is_recent(item[0], now_ms, OFFENCE_SECONDS * 1_000)]


def _cut(text: str) -> str:
    """Replace unprintable characters in a ban reason, and truncate it to `MAX_BAN_REASON_BYTES`."""
    plain = "".join(item if item.isprintable() else "?" for item in text)
    return plain.encode()[:MAX_BAN_REASON_BYTES].decode(errors="ignore")
