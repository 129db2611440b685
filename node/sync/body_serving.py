"""Answers peers' requests for block bodies from a bounded cache of encoded bodies.

A body that is fetched in chunks, or by several peers, is thus read from the store and encoded only once.
"""

from collections import OrderedDict
from collections.abc import Callable
from dataclasses import dataclass

from facechain.consensus.block import Block
from facechain.node.wire.limits import MAX_BODY_LEAVES
from facechain.node.wire.messages import BodyChunk, GetBody, GetLeaves, Leaves, Missing, NotFound
from facechain.node.wire.reply_packing import cut_body_chunk

from .actions import Action, PeerId, Punish, Send

SERVED_BYTES_MAX = 48 * 2**20
"""Size limit of the cache of encoded bodies. The most recently used body is kept even if it is larger."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ServedBody:
    """A block body with its statements encoded, ready to be sent to peers."""

    block_hash: bytes
    leaves: tuple[bytes, ...]
    byte_count: int
    statements: tuple[bytes, ...]

    @classmethod
    def of(cls, block: Block) -> ServedBody:
        """Encode a block's body."""
        return cls(
            block_hash=block.hash,
            leaves=block.body.leaves(),
            byte_count=block.body.byte_count(),
            statements=tuple(statement.encode() for statement in block.body.statements),
        )

    def chunk(self, start: int, *, with_leaves: bool) -> BodyChunk:
        """Return one network message with as many of the block's statements as fit, beginning at position `start`.

        With `with_leaves`, the message also lists the Merkle leaf hashes of all the block's statements.
        Raises `ValueError` if `start` is beyond the last statement.
        """
        return cut_body_chunk(
            block_hash=self.block_hash,
            leaves=self.leaves if with_leaves else (),
            byte_count=self.byte_count,
            statements=self.statements,
            start=start,
        )


class ServedBodies:
    """Answers peers' requests for block bodies, and caches the most recently requested bodies in encoded form."""

    def __init__(self, block: Callable[[bytes], Block | None], max_bytes: int = SERVED_BYTES_MAX) -> None:
        """`block` loads a stored block by its hash, and must be thread-safe."""
        self._block = block
        self._max_bytes = max_bytes
        self._bytes = 0
        self._bodies: OrderedDict[bytes, ServedBody] = OrderedDict()

    def __contains__(self, block_hash: object) -> bool:
        return block_hash in self._bodies

    def load(self, block_hash: bytes) -> ServedBody | None:
        """Read and encode a block body without caching it. This method is thread-safe."""
        block = self._block(block_hash)
        return None if block is None else ServedBody.of(block)

    def keep(self, body: ServedBody) -> None:
        """Add a body to the cache, evicting the least recently used ones if necessary."""
        if body.block_hash not in self._bodies:
            self._bodies[body.block_hash] = body
            self._bytes += body.byte_count
        while self._bytes > self._max_bytes and len(self._bodies) > 1:
            _, oldest = self._bodies.popitem(last=False)
            self._bytes -= oldest.byte_count

    def answer(self, peer: PeerId, message: GetBody) -> Action:
        """Answer a peer's request for the statements of a block, from a given position onwards.

        The answer is `NotFound` if this node lacks the block's body. A peer that asks for a position beyond
        the last statement is punished.
        """
        body = self.get(message.block_hash)
        if body is None:
            return Send(peer, NotFound(missing=Missing.BODY, hashes=(message.block_hash,)))
        count = len(body.statements)
        if message.start and message.start >= count:
            detail = f"GetBody: expected a start below {count}, got {message.start}"
            return Punish(peer, "bad-start", detail)
        return Send(peer, body.chunk(message.start, with_leaves=message.with_leaves))

    def answer_leaves(self, peer: PeerId, message: GetLeaves) -> Action:
        """Answer a peer's request for the Merkle leaf hashes of a block's statements.

        The answer is `NotFound` if this node lacks the body, or if there are too many hashes for one message.
        """
        body = self.get(message.block_hash)
        if body is None or len(body.leaves) > MAX_BODY_LEAVES:
            return Send(peer, NotFound(missing=Missing.LEAVES, hashes=(message.block_hash,)))
        answer = Leaves(block_hash=body.block_hash, byte_count=body.byte_count, leaves=body.leaves)
        return Send(peer, answer)

    def get(self, block_hash: bytes) -> ServedBody | None:
        """Return an encoded body from the cache or the store, or None if this node does not have it."""
        body = self._bodies.get(block_hash)
        if body is None:
            body = self.load(block_hash)
            if body is not None:
                self.keep(body)
        else:
            self._bodies.move_to_end(block_hash)
        return body
