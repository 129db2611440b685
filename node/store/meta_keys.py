"""Defines the keys of the database table for single values, such as the network id (`Table.META`)."""

from typing import Final

from .interface import Reader
from .schema import Table

NETWORK_KEY: Final = b"network"
"""The database key under which the node stores the id of its network."""
GENESIS_KEY: Final = b"genesis"
"""The database key under which the node stores the genesis, the document that defines its network."""
CHECKPOINT_KEY: Final = b"checkpoint"
"""Store key of the height (u64) of the highest checkpoint that this node ever accepted.

The value stays even if a reorganisation removes the blocks with the votes for that checkpoint.
"""
CHECKPOINT_VOTES_KEY: Final = b"checkpoint-votes-1"
"""Store key of the votes for that checkpoint, as a MessagePack array of statements, while no active block has them.

Without them, a restarted node would be bound by a checkpoint that it cannot show to the nodes of another branch.
"""
PRUNED_KEY: Final = b"pruned"
"""The database key of the height (u64) below which blocks were pruned, that is, lost their image records."""
BASE_KEY: Final = b"base"
"""Store key of the height (u64) of the snapshot that the store was imported from.

The undo data that is needed to disconnect a block exists only for blocks above that height.
"""
WORK_PREFIX: Final = b"work-"
"""Prefix of the database keys that record the chain's cumulative proof of work at every 256th block.

The block's height (u64) follows the prefix. The value is the block's hash and the work (u256).
"""
REFUSED_PREFIX: Final = b"refused-"
"""Prefix of the database keys that name the blocks which the operator refused with `db rollback --refuse`.

The block's hash follows the prefix, and the value is its height (u64). Such a block is stored as invalid,
although it broke no rule.
"""


def stored_number(reader: Reader, key: bytes) -> int:
    """Return the number, such as a block height, that the table `META` has under `key`, or 0 if it has none."""
    return int.from_bytes(reader.get(Table.META, key) or b"", "big")
