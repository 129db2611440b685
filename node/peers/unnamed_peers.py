"""Keeps an upgrade from silently cutting a closed node off from its network.

A node whose API is closed to visitors admits only named peers. If its store dates from before that rule, its settings
may name none of those that it depends on. Its first start then stops, and leaves the choice to the operator.
"""

import socket
from collections.abc import Iterable, Iterator
from contextlib import suppress

from facechain.media.files.image_finder import join_names
from facechain.node.peers.rules.address_entry import AddressEntry, Endpoint
from facechain.node.settings.config import NodeConfig, SettingsError
from facechain.node.settings.exposure import admitting_line, is_closed
from facechain.node.store.interface import Store
from facechain.node.wire.address_groups import host_and_port, network_group

from .persistence import addresses_from_before_upgrade, note_upgrade


def check_peers_are_named(config: NodeConfig, store: Store) -> None:
    """Raise `SettingsError`, only once, if the upgrade makes this node turn away peers that it knows."""
    if not is_closed(config) or config.allow:  # with `allow`, it has always turned the others away
        return
    unnamed = _unnamed(config, addresses_from_before_upgrade(store))
    # The address book has no keys, so each key in the settings may name one of these peers.
    if len(unnamed) <= sum(item.network is None for item in config.mirror_peers):
        return
    note_upgrade(store)
    raise SettingsError(
        "this node is closed to visitors, so it now exchanges blocks and files only with peers that its settings "
        f"name, and they don't name {join_names([host_and_port(*item) for item in unnamed])}",
        advice="start the node again to go on without those peers, or first admit the ones that you trust with "
        f"this line in config.toml: {admitting_line(config, [host for host, _ in unnamed])}",
    )


def _unnamed(config: NodeConfig, entries: list[AddressEntry]) -> list[Endpoint]:
    """Return the addresses of the peers that this node has met, and that its settings neither name nor deny."""
    met = [
        entry.endpoint
        for entry in entries
        if not entry.manual
        if entry.last_success_ms or entry.source_group == network_group(entry.host)
    ]
    if not met:
        return []
    named = [(item.host, item.port) for item in (*config.peers, config.advertise or config.listen)]
    named += [entry.endpoint for entry in entries if entry.manual]
    known = {*named, *_resolved(named)}
    patterns = (*config.mirror_peers, *config.deny)
    return [
        item
        for item in met
        if item not in known and not any(pattern.matches(item[0]) for pattern in patterns)
    ]


def _resolved(endpoints: Iterable[Endpoint]) -> Iterator[Endpoint]:
    for host, port in endpoints:
        with suppress(OSError, UnicodeError):
            yield from ((str(address[0]), port) for *_, address in socket.getaddrinfo(host, port))
