"""The outbox: the folder on disk in which batches wait until they are sent, and which remembers what a key has signed."""

from typing import TYPE_CHECKING

from facechain.old_paths import names_of

if not TYPE_CHECKING:
    __getattr__ = names_of(__name__)
