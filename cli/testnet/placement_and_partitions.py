"""Decides where the nodes of a test network run, and how they are cut off from each other for a partition.

`NodeEnvironment` is the interface. `Loopback` runs all nodes on loopback addresses, where there is no packet filter, so
the nodes are made to ban each other instead. The other implementation is in `namespaces`.
"""

import asyncio
import socket
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import Final, Protocol

from facechain.cli.errors import UnreachableError
from facechain.system.platforms import IS_LINUX

from .state_file import NetworkRecord

LOOPBACK: Final = "127.0.0.1"
PARTITIONED: Final = "testnet partition"
"""The reason given for the bans with which test nodes are cut off from each other to simulate a network split.

When the split ends, only the bans with this reason are lifted.
"""
ANSWER_SECONDS: Final = 5.0
"""How long to wait for a node's API when changing its bans. A node that times out is skipped."""


class NodeEnvironment(Protocol):
    """The interface for the place where a test network's nodes run: on loopback addresses, or in network namespaces."""

    def check(self) -> None:
        """Raise CheckFailedError if the place that was created for the network is gone, as after a reboot."""
        ...

    def places(self, name: str) -> tuple[str, str | None]:
        """Return the two addresses (HOST:PORT) on which a new node is to listen: one for peers, and one for its API.

        An API address of None means any free loopback port.
        """
        ...

    def command(self, name: str, command: Sequence[str]) -> list[str]:
        """Return the command line that runs `command` on the host of the node `name`."""
        ...

    def divide(self, record: NetworkRecord, names: Sequence[str]) -> None:
        """Cut the running nodes `names` off from all nodes outside their own group in `record.groups`.

        If there are no groups, they can reach all nodes again.
        """
        ...

    def remove(self) -> None:
        """Delete any system resources that were created for the network. Calling it again does nothing."""
        ...


def environment_of(record: NetworkRecord) -> NodeEnvironment:
    """Return the environment in which the test network `record` runs: loopback addresses or network namespaces."""
    if record.lan is None:
        return Loopback(record)
    from .namespaces import Namespaces

    return Namespaces(record)


class Loopback:
    """Runs all nodes of a test network on loopback addresses. On Linux, each node gets its own 127.x address."""

    def __init__(self, record: NetworkRecord) -> None:
        self._names = list(record.nodes)

    def check(self) -> None:
        """Do nothing, because loopback addresses are always there."""

    def places(self, name: str) -> tuple[str, None]:
        """Return a free loopback address on which the node can listen for peers, and None (any free port) for its API."""
        return _free_address(self._names.index(name) + 1), None

    def command(self, name: str, command: Sequence[str]) -> list[str]:
        """Return `command` unchanged, since all nodes run directly on this machine."""
        return list(command)

    def divide(self, record: NetworkRecord, names: Sequence[str]) -> None:
        """Split the network into the groups of `record`, by making each node in `names` ban the nodes of other groups.

        A ban disconnects at once. Bans from an earlier split are lifted.
        """
        from facechain.node.keys.node_key import open_node_key

        keys = {name: open_node_key(record.data_dir(name).root).public.hex() for name in record.nodes}
        asyncio.run(
            _set_all_bans(record, {name: {keys[other] for other in record.beyond(name)} for name in names})
        )

    def remove(self) -> None:
        """Do nothing, because a test network on loopback addresses leaves no system resources to clean up."""


async def _set_all_bans(record: NetworkRecord, beyond: Mapping[str, set[str]]) -> None:
    await asyncio.gather(*(_set_bans(record, name, keys) for name, keys in beyond.items()))


async def _set_bans(record: NetworkRecord, name: str, keys: set[str]) -> None:
    from facechain.client.base.low_level_client import NodeApi
    from facechain.node.api.base.limits import BAN_SECONDS_MAX

    if (url := record.nodes[name].url) is None:
        return
    admin_token = record.data_dir(name).admin_token_file.read_text(encoding="utf-8").strip()
    # A suspended node does not answer. The others ban it meanwhile, and `thaw` updates its bans later.
    with suppress(UnreachableError):
        async with NodeApi(url, token=record.api_token(name), request_seconds=ANSWER_SECONDS) as reader:
            bans = (await reader.get("/v1/bans"))["bans"]
        async with NodeApi(url, token=admin_token, request_seconds=ANSWER_SECONDS) as client:
            present = {ban["peer"] for ban in bans if ban["reason"] == PARTITIONED}
            for key in present - keys:
                await client.call("DELETE", "/v1/bans", query={"peer": key})
            for key in keys - present:
                content = {"peer": key, "reason": PARTITIONED, "seconds": BAN_SECONDS_MAX}
                await client.call("POST", "/v1/bans", content=content)


def _free_address(number: int) -> str:
    """Return a currently free HOST:PORT for node `number` (from 1). On Linux, each node gets its own IP address."""
    host = f"127.0.{number >> 8}.{number & 0xFF}" if IS_LINUX else LOOPBACK
    with socket.socket() as place:
        place.bind((host, 0))
        return f"{host}:{place.getsockname()[1]}"
