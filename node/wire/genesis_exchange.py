"""Defines the frames with which a peer sends the genesis to a new node.

The new node opens a WebSocket at /genesis, and both sides run the usual handshake with a network id of zeros.
The handshake authenticates the new node's key, so the peer can apply its allow list, deny list and bans. The
peer then sends one frame, which is either the genesis or a Disconnect. `transport` does the I/O.
"""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Final, cast

from facechain.consensus.base.errors import DecodeError
from facechain.consensus.params import Genesis

from .codec import decode, disconnect_frame
from .errors import HandshakeProtocolError, HandshakeRefused, PeerFault
from .limits import HASH_BYTES
from .messages import BY_TYPE, Disconnect

GENESIS_PATH: Final = "/genesis"
ANY_NETWORK: Final = bytes(HASH_BYTES)
"""The network id used in the handshake at /genesis.

No real network has this id, so the signatures of that handshake are not valid on any network.
"""


@dataclass(frozen=True, slots=True, kw_only=True)
class GenesisOffer:
    """The genesis that a node hands out, and the rule that decides who gets it."""

    encoded: bytes
    """The result of `Genesis.encode`."""
    refusal: Callable[[str, bytes], tuple[str, str] | None]
    """Takes a new node's IP address and node key. Returns the code and text of a refusal, or None to admit it."""

    def frame_for(self, host: str, node_key: bytes) -> bytes:
        """Return the answer to a new node that has proved its key."""
        refusal = self.refusal(host, node_key)
        return self.encoded if refusal is None else disconnect_frame(*refusal)


def read_genesis_frame(frame: bytes) -> Genesis:
    """Decode a peer's answer, and verify the administrators' signatures in it.

    Raises:
        HandshakeRefused: the peer does not admit this node.
        HandshakeProtocolError: the frame is no valid genesis.
    """
    is_refusal = frame.startswith(bytes((BY_TYPE[Disconnect].number,)))
    try:
        answer = decode(frame) if is_refusal else Genesis.decode(frame)
    except (DecodeError, PeerFault) as error:
        raise HandshakeProtocolError(f"the peer did not send a valid genesis: {error}") from error
    if isinstance(answer, Disconnect):
        raise HandshakeRefused(answer.reason, f"the peer refused: {answer.detail}")
    return cast("Genesis", answer)
