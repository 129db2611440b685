"""`facechain demo` runs a small network, registers synthetic faces on it and audits them."""

from typing import TYPE_CHECKING

from facechain.old_paths import names_of

if not TYPE_CHECKING:  # a module-level __getattr__ would hide misspelt names from type checkers
    __getattr__ = names_of(__name__)
