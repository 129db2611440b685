"""Reads HTTPS_PROXY and NO_PROXY, and explains why that proxy opened no tunnel.

TLS runs inside the tunnel, so the proxy sees neither the token nor any image. No message has the variable's value,
because a badly escaped password can appear in any part of it.
"""

import base64
import os
from contextlib import suppress
from http import HTTPStatus
from ipaddress import ip_address, ip_network
from typing import Final
from urllib.parse import SplitResult, unquote_to_bytes, urlsplit

from .connection_errors import ProxyRefusal
from .node_url import is_local_link

_PORTS: Final = {"http": 80, "https": 443}


def proxy_for(host: str, port: int) -> str | None:
    """Return the address of the proxy to use for an HTTPS server, or None for a direct connection."""
    if not (proxy := _variable("https_proxy")):
        return None
    from urllib import request  # slow to import

    exempt = _variable("no_proxy").replace(",", " ").split()
    if "*" in exempt or is_local_link(f"//{authority(host, port)}"):
        return None
    for entry in exempt:
        with suppress(ValueError):
            if ip_address(host) in ip_network(entry, strict=False):
                return None
    names = {"no": ",".join(entry.removeprefix("*") for entry in exempt)}
    is_exempt = request.proxy_bypass_environment(authority(host.rstrip("."), port), names)  # type: ignore[attr-defined]
    return None if is_exempt else proxy


def _variable(name: str) -> str:
    return os.environ.get(name, os.environ.get(name.upper(), "")).strip()


def authority(host: str, port: int) -> str:
    """Return a host and a port as they stand in a URL."""
    return f"[{host}]:{port}" if ":" in host else f"{host.encode('idna').decode('ascii')}:{port}"


def read_proxy(address: str) -> tuple[str, dict[str, str]]:
    """Return a proxy's URL without its credentials, and the headers that carry them. Raise ProxyRefusal if it cannot be used."""
    with suppress(ValueError):
        parts = urlsplit(address if "://" in address else f"http://{address}")
        is_escaped = "@" not in parts.path + parts.query + parts.fragment
        if parts.scheme in _PORTS and is_escaped and (parts.hostname or "").encode("idna"):
            url = f"{parts.scheme}://{authority(parts.hostname or '', parts.port or _PORTS[parts.scheme])}"
            return url, {} if parts.username is None else {"Proxy-Authorization": basic_credentials(parts)}
    raise ProxyRefusal(
        "its value is not the URL of an HTTP proxy",
        "set HTTPS_PROXY to http://HOST:PORT or http://USER:PASSWORD@HOST:PORT, with a percent-encoded password",
    )


def basic_credentials(url: SplitResult) -> str:
    """Return a URL's user name and password as the value of a header for basic authentication."""
    account = unquote_to_bytes(os.fsencode(f"{url.username}:{url.password or ''}"))
    return f"Basic {base64.b64encode(account).decode('ascii')}"


def proxy_refusal(status: int, server: str) -> ProxyRefusal:
    """Return the error for the status with which a proxy refused a tunnel to `server`."""
    if status in {HTTPStatus.PROXY_AUTHENTICATION_REQUIRED, HTTPStatus.UNAUTHORIZED}:
        return ProxyRefusal(
            f"it requires a valid user name and password (status {status})",
            "set HTTPS_PROXY to http://USER:PASSWORD@HOST:PORT, with a percent-encoded password",
        )
    if status >= HTTPStatus.INTERNAL_SERVER_ERROR:
        return ProxyRefusal(
            f"it could not connect to the node (status {status})",
            "check the node's address, and ask its operator whether it is running",
        )
    return ProxyRefusal(
        f"it refused the connection (status {status})", f"ask the proxy's administrator to allow {server}"
    )
