"""Keeps track of the IP addresses of the host name in the setting `advertise`.

Peers accept only numeric addresses from each other. The node therefore looks up its own name, and repeats
that, because a container's name may appear late and its address may change.
"""

import asyncio
import logging
from collections.abc import Callable, Sequence
from typing import Final

from facechain.node.settings.value_types import Endpoint
from facechain.node.wire.address_groups import Reach, canonical_host, reach_of
from facechain.node.wire.name_lookup import look_up

LOOKUP_SECONDS: Final = 30.0
"""Interval between two look-ups of the name."""

_log = logging.getLogger(__name__)


async def follow_name(named: Endpoint, on_change: Callable[[Sequence[tuple[str, int]]], object]) -> None:
    """Look up `named` until cancelled, and pass its (address, port) pairs to `on_change` whenever they differ.

    While a look-up fails, the earlier addresses stay in use.
    """
    known: list[str] = []
    is_warned = False
    while True:
        try:
            hosts = await _addresses_of(named.host)
        except (OSError, UnicodeError) as error:
            if not is_warned:
                _log.warning(
                    "cannot advertise %s: %s; the node will keep trying; check the DNS record and the "
                    "advertise setting",
                    *(named, error),
                )
            is_warned = True
        else:
            is_warned = False
            if hosts != known:
                known = hosts
                _log_addresses(named, hosts)
                on_change([(host, named.port) for host in hosts])
        await asyncio.sleep(LOOKUP_SECONDS)


async def _addresses_of(name: str) -> list[str]:
    hosts = sorted({host for _, address in await look_up(name) if (host := canonical_host(address))})
    if not hosts:
        raise OSError("it has no address that a peer could connect to")
    return hosts


def _log_addresses(named: Endpoint, hosts: Sequence[str]) -> None:
    if all(reach_of(host) is Reach.LOOPBACK for host in hosts):
        _log.warning(
            "%s resolves to %s on this machine, so it is not advertised to other machines; set advertise "
            "to the address at which other machines can reach this node",
            *(named.host, ", ".join(hosts)),
        )
    else:
        _log.info("advertising %s as %s", named, ", ".join(hosts))
