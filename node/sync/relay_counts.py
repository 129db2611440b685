"""Counters of block and statement relay traffic since the node started.

`body_sync` and `statement_relay` update them, and the HTTP API publishes them. Byte counts cover headers, leaf hashes
and statements, but not message framing.
"""

from dataclasses import dataclass
from typing import Final

from facechain.consensus.base.hashing import HASH_BYTES
from facechain.consensus.block import SEALED_HEADER_BYTES


def leaves_bytes(leaves: int) -> int:
    """Return the size in bytes of a list that identifies statements by hash. `leaves` is the number of hashes."""
    return leaves * HASH_BYTES


def announcement_bytes(leaves: int) -> int:
    """Return the size in bytes of a block announcement that lists the hashes of `leaves` statements."""
    return SEALED_HEADER_BYTES + leaves_bytes(leaves)


@dataclass(slots=True, kw_only=True)
class RelayCounts:
    """Counters of block and statement relay traffic since the node started."""

    blocks: int = 0
    """Number of blocks assembled, whether from an announcement or by download."""
    block_bytes: int = 0
    """Bytes received for blocks: announcements, leaf hashes and statements."""
    announcements: int = 0
    """Number of block announcements received."""
    announcements_known: int = 0
    """Number of announcements received for blocks that were already stored or being connected."""
    statements_reused: int = 0
    """Number of statements in received blocks that were found locally instead of being downloaded."""
    statements_fetched: int = 0
    """Number of statements in received blocks that had to be downloaded."""
    statements_received: int = 0
    """Number of statements received in reply to `GetStatements`, including those needed for blocks."""
    statements_repeated: int = 0
    """Number of received statements that this node already had."""
    statements_sent: int = 0
    statements_sent_again: int = 0
    """Number of statements sent to a peer that had been sent them before."""


COUNTS: Final = (
    ("blocks", "Blocks assembled from announcements or downloads"),
    ("block_bytes", "Bytes received for blocks: announcements, leaf hashes and statements"),
    ("announcements", "Block announcements received"),
    ("announcements_known", "Announcements of blocks that this node already had"),
    ("statements_reused", "Statements of received blocks that needed no download"),
    ("statements_fetched", "Statements of received blocks that had to be downloaded"),
    ("statements_received", "Statements received in reply to requests, including those for blocks"),
    ("statements_repeated", "Statements received that this node already had"),
    ("statements_sent", "Statements sent to peers that asked"),
    ("statements_sent_again", "Statements sent to the same peer more than once"),
)
"""The name of each counter and the help text of its metric."""
