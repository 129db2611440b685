"""Enforces the wire protocol on an authenticated connection: message types, rates, replies and pings.

A `Session` does no I/O. The caller passes it every outgoing message and incoming frame, with a monotonic time
in seconds. Frames that break the rules in `messages.MESSAGES` are rejected before they are decoded. Outgoing
messages are paced at a fraction of the allowed rates, so an honest node stays within its peer's limits even
if the peer reads a minute's backlog at once.
"""

from collections import Counter
from collections.abc import Mapping
from types import MappingProxyType
from typing import Final

from facechain.consensus.base.errors import DecodeError
from facechain.node.base.token_bucket import TokenBucket

from .codec import decode_fields, encode, frame_spec
from .errors import DisconnectReason, PeerFault
from .limits import PACE_SHARE
from .messages import (
    BY_TYPE,
    MESSAGES,
    REPLIES,
    GetBody,
    GetLeaves,
    GetStatements,
    Message,
    MessageSpec,
    Missing,
    NotFound,
    Phase,
    Ping,
    Pong,
)

_ANSWERS: Final[Mapping[type[Message], tuple[type[Message], ...]]] = MappingProxyType(
    {reply: tuple(row.message for row in MESSAGES if reply in row.replies) for reply in REPLIES}
)
"""Maps each type of reply message to the types of request that it can answer."""

_MISSING_FROM: Final[Mapping[Missing, type[Message]]] = MappingProxyType(
    {Missing.BODY: GetBody, Missing.STATEMENT: GetStatements, Missing.LEAVES: GetLeaves}
)


class Session:
    """The protocol state of one connection after its handshake: rate limits, open requests and pings."""

    def __init__(self, now: float) -> None:
        """Start the session at monotonic time `now`."""
        self._accepts = {row.message: TokenBucket.per_minute(row.per_minute, now) for row in MESSAGES}
        self._sends = {
            row.message: TokenBucket.per_minute(row.per_minute * PACE_SHARE, now) for row in MESSAGES
        }
        self._awaited: Counter[type[Message]] = Counter()
        self._ping: tuple[int, float] | None = None
        self.round_trip_seconds: float | None = None
        """Round-trip time of the most recently answered ping."""
        self.best_round_trip_seconds: float | None = None
        """The shortest round-trip time of any ping so far."""
        self.received_bytes: Counter[str] = Counter()
        """Total bytes of the valid messages received from the peer, keyed by the name of the message type."""
        self.sent_bytes: Counter[str] = Counter()
        """Total bytes of the messages sent to the peer, keyed by the name of the message type."""

    @property
    def awaits_pong(self) -> bool:
        """Whether a ping is unanswered."""
        return self._ping is not None

    def send_delay_seconds(self, message: type[Message], now: float) -> float:
        """Return how long to wait before sending a message of this type, to stay within the rate limit."""
        return self._sends[message].seconds_until_next(now)

    def outgoing(self, message: Message, now: float) -> bytes:
        """Encode a message for sending to the peer. If it is a request, remember that a reply is now expected.

        Raises ValueError if the message cannot be encoded or belongs to the handshake.
        """
        kind = type(message)
        if BY_TYPE[kind].phase is Phase.HANDSHAKE:
            raise ValueError(f"{kind.__name__}: expected a message of the session, got one of the handshake")
        frame = encode(message)
        self._sends[kind].take(now)
        if BY_TYPE[kind].replies:
            self._awaited[kind] += 1
        if isinstance(message, Ping):
            self._ping = (message.nonce, now)
        self.sent_bytes[kind.__name__] += len(frame)
        return frame

    def incoming(self, frame: bytes, now: float) -> Message:
        """Decode a received frame. Raises PeerFault if it is malformed, over a limit or not allowed at this point."""
        spec = frame_spec(frame)
        self._check_phase(spec)
        if not self._accepts[spec.message].take(now):
            raise PeerFault(
                DisconnectReason.RATE_LIMIT,
                f"{spec.name}: expected at most {spec.per_minute} per minute, got more",
            )
        # Check by type before parsing. A NotFound names its request only in its content, so check again
        # after.
        self._check_awaited(_ANSWERS.get(spec.message, ()), spec)
        try:
            message = decode_fields(spec, frame)
        except DecodeError as error:
            raise PeerFault(DisconnectReason.MALFORMED_MESSAGE, error.message) from error
        if spec.message in REPLIES:
            answered = _answered_by(message)
            self._check_awaited((answered,), spec)
            self._awaited[answered] -= 1
        if isinstance(message, Pong):
            self._on_pong(message, now)
        self.received_bytes[spec.name] += len(frame)
        return message

    def _check_phase(self, spec: MessageSpec) -> None:
        if spec.phase is Phase.HANDSHAKE:
            raise PeerFault(
                DisconnectReason.UNEXPECTED_MESSAGE, f"expected no {spec.name} after the handshake, got one"
            )

    def _check_awaited(self, requests: tuple[type[Message], ...], spec: MessageSpec) -> None:
        if requests and not any(self._awaited[request] for request in requests):
            raise PeerFault(
                DisconnectReason.UNSOLICITED_REPLY,
                f"{spec.name} is valid only as a reply, but this one was not requested",
            )

    def _on_pong(self, pong: Pong, now: float) -> None:
        if self._ping is None or self._ping[0] != pong.nonce:
            raise PeerFault(
                DisconnectReason.UNSOLICITED_REPLY, "expected a Pong with the last Ping's nonce, got another"
            )
        self.round_trip_seconds = now - self._ping[1]
        best = self.best_round_trip_seconds
        self.best_round_trip_seconds = min(self.round_trip_seconds, best or self.round_trip_seconds)
        self._ping = None


def _answered_by(reply: Message) -> type[Message]:
    """Return the type of request that a reply answers."""
    if isinstance(reply, NotFound):
        return _MISSING_FROM[reply.missing]
    return _ANSWERS[type(reply)][0]
