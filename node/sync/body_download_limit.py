"""Limits the total size of the block bodies being downloaded, across all peers.

A requested body counts with its full size, or as one chunk while its size is unknown. A partial body with no
pending request counts with the bytes received so far. One body is always allowed, however large.
"""

from collections.abc import Container, Mapping
from typing import Final

from facechain.node.wire.limits import CHUNK_BYTES

from .body_assembly import BodyAssembly

UNKNOWN_BODY_BYTES: Final = CHUNK_BYTES
"""Size in bytes assumed for a block body whose real size is not known yet.

It equals the most that a peer can send in one reply.
"""


def expected_bytes(assembly: BodyAssembly) -> int:
    """Return the full size of a block body, or an estimate if its size is not yet known."""
    return UNKNOWN_BODY_BYTES if assembly.leaves is None else assembly.byte_count


class BodyBudget:
    """Enforces the limit on the total bytes of block bodies being downloaded."""

    def __init__(
        self, assemblies: Mapping[bytes, BodyAssembly], asked: Container[bytes], limit_bytes: int
    ) -> None:
        """Limit the block bodies being downloaded to `limit_bytes` in total.

        `assemblies` maps block hashes to partly downloaded bodies. `asked` contains the hashes of the blocks
        with a pending request.
        """
        self._assemblies = assemblies
        self._asked = asked
        self._limit_bytes = limit_bytes

    def has_room(self, assembly: BodyAssembly) -> bool:
        """Return whether this block body can be requested without exceeding the size limit on all downloads together."""
        total, others = expected_bytes(assembly), 0
        for block_hash, other in self._assemblies.items():
            if other is assembly:
                continue
            if block_hash in self._asked:
                others += 1
                total += max(expected_bytes(other), other.received_bytes)
            else:
                total += other.received_bytes
        return not others or total <= self._limit_bytes
