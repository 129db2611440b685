"""Opens connections to one server: through the user's proxy if that works, and otherwise directly."""

from __future__ import annotations

import asyncio
import ipaddress
import ssl
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from functools import cached_property
from typing import Final, TypeAlias

from facechain.node.wire.stall_limit import Stalled, stall_limit

from .connection_errors import NoRoute

READ_BYTES: Final = 2**18
RACE_SECONDS: Final = 0.25
"""The Happy Eyeballs delay, after which the host's next address is tried in parallel."""
TLS_TIME_FACTOR: Final = 3
"""The factor by which the connection timeout is extended for TLS.

The handshake needs extra round trips, which may queue behind other transfers on a slow connection.
"""

Streams: TypeAlias = tuple[asyncio.StreamReader, asyncio.StreamWriter]


class Connector:
    """Connects to one server, and remembers whether the proxy or a direct connection worked."""

    def __init__(self, host: str, port: int, *, is_secure: bool, seconds: float) -> None:
        self._host, self._port, self._is_secure = host, port, is_secure
        self._seconds = seconds * TLS_TIME_FACTOR if is_secure else seconds
        self._proxy: str | None = None
        self._prefers_direct = False
        if is_secure:
            from .proxy_tunnel import proxy_for

            self._proxy = proxy_for(host, port)

    @cached_property
    def _tls(self) -> ssl.SSLContext:
        from facechain.system.authorities import client_context

        return client_context()

    async def connect(self) -> Streams:
        """Return a new connection. Raises OSError."""
        if self._proxy is None:
            return await self._directly()
        errors: dict[bool, OSError] = {}
        for is_direct in (self._prefers_direct, not self._prefers_direct):
            try:
                streams = await (self._directly() if is_direct else self._through(self._proxy))
            except OSError as error:
                errors[is_direct] = error
            else:
                self._prefers_direct = is_direct
                return streams
        for failure in errors.values():
            if isinstance(failure, ssl.SSLCertVerificationError):
                raise failure
        raise NoRoute(by_proxy=errors[False], directly=errors[True])

    @property
    def uses_proxy(self) -> bool:
        """Whether the last connection went through the proxy."""
        return self._proxy is not None and not self._prefers_direct

    async def bypass_proxy(self) -> bool:
        """Try a direct connection, and stop using the proxy if it works. Return whether it worked."""
        try:
            _, writer = await self._directly()
        except OSError:
            return False
        writer.transport.abort()
        self._proxy = None
        return True

    async def _directly(self) -> Streams:
        async with _time_limit(self._seconds):
            return await self._open(self._host, self._port, is_secure=self._is_secure)

    async def _through(self, address: str) -> Streams:
        from .proxy_tunnel import open_tunnel, read_proxy

        proxy, port = read_proxy(address)
        async with _time_limit(self._seconds):
            reader, writer = await self._open(proxy.hostname or "", port, is_secure=proxy.scheme == "https")
            try:
                await open_tunnel(reader, writer, proxy, self._host, self._port)
                await writer.start_tls(self._tls, server_hostname=self._host)
            except BaseException:
                writer.transport.abort()
                raise
        return reader, writer

    async def _open(self, host: str, port: int, *, is_secure: bool) -> Streams:
        tls = self._tls if is_secure else None
        return await asyncio.open_connection(
            host, port, ssl=tls, limit=READ_BYTES, happy_eyeballs_delay=_race_seconds(host)
        )


@asynccontextmanager
async def _time_limit(seconds: float) -> AsyncIterator[None]:
    """Raise TimeoutError after `seconds`, not counting the time in which this process was blocked or suspended.

    A plain timeout would expire during such a pause, although the system has long made the connection.
    """
    try:
        async with stall_limit(seconds, lambda: 0):
            yield
    except Stalled:
        raise TimeoutError from None


def _race_seconds(host: str) -> float | None:
    """Return None for an IP address. It needs no race, and asyncio does not close the winner of a cancelled one."""
    try:
        ipaddress.ip_address(host)
    except ValueError:
        return RACE_SECONDS
    return None
