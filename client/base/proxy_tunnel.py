"""Reads HTTPS_PROXY and NO_PROXY, and opens a tunnel through that proxy with CONNECT (RFC 9110, 9.3.6).

TLS runs inside the tunnel, so the proxy sees neither the token nor any image. No message has the variable's value,
because a badly escaped password can appear in any part of it.
"""

from __future__ import annotations

import asyncio
import base64
import os
from contextlib import suppress
from http import HTTPStatus
from ipaddress import ip_address, ip_network
from typing import Final
from urllib.parse import SplitResult, unquote_to_bytes, urlsplit

import h11

from .connection_errors import ProxyRefusal
from .node_url import is_local_link

_PORTS: Final = {"http": 80, "https": 443}
_ANSWER_BYTES: Final = 2**20
"""The read size for the proxy's answer. It exceeds a stream's buffer, so a read leaves nothing buffered."""


def proxy_for(host: str, port: int) -> str | None:
    """Return the address of the proxy to use for an HTTPS server, or None for a direct connection."""
    if not (proxy := _variable("https_proxy")):
        return None
    from urllib import request  # slow to import

    exempt = _variable("no_proxy").replace(",", " ").split()
    if "*" in exempt or is_local_link(f"//{_authority(host, port)}"):
        return None
    for entry in exempt:
        with suppress(ValueError):
            if ip_address(host) in ip_network(entry, strict=False):
                return None
    names = {"no": ",".join(entry.removeprefix("*") for entry in exempt)}
    is_exempt = request.proxy_bypass_environment(_authority(host.rstrip("."), port), names)  # type: ignore[attr-defined]
    return None if is_exempt else proxy


def _variable(name: str) -> str:
    return os.environ.get(name, os.environ.get(name.upper(), "")).strip()


def _authority(host: str, port: int) -> str:
    return f"[{host}]:{port}" if ":" in host else f"{host.encode('idna').decode('ascii')}:{port}"


def read_proxy(address: str) -> tuple[SplitResult, int]:
    """Return the parts of a proxy's address, and its port. Raise ProxyRefusal if it cannot be used."""
    with suppress(ValueError):
        parts = urlsplit(address if "://" in address else f"http://{address}")
        is_escaped = "@" not in parts.path + parts.query + parts.fragment
        if parts.scheme in _PORTS and is_escaped and (parts.hostname or "").encode("idna"):
            return parts, parts.port or _PORTS[parts.scheme]
    raise ProxyRefusal(
        "its value is not the URL of an HTTP proxy",
        "set HTTPS_PROXY to http://HOST:PORT or http://USER:PASSWORD@HOST:PORT, with a percent-encoded password",
    )


def basic_credentials(url: SplitResult) -> str:
    """Return a URL's user name and password as the value of a header for basic authentication."""
    account = unquote_to_bytes(os.fsencode(f"{url.username}:{url.password or ''}"))
    return f"Basic {base64.b64encode(account).decode('ascii')}"


async def open_tunnel(
    reader: asyncio.StreamReader, writer: asyncio.StreamWriter, proxy: SplitResult, host: str, port: int
) -> None:
    """Ask a connected proxy for a tunnel to a server. Raises OSError."""
    target, protocol = _authority(host, port), h11.Connection(h11.CLIENT)
    headers = [("Host", target)]
    if proxy.username is not None:
        headers.append(("Proxy-Authorization", basic_credentials(proxy)))
    for part in (h11.Request(method="CONNECT", target=target, headers=headers), h11.EndOfMessage()):
        writer.write(protocol.send(part) or b"")
    try:
        while not isinstance(answer := protocol.next_event(), h11.Response):
            if answer is h11.NEED_DATA:
                protocol.receive_data(await reader.read(_ANSWER_BYTES))
    except h11.ProtocolError:
        raise ConnectionAbortedError("it did not send an HTTP response") from None
    status = answer.status_code
    if status in {HTTPStatus.PROXY_AUTHENTICATION_REQUIRED, HTTPStatus.UNAUTHORIZED}:
        raise ProxyRefusal(
            f"it requires a valid user name and password (status {status})",
            "set HTTPS_PROXY to http://USER:PASSWORD@HOST:PORT, with a percent-encoded password",
        )
    if status >= HTTPStatus.INTERNAL_SERVER_ERROR:
        raise ProxyRefusal(
            f"it could not connect to the node (status {status})",
            "check the node's address, and ask its operator whether it is running",
        )
    if status >= HTTPStatus.MULTIPLE_CHOICES:
        raise ProxyRefusal(
            f"it refused the connection (status {status})", f"ask the proxy's administrator to allow {target}"
        )
