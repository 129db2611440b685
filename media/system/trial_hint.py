"""The advice that errors give a newcomer who has no genesis file, key or node yet."""

from typing import Final

QUICK_WAY: Final = (
    "for a trial, run `facechain testnet up --mine --keep` and the `export` line that it prints"
)
