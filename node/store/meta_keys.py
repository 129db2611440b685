"""Defines the keys under which the chain state stores single values in `Table.META`."""

from typing import Final

NETWORK_KEY: Final = b"network"
"""Key of the network id."""
GENESIS_KEY: Final = b"genesis"
"""Key of the encoded genesis."""
CHECKPOINT_KEY: Final = b"checkpoint"
"""Store key of the height (u64) of the highest checkpoint that this node ever accepted.

The value stays even if a reorganisation removes the blocks with the votes for that checkpoint.
"""
PRUNED_KEY: Final = b"pruned"
"""Key of the height (u64) below which bodies were pruned."""
BASE_KEY: Final = b"base"
"""Store key of the height (u64) of the snapshot that the store was imported from.

The undo data that is needed to disconnect a block exists only for blocks above that height.
"""
WORK_PREFIX: Final = b"work-"
"""Prefix of the store keys that record the chain's cumulative work at regular heights.

The height (u64) follows the prefix. The value is the block's hash and the work (u256).
"""
