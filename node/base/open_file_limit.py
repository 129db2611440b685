"""Raises the process's limit of open files, and derives from it how many connections the HTTP API may hold."""

import sys
from typing import Final

from facechain.system.resources import allow_open_files, open_files_max

WANTED: Final = 65_536
"""How many open files a node asks to be allowed. It asks for the system's hard limit instead if that is lower."""

RESERVED_DESCRIPTORS: Final = 192
"""File descriptors reserved for the store, logs, miners, peers and health checks, and so not given to the API."""

API_CONNECTIONS_MAX: Final = 4_096


def raise_limit() -> int:
    """Raise the soft limit of open files towards the hard limit, and return the resulting limit."""
    allow_open_files(WANTED)
    limit = open_files_max()
    return WANTED if limit == sys.maxsize else limit


def api_connections_max() -> int:
    """Return how many connections the HTTP API may keep open without using up the process's file descriptors.

    Some descriptors are set aside for the rest of the node. The result is at least 16 and at most 4,096.
    """
    return max(min(API_CONNECTIONS_MAX, open_files_max() - RESERVED_DESCRIPTORS), 16)
