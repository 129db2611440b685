"""The reason codes and exceptions for peer connections that fail or end.

An exception's `misbehaviour` flag says whether the peer broke the protocol and may be penalised, or was
merely slow, unreachable or incompatible. Penalties are applied outside this package.
"""

from enum import StrEnum
from typing import Self

from facechain.consensus.base.exit_codes import ExitCode, ReportedError, format_error


class DisconnectReason(StrEnum):
    """Why a connection ended. These codes are sent in Disconnect messages and identify each `WireError`."""

    DONE = "done"
    SHUTDOWN = "shutdown"
    DUPLICATE_CONNECTION = "duplicate-connection"
    TOO_MANY_CONNECTIONS = "too-many-connections"
    MISBEHAVIOUR = "misbehaviour"
    BANNED = "banned"
    # the peer broke the protocol
    UNKNOWN_MESSAGE = "unknown-message"
    OVERSIZED_MESSAGE = "oversized-message"
    MALFORMED_MESSAGE = "malformed-message"
    UNEXPECTED_MESSAGE = "unexpected-message"
    UNSOLICITED_REPLY = "unsolicited-reply"
    RATE_LIMIT = "rate-limit"
    # the peer or the network is too slow, or gone
    SLOW_READER = "slow-reader"
    IDLE_TIMEOUT = "idle-timeout"
    PING_TIMEOUT = "ping-timeout"
    HANDSHAKE_TIMEOUT = "handshake-timeout"
    CONNECTION_LOST = "connection-lost"
    UNREACHABLE = "unreachable"
    CANNOT_LISTEN = "cannot-listen"
    # the handshake failed
    WRONG_NETWORK = "wrong-network"
    VERSION_MISMATCH = "version-mismatch"
    SELF_CONNECTION = "self-connection"
    BAD_HANDSHAKE_SIGNATURE = "bad-handshake-signature"
    CERTIFICATE_MISMATCH = "certificate-mismatch"
    PROTOCOL_ERROR = "protocol-error"


class WireError(ReportedError):
    """Base class of the errors that end a peer connection or prevent one.

    `reason` is a short code: a `DisconnectReason`, or one that the peer sent. `message` explains it to a
    person.
    """

    misbehaviour = False
    exit_code = ExitCode.UNREACHABLE

    def __init__(self, reason: str, message: str, *, advice: str | None = None) -> None:
        super().__init__(reason, message, advice=advice)
        self.reason = str(reason)
        self.message = message

    def __str__(self) -> str:
        return " ".join(format_error(f"{self.reason}: {self.message}", None, None, self.advice).split())

    def again(self) -> Self:
        """Return a copy without a traceback, so that a stored error does not keep stack frames alive."""
        other = type(self).__new__(type(self), *self.args)
        other.__dict__.update(self.__dict__)
        return other


class PeerFault(WireError):
    """The peer broke a rule of the wire protocol on an open connection."""

    misbehaviour = True


class PeerTimeout(WireError):
    """The peer did not read or send in time (slow-reader, idle-timeout or ping-timeout)."""


class ConnectFailed(WireError):
    """Connecting failed: nothing listens at the address, TLS failed, or the server is not a facechain node."""


class ListenFailed(WireError):
    """The peer port cannot be opened."""

    exit_code = ExitCode.REFUSED


class ConnectionClosed(WireError):
    """The connection ended. `by_peer` is True if the peer closed it, and False if this node did or it was lost."""

    def __init__(self, reason: str, message: str, *, by_peer: bool = False) -> None:
        super().__init__(reason, message)
        self.by_peer = by_peer


class HandshakeError(WireError):
    """The handshake failed, so the peer was not authenticated."""

    exit_code = ExitCode.REFUSED


class WrongNetwork(HandshakeError):
    """The peer belongs to another network. `expected` is this node's network id, and `got` is the peer's."""

    def __init__(self, *, expected: bytes, got: bytes) -> None:
        super().__init__(
            DisconnectReason.WRONG_NETWORK,
            f"the nodes are on different networks, {expected.hex()} and {got.hex()}; compare their genesis files",
        )
        self.expected = expected
        self.got = got


class VersionMismatch(HandshakeError):
    """The two nodes have no wire protocol version in common. Each node's versions are given as (lowest, highest)."""

    def __init__(self, *, expected: tuple[int, int], got: tuple[int, int]) -> None:
        super().__init__(
            DisconnectReason.VERSION_MISMATCH,
            f"the nodes support different wire protocol versions, {expected[0]} to {expected[1]} and "
            f"{got[0]} to {got[1]}; upgrade the older node",
        )
        self.expected = expected
        self.got = got


class SelfConnection(HandshakeError):
    """The peer presented this node's own key, usually because the node dialled itself."""

    def __init__(self) -> None:
        super().__init__(
            DisconnectReason.SELF_CONNECTION,
            "both ends have the same node key: the node dialled itself, or node-key.pem was copied",
        )


class AlreadyConnected(HandshakeError):
    """The handshake was stopped because this node is already connected to a peer with the same key.

    Completing it would replace the existing connection.
    """

    def __init__(self, *, node_key: bytes) -> None:
        super().__init__(DisconnectReason.DUPLICATE_CONNECTION, f"node {node_key.hex()} is already connected")
        self.node_key = node_key


class BadHandshakeSignature(HandshakeError):
    """The peer failed to prove that it has the private key for the identity that it claimed."""

    misbehaviour = True

    def __init__(self, *, node_key: bytes) -> None:
        super().__init__(
            DisconnectReason.BAD_HANDSHAKE_SIGNATURE,
            f"the handshake signature of node {node_key.hex()} is not valid",
        )


class CertificateMismatch(HandshakeError):
    """The two sides saw different server certificates, so a proxy or an attacker is intercepting TLS."""

    def __init__(self, *, expected: bytes, got: bytes) -> None:
        super().__init__(
            DisconnectReason.CERTIFICATE_MISMATCH,
            f"the nodes saw different TLS certificates, {expected.hex()} and {got.hex()}; "
            "a proxy or an attacker is intercepting TLS",
        )
        self.expected = expected
        self.got = got


class HandshakeProtocolError(HandshakeError):
    """The peer sent a malformed or out-of-order frame during the handshake."""

    misbehaviour = True

    def __init__(self, message: str) -> None:
        super().__init__(DisconnectReason.PROTOCOL_ERROR, message)


class HandshakeTimeout(HandshakeError):
    """The peer did not finish the handshake in time."""

    def __init__(self, seconds: float) -> None:
        super().__init__(
            DisconnectReason.HANDSHAKE_TIMEOUT, f"the handshake did not finish within {seconds:g} s"
        )


class HandshakeRefused(HandshakeError):
    """The peer ended the handshake; `reason` is the code that it gave."""
