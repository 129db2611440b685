"""Classifies peer addresses by network group and by scope (loopback, private or public).

An attacker can cheaply get many addresses in one network, but not in many networks. As in Bitcoin, address
book slots and connections are therefore rationed by group. Each loopback or private address is a group of its
own, because a test network or an office has no other kind.
"""

from enum import IntEnum
from functools import lru_cache
from ipaddress import IPv4Address, IPv6Address, ip_address, ip_network
from typing import Final

GROUP_BITS: Final = {4: 16, 6: 32}
"""For each IP version, how many leading bits two public addresses must share to count as one network.

The node limits its connections per network, because an attacker can easily get many addresses in one.
"""

_CACHED: Final = 8_192


class Reach(IntEnum):
    """The scope of an IP address, ordered from narrowest to widest."""

    LOOPBACK = 0
    PRIVATE = 1
    PUBLIC = 2


def host_and_port(host: str, port: int) -> str:
    """Return `HOST:PORT` as `--peers` takes it, with an IPv6 address in brackets."""
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


@lru_cache(maxsize=_CACHED)
def canonical_host(host: str) -> str | None:
    """Return the normalised form of a unicast IP address, or None for a host name or an undialable address."""
    try:
        address: IPv4Address | IPv6Address = ip_address(host)
    except ValueError:
        return None
    if isinstance(address, IPv6Address):
        if address.scope_id is not None:
            return None
        address = address.ipv4_mapped or address
    if address.is_multicast or address.is_unspecified or address == IPv4Address("255.255.255.255"):
        return None
    return str(address)


@lru_cache(maxsize=_CACHED)
def reach_of(host: str) -> Reach | None:
    """Return whether an IP address is loopback, private or public. None for a host name or an undialable address."""
    numeric = canonical_host(host)
    if numeric is None:
        return None
    address = ip_address(numeric)
    if address.is_loopback:
        return Reach.LOOPBACK
    return Reach.PUBLIC if address.is_global else Reach.PRIVATE


@lru_cache(maxsize=_CACHED)
def network_group(host: str) -> str:
    """Return the network that `host` belongs to, so that the node can limit its peers per network.

    For a public IP address, this is its /16 (IPv4) or /32 (IPv6) range. Any other host is a network of its
    own.
    """
    if reach_of(host) is not Reach.PUBLIC:
        return canonical_host(host) or host
    address = ip_address(canonical_host(host) or host)
    return str(ip_network((address, GROUP_BITS[address.version]), strict=False))


def may_advertise(source: str, host: str) -> bool:
    """Return whether to accept the address `host` of another node when the peer at `source` announces it.

    A peer on the internet is not allowed to announce private or loopback addresses. A peer on a private
    network is not allowed to announce loopback addresses. Host names are never accepted from peers, because
    the owner of the DNS entry could direct this node anywhere.
    """
    near, far = reach_of(source), reach_of(host)
    return near is not None and far is not None and far >= near
