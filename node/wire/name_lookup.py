"""Looks up host names without occupying the event loop's thread pool.

A look-up cannot be interrupted, and takes tens of seconds if the name server is silent. In the shared pool, a few of
them would stop the node from serving blocks and files, and from exiting. So each name gets a daemon thread of its
own, which all callers share while it runs. Only the operator can give the node names, which bounds the threads.
"""

import asyncio
import socket
import threading
from concurrent.futures import Future
from typing import Final

from aiohttp.abc import AbstractResolver, ResolveResult

HostAddress = tuple[socket.AddressFamily, str]

_running: Final[dict[tuple[str, int], Future[list[HostAddress]]]] = {}
_lock: Final = threading.Lock()


async def look_up(host: str, *, flags: int = 0) -> list[HostAddress]:
    """Return the addresses of a host in the system's order of preference. `flags` are those of getaddrinfo(3).

    Raises:
        OSError: the name is unknown, or no name server responded.
        UnicodeError: the name is malformed.
    """
    with _lock:
        if (result := _running.get((host, flags))) is None:
            result = Future()
            result.set_running_or_notify_cancel()  # so that a caller who gives up cannot cancel it for the others
            threading.Thread(
                target=_run, args=(host, flags, result), name="name look-up", daemon=True
            ).start()
            _running[host, flags] = result
    return await asyncio.wrap_future(result)


def _run(host: str, flags: int, result: Future[list[HostAddress]]) -> None:
    try:
        try:
            entries = socket.getaddrinfo(host, None, type=socket.SOCK_STREAM, flags=flags)
        finally:
            with _lock:
                del _running[host, flags]
    except (OSError, ValueError) as error:
        result.set_exception(error)
    else:
        result.set_result([(family, _with_scope(address)) for family, *_, address in entries])


def _with_scope(address: tuple[object, ...]) -> str:
    """Return the IP address of a socket address. A link-local one keeps the number of its interface."""
    host, _port, *ipv6 = address
    return f"{host}%{ipv6[-1]}" if ipv6 and ipv6[-1] else str(host)


class PeerResolver(AbstractResolver):
    """Finds the addresses of one peer's name for aiohttp, except those that the caller has ruled out."""

    def __init__(self) -> None:
        self.is_unanswered = False
        """Whether a look-up has begun and not returned, which tells a silent name server from a silent peer."""
        self._addresses: list[HostAddress] | None = None

    def rule_out(self, host: str) -> bool:
        """Stop offering the address `host`. Return whether it was offered, and others remain."""
        before = self._addresses or []
        self._addresses = [item for item in before if item[1] != host]
        return 0 < len(self._addresses) < len(before)

    def offers_only_this_machine(self) -> bool:
        """Return whether all the remaining addresses are this machine's own. Only such an address can be bound."""
        try:
            for family, address in self._addresses or ():
                if address != "::1":  # the hosts file may list it although IPv6 is turned off
                    with socket.socket(family, socket.SOCK_DGRAM) as probe:
                        probe.bind((address, 0))
        except OSError:
            return False
        return True

    async def resolve(
        self, host: str, port: int = 0, family: socket.AddressFamily = socket.AF_UNSPEC
    ) -> list[ResolveResult]:
        if self._addresses is None:
            self.is_unanswered = True
            self._addresses = await look_up(host, flags=socket.AI_ADDRCONFIG)
            self.is_unanswered = False
        flags = socket.AI_NUMERICHOST | socket.AI_NUMERICSERV
        return [
            ResolveResult(hostname=host, host=address, port=port, family=kind, proto=0, flags=flags)
            for kind, address in self._addresses
            if family in {socket.AF_UNSPEC, kind}
        ]

    async def close(self) -> None:
        """Do nothing, because a look-up cannot be stopped."""
