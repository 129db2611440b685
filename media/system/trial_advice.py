"""Provides the advice that points a new user to a test network or a single server.

Errors and commands show it to users who have no genesis file, key or node yet.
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
