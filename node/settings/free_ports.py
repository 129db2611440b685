"""Chooses free ports for a node whose default ports are taken by another node on the same machine.

The choice is made once, at the first start, and is kept in `ports.toml` in the data directory. That file is
in the format of `config.toml`, and every other source of settings overrides it.
"""

import errno
import random
import socket
from collections.abc import Container
from dataclasses import replace
from typing import Final

from facechain.system.files.atomic_write import write_file

from .config import NodeConfig, render_config
from .last_start import has_opened_ports, note_start
from .value_types import Endpoint

PORTS: Final = range(17_440, 32_768)
"""The ports to choose from.

Operating systems assign higher ports to outgoing connections, so such a port could be taken at a later start.
"""
_ATTEMPTS: Final = 100
_HEADING: Final = "# The default ports were in use when this node first started, so it chose these.\n"


def avoid_taken_ports(config: NodeConfig, named: Container[str]) -> NodeConfig:
    """Replace each default port that is taken with a free port, and return the new settings.

    The chosen ports are saved for later starts. `named` has the names of the settings that the user gave, and
    these are never changed.

    Nothing is changed if the node has run before, or if it has no peer on a loopback address. In those cases
    the port is probably taken by mistake.
    """
    if has_opened_ports(config.layout) or config.layout.ports_file.exists():
        return config
    note_start(config.layout, None)  # if this start fails, the next one is still the first
    if not any(peer.from_this_machine().is_loopback for peer in config.peers):
        return config
    chosen = config
    if "listen" not in named:
        chosen = replace(chosen, listen=_free(config.listen, other_port=config.api.port))
    if "api" not in named:
        chosen = replace(chosen, api=_free(config.api, other_port=chosen.listen.port))
    if changed := [name for name in ("listen", "api") if getattr(chosen, name) != getattr(config, name)]:
        write_file(config.layout.ports_file, (_HEADING + render_config(chosen, changed)).encode())
    return chosen


def _free(wanted: Endpoint, *, other_port: int) -> Endpoint:
    """Return `wanted` if its port is free, and otherwise a free port on the same host.

    The port is chosen at random, so that it is unlikely to be the saved port of a stopped node on this
    machine.
    """
    ports = (wanted.port, *(port for port in random.sample(PORTS, _ATTEMPTS) if port != other_port))
    candidates = (replace(wanted, port=port) for port in ports)
    return next((candidate for candidate in candidates if not _is_taken(candidate)), wanted)


def _is_taken(address: Endpoint) -> bool:
    try:
        socket.create_server((address.host, address.port)).close()
    except OSError as error:
        return error.errno == errno.EADDRINUSE
    return False
