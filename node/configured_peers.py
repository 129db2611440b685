"""Tells whether a stopped node has a configured peer, from which it could fetch blocks again after a repair."""

from collections.abc import Mapping
from contextlib import suppress

from facechain.consensus.base.exit_codes import ReportedError
from facechain.node.maintenance.lost_blocks import UNREADABLE, reading_store
from facechain.node.peers.rules.address_entry import AddressEntry
from facechain.node.settings.config import load_config
from facechain.node.settings.last_start import had_peers
from facechain.node.store.schema import Table
from facechain.system.data_dir import DataDir


def has_configured_peers(layout: DataDir, environment: Mapping[str, str]) -> bool:
    """Return whether the last start, the settings or `peers add` have named a peer."""
    if had_peers(layout):
        return True
    with suppress(ReportedError, OSError):
        if load_config(overrides={"data_dir": layout.root}, environment=environment).peers:
            return True
    with suppress(*UNREADABLE), reading_store(layout.store) as reader:
        for _, row in reader.scan(Table.PEERS):
            with suppress(*UNREADABLE):  # the table has other rows too
                if AddressEntry.decode(row).manual:
                    return True
    return False
