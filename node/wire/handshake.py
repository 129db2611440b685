"""The handshake that authenticates both nodes and binds their identities to the TLS connection.

Each side sends a Hello and then a Proof. The Proof is a signature over both Hellos (nonces, keys, network,
versions and roles) and the hash of the server's TLS certificate as that side saw it. A man in the middle must
use its own certificate, so the hashes differ and both sides refuse. The class `Handshake` implements both
sides, and leaves all network I/O to its caller.

    initiator  Hello ─────────────►
               ◄───────────── Hello  responder
               Proof ─────────────►
               ◄───────────── Proof
"""

import hmac
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

from facechain.consensus.base.errors import DecodeError
from facechain.consensus.base.hashing import sha256
from facechain.consensus.base.signing import NodeKey, Purpose, verify_signature

from .codec import decode, disconnect_frame, encode
from .errors import (
    AlreadyConnected,
    BadHandshakeSignature,
    CertificateMismatch,
    HandshakeError,
    HandshakeProtocolError,
    HandshakeRefused,
    PeerFault,
    SelfConnection,
    VersionMismatch,
    WrongNetwork,
)
from .messages import Disconnect, HandshakeRole, Hello, Message, Proof, Service

PROTOCOL_VERSIONS: Final = (5, 5)
"""The lowest and highest wire protocol versions that this software supports."""

_PURPOSE: Final = {
    HandshakeRole.INITIATOR: Purpose.HANDSHAKE_INITIATOR,
    HandshakeRole.RESPONDER: Purpose.HANDSHAKE_RESPONDER,
}
_OTHER: Final = {
    HandshakeRole.INITIATOR: HandshakeRole.RESPONDER,
    HandshakeRole.RESPONDER: HandshakeRole.INITIATOR,
}


@dataclass(frozen=True, slots=True, kw_only=True)
class LocalNode:
    """This node's identity and the details that it announces in a handshake."""

    key: NodeKey
    network_id: bytes
    user_agent: str
    listen_port: int = 0
    """The port on which this node accepts peers, or 0 if it accepts none."""
    services: Service = Service.BODIES | Service.RELAY
    versions: tuple[int, int] = PROTOCOL_VERSIONS
    avoids: Callable[[bytes], bool] = lambda _node_key: False
    """A function that is given a peer's public key, and returns True to refuse a second connection to that peer.

    The handshake then stops before this node proves its identity. The peer therefore keeps the existing
    connection instead of replacing it.
    """


@dataclass(frozen=True, slots=True, kw_only=True)
class HandshakeResult:
    """The identity and announced details of a peer that completed the handshake."""

    node_key: bytes
    """The peer's Ed25519 public key (32 bytes), which is its identity."""
    version: int
    """The highest wire protocol version that both nodes support."""
    user_agent: str
    services: Service
    listen_port: int
    role: HandshakeRole
    """The peer's side of the connection: `INITIATOR` if the peer dialled this node, otherwise `RESPONDER`."""


@dataclass(frozen=True, slots=True, kw_only=True)
class HelloReceived:
    """Handshake event: the peer's Hello was accepted, but its identity is not authenticated yet."""

    hello: Hello


@dataclass(frozen=True, slots=True, kw_only=True)
class HandshakeDone:
    """Handshake event: the peer has proved its identity. No more frames may be passed to the handshake."""

    result: HandshakeResult


HandshakeEvent = HelloReceived | HandshakeDone


class Handshake:
    """One side of the handshake. Pass each frame to `receive`, then send what `frames_to_send` returns.

    If `receive` raises a `HandshakeError`, `frames_to_send` still returns the frames that explain the refusal
    to the peer. `nonce` must be 32 fresh random bytes. `certificate_hash` is the SHA-256 of the server's DER
    certificate: the responder's own, or the one that the initiator received.
    """

    def __init__(
        self, *, role: HandshakeRole, local: LocalNode, nonce: bytes, certificate_hash: bytes
    ) -> None:
        self._role = role
        self._local = local
        self._certificate_hash = certificate_hash
        self._hello = Hello(
            version_min=local.versions[0],
            version_max=local.versions[1],
            network_id=local.network_id,
            node_key=local.key.public,
            nonce=nonce,
            role=role,
            listen_port=local.listen_port,
            services=int(local.services),
            user_agent=local.user_agent,
        )
        # Encoded at once: a user agent that is too long is this node's error, not the peer's.
        self._hello_frame = encode(self._hello)
        self._peer_hello: Hello | None = None
        self._ended = False
        self._outbox: deque[bytes] = deque()
        if role is HandshakeRole.INITIATOR:
            self._outbox.append(self._hello_frame)

    def frames_to_send(self) -> list[bytes]:
        """Remove and return the frames that are waiting to be sent, in order."""
        frames = list(self._outbox)
        self._outbox.clear()
        return frames

    def receive(self, frame: bytes) -> list[HandshakeEvent]:
        """Process one frame from the peer, and return the resulting events.

        Raises:
            HandshakeError: the handshake failed, and the caller must close the connection.
        """
        try:
            return self._receive(frame)
        except HandshakeError as error:
            self._ended = True
            if not isinstance(error, HandshakeRefused):
                self._outbox.append(disconnect_frame(error.reason, error.message))
            raise

    def _receive(self, frame: bytes) -> list[HandshakeEvent]:
        if self._ended:
            raise HandshakeProtocolError("expected no frame after the end of the handshake, got one")
        message = _decode(frame)
        if isinstance(message, Disconnect):
            raise HandshakeRefused(message.reason, f"the peer ended the handshake: {message.detail}")
        if self._peer_hello is None:
            if not isinstance(message, Hello):
                raise HandshakeProtocolError(f"expected Hello, got {type(message).__name__}")
            return self._on_hello(message)
        if not isinstance(message, Proof):
            raise HandshakeProtocolError(f"expected Proof, got {type(message).__name__}")
        return self._on_proof(message, self._peer_hello)

    def _on_hello(self, hello: Hello) -> list[HandshakeEvent]:
        if self._role is HandshakeRole.RESPONDER:
            # Sent even if the peer is refused below, so that its error can name both networks or versions.
            self._outbox.append(self._hello_frame)
        if hello.role is not _OTHER[self._role]:
            raise HandshakeProtocolError(
                f"expected role {_OTHER[self._role].name.lower()}, got {hello.role.name.lower()}"
            )
        if hello.network_id != self._local.network_id:
            raise WrongNetwork(expected=self._local.network_id, got=hello.network_id)
        _agree(self._local.versions, (hello.version_min, hello.version_max))
        if hello.node_key == self._local.key.public:
            raise SelfConnection
        if self._local.avoids(hello.node_key):
            raise AlreadyConnected(node_key=hello.node_key)
        self._peer_hello = hello
        signature = self._local.key.sign(
            _PURPOSE[self._role], self._local.network_id, *self._signed_parts(hello, self._certificate_hash)
        )
        proof = Proof(certificate_hash=self._certificate_hash, signature=signature)
        self._outbox.append(encode(proof))
        return [HelloReceived(hello=hello)]

    def _on_proof(self, proof: Proof, hello: Hello) -> list[HandshakeEvent]:
        if not hmac.compare_digest(proof.certificate_hash, self._certificate_hash):
            raise CertificateMismatch(expected=self._certificate_hash, got=proof.certificate_hash)
        if not verify_signature(
            hello.node_key,
            proof.signature,
            _PURPOSE[hello.role],
            self._local.network_id,
            *self._signed_parts(hello, proof.certificate_hash),
        ):
            raise BadHandshakeSignature(node_key=hello.node_key)
        self._ended = True
        result = HandshakeResult(
            node_key=hello.node_key,
            version=_agree(self._local.versions, (hello.version_min, hello.version_max)),
            user_agent=hello.user_agent,
            services=Service(hello.services),
            listen_port=hello.listen_port,
            role=hello.role,
        )
        return [HandshakeDone(result=result)]

    def _signed_parts(self, peer: Hello, certificate_hash: bytes) -> tuple[bytes, ...]:
        """Return the values that each node signs to prove its identity in the handshake.

        They are both nodes' nonces and public keys, the hash of the TLS certificate, and the hashes of both
        Hello messages. In each pair, the node that opened the connection comes first. All values have a fixed
        size.
        """
        hellos = (self._hello, peer) if self._role is HandshakeRole.INITIATOR else (peer, self._hello)
        initiator, responder = hellos
        return (
            initiator.nonce,
            responder.nonce,
            initiator.node_key,
            responder.node_key,
            certificate_hash,
            sha256(encode(initiator)),
            sha256(encode(responder)),
        )


def _decode(frame: bytes) -> Message:
    try:
        return decode(frame)
    except (DecodeError, PeerFault) as error:
        raise HandshakeProtocolError(f"expected a handshake frame, got {error.message}") from error


def _agree(ours: tuple[int, int], theirs: tuple[int, int]) -> int:
    """Return the highest wire protocol version that both nodes support, given each one's (lowest, highest)."""
    version = min(ours[1], theirs[1])
    if version < max(ours[0], theirs[0]):
        raise VersionMismatch(expected=ours, got=theirs)
    return version
