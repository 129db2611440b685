"""`facechain testnet` runs a network of several node processes on this machine."""

from typing import TYPE_CHECKING

from facechain.old_paths import names_of

if not TYPE_CHECKING:  # a module-level __getattr__ would hide misspelt names from type checkers
    __getattr__ = names_of(__name__)
