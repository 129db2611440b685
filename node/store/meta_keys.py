"""Defines the keys under which the chain state stores single values in `Table.META`."""

from typing import Final

NETWORK_KEY: Final = b"network"
"""Key of the network id."""
GENESIS_KEY: Final = b"genesis"
"""Key of the encoded genesis."""
CHECKPOINT_KEY: Final = b"checkpoint"
"""Key of the height (u64) of the highest checkpoint ever in force, kept even if its votes are reorganised away."""
PRUNED_KEY: Final = b"pruned"
"""Key of the height (u64) below which bodies were pruned."""
BASE_KEY: Final = b"base"
"""Key of the height (u64) of the snapshot that the store was imported from. Undo data starts above it."""
WORK_PREFIX: Final = b"work-"
"""Key prefix, followed by a height (u64), of a block's hash and chainwork (u256). See `chain.past_headers`."""
