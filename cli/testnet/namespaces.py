"""Runs each node of a test network in its own Linux network namespace, which acts as a simulated host.

The network can then be split by making the hosts drop each other's packets. This module assigns nodes to the
hosts that `simulated_hosts` creates, and removes hosts that earlier networks left behind.
"""

import os
import shlex
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from typing import Final

from facechain.cli.common.output import say
from facechain.cli.errors import CheckFailedError, CommandError
from facechain.consensus.base.steps import Command, Step
from facechain.system.signals import uninterrupted

from .simulated_hosts import Host, Lan, lan_lock, numbers_in_use, require
from .state_file import NetworkRecord

PEER_PORT: Final = 7440
API_PORT: Final = 7441


class Namespaces:
    """Runs each node of a test network in its own Linux network namespace.

    It implements `NodeEnvironment`, the interface for the place where a test network's nodes run.
    """

    def __init__(self, record: NetworkRecord) -> None:
        if record.lan is None:
            raise ValueError("this test network runs on loopback, not in network namespaces")
        self._lan = Lan(number=record.lan)
        self._root = record.root
        self._names = list(record.nodes)

    def _is_own(self) -> bool:
        """Return whether the LAN was created for this network. After a reboot, another one may have its number."""
        owner = self._lan.owner
        return bool(owner) and os.path.realpath(str(owner)) == os.path.realpath(self._root)

    def check(self) -> None:
        """Raise CheckFailedError unless the network's own namespaces all exist."""
        needed = {self._host(name).namespace for name in self._names}
        if not self._is_own() or not needed.issubset(self._lan.namespaces()):
            folder = f"--dir {shlex.quote(str(self._root))}"
            raise CheckFailedError(
                f"the namespaces of the test network in {self._root} are gone, as happens at a reboot",
                advice=Step(
                    "remove the network with ",
                    Command(f"facechain testnet down {folder}"),
                    ", and start a new one with ",
                    Command(f"facechain testnet up --namespaces {folder}"),
                ),
            )

    def _host(self, name: str) -> Host:
        return self._lan.host(name, self._names.index(name))

    def places(self, name: str) -> tuple[str, str]:
        """Return the two addresses on which the node `name` listens: one for peers, and one for the HTTP API.

        Both are the IP address of the node's namespace, with the default port.
        """
        address = self._host(name).address
        return f"{address}:{PEER_PORT}", f"{address}:{API_PORT}"

    def command(self, name: str, command: Sequence[str]) -> list[str]:
        """Return the command line that runs `command` in the namespace of the node `name`."""
        return self._host(name).inside(*command)

    def divide(self, record: NetworkRecord, names: Sequence[str]) -> None:
        """Split the network as `record.groups` says, by making each node's host drop packets from other groups.

        The hosts of stopped nodes are updated too.
        """
        for name in record.nodes:
            host = self._host(name)
            host.let_in()
            if beyond := record.beyond(name):
                host.shut_out([self._host(other).address for other in beyond])

    def remove(self) -> None:
        """Delete the network's namespaces and bridge, but never those of another network."""
        with lan_lock():
            if self._is_own() or (self._lan.owner is None and not self._lan.processes()):
                self._lan.remove()


@contextmanager
def create_hosts(record: NetworkRecord) -> Iterator[NetworkRecord]:
    """Give each node of a test network its own simulated host (a network namespace) on a new virtual LAN.

    Yields `record` with that LAN's number filled in. The hosts are removed if the `with` block raises.
    Namespaces left behind by earlier networks are removed first. Each node is configured to accept admin
    requests from the real machine's address. Raises RefusedError if namespaces cannot be created here.
    """
    require()
    with lan_lock():
        _clear_leftovers()
        lan = Lan.claim(str(record.root))
        try:
            for place, name in enumerate(record.nodes):
                lan.add(name, place)
                with record.data_dir(name).config_file.open("a", encoding="utf-8") as settings:
                    settings.write(f'api_admin = ["{lan.own_address}"]\n')
            yield replace(record, lan=lan.number)
        except BaseException:
            with uninterrupted():
                lan.remove()
            raise


def _clear_leftovers() -> None:
    """Delete network namespaces that earlier test networks left behind. If processes still run in one, only report it."""
    for number in numbers_in_use():
        lan = Lan(number=number)
        owner = lan.owner
        if owner and _is_known(Path(owner), number):
            continue
        what = (
            f"namespaces {lan.interface}-* of a test network that no longer exists ({owner or 'no folder'})"
        )
        processes = lan.processes()
        if processes:
            say(f"not removed: {what}; these processes still use them: {', '.join(map(str, processes))}")
            continue
        lan.remove()
        say(f"removed: {what}")


def _is_known(root: Path, number: int) -> bool:
    try:
        return NetworkRecord.load(root).lan == number
    except CommandError:
        return False
