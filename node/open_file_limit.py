"""Raises the process's limit of open files, and derives from it how many connections the HTTP API may hold."""

from __future__ import annotations

import resource
from typing import Final

WANTED: Final = 65_536
"""How many open files a node asks to be allowed. It asks for the system's hard limit instead if that is lower."""

RESERVED_DESCRIPTORS: Final = 192
"""File descriptors reserved for the store, logs, miners, peers and health checks, and so not given to the API."""

API_CONNECTIONS_MAX: Final = 4_096


def raise_limit() -> int:
    """Raise the soft limit of open files towards the hard limit, and return the resulting limit."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    wanted = WANTED if hard == resource.RLIM_INFINITY else min(WANTED, hard)
    if soft == resource.RLIM_INFINITY or soft >= wanted:
        return WANTED if soft == resource.RLIM_INFINITY else soft
    resource.setrlimit(resource.RLIMIT_NOFILE, (wanted, hard))
    return wanted


def api_connections_max() -> int:
    """Return how many connections the HTTP API may keep open without using up the process's file descriptors.

    Some descriptors are set aside for the rest of the node. The result is at least 16 and at most 4,096.
    """
    soft, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
    if soft == resource.RLIM_INFINITY:
        return API_CONNECTIONS_MAX
    return max(min(API_CONNECTIONS_MAX, soft - RESERVED_DESCRIPTORS), 16)
