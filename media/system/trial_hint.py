"""What errors and commands know about the test network, for a newcomer who has no genesis file, key or node yet."""

from typing import Final

TRIAL_NETWORK: Final = "testnet"
TRIAL_KEY: Final = "producer"
"""The key that signs batches on a test network, unless the user names another."""
QUICK_WAY: Final = (
    "for a trial, run `facechain testnet up --mine --keep` and the `export` line that it prints"
)
