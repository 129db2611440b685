"""Holds what errors and commands need to point a newcomer to the test network or the single server.

Such a user has no genesis file, key or node yet.
"""

from typing import Final

TRIAL_NETWORK: Final = "testnet"
TRIAL_KEY: Final = "producer"
"""The key that signs batches on a test network, unless the user names another."""
OWN_SERVER: Final = (
    'to run your own server, use `facechain network init --name "Our lab" --single-server` '
    "and then `facechain node start`"
)
QUICK_WAY: Final = (
    "for a trial, run `facechain testnet up --mine --keep` and the `export` line that it prints"
)
