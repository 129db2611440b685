"""Hashes all stored files again over time, so that damage is found while a peer still has a good copy.

The files are divided into 256 sections by the first byte of their hash. The current section is saved in the
list of uploads, so a node that restarts often still reaches every file. A damaged file is marked and repaired
in the same way as when a read finds the damage. Images in an S3 bucket are left to the bucket's own checks.
"""

import logging
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

from .combined_store import ImageFolders

BYTES_PER_SECOND: Final = 8 << 20
"""The rate at which files are hashed. It uses a few percent of a core, and a TiB takes a day and a half."""
SMALLEST_FILE_BYTES: Final = 32 << 10
"""The minimum size that a file counts as for the rate limit.

A disk takes longer to find a smaller file than to read it.
"""
SECTIONS: Final = 256
STEP_BYTES: Final = 2 << 20
"""Number of bytes that the node hashes between two pauses."""

_log = logging.getLogger(__name__)


def rehash(folders: ImageFolders) -> Iterator[int]:
    """Check the hash of every file once, beginning where the last pass stopped.

    After each short step, yield the number of bytes to count against the rate limit.
    """
    listed = folders.uploaded.listed
    start = listed.rehash_section()
    for section in (number % SECTIONS for number in range(start, start + SECTIONS)):
        if not listed.is_open:  # the node is stopping
            return
        cost = 0
        for size_bytes in _rehash_section(folders, section):
            cost += size_bytes
            yield max(size_bytes, SMALLEST_FILE_BYTES)
        if cost:
            listed.note_rehash_section((section + 1) % SECTIONS)


def _rehash_section(folders: ImageFolders, section: int) -> Iterator[int]:
    uploads, shared = folders.uploaded, set[bytes]()
    for digest in uploads.section(section):
        with _skipped_if_unreadable():
            yield uploads.check(digest)
    for digest in folders.fetched.section(section):
        with _skipped_if_unreadable():
            yield len(folders.fetched.get(digest) or b"")
    for batch, digest in uploads.listed.attachments_starting_with(section):
        with _skipped_if_unreadable():
            yield from uploads.attached.check_in_steps(batch, digest, shared)


@contextmanager
def _skipped_if_unreadable() -> Iterator[None]:
    try:
        yield
    except OSError as error:
        _log.warning("a stored file could not be checked: %s", error)
