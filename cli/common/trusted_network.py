"""Which network counts: the one that an option names, else the one that the data directory knows."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING

from ...node.client.submitting.authoring import known_network
from .hexadecimal import hash_unless_file

if TYPE_CHECKING:
    from ...node.settings.data_dir import DataDir


def trusted_network(text: str | None, data_dir: DataDir) -> bytes | None:
    """Return the network id that counts, None when nothing names one."""
    from ...node.settings.genesis_file import read_genesis

    if text is None:
        return known_network(data_dir)
    return hash_unless_file(text) or read_genesis(Path(text)).network_id
