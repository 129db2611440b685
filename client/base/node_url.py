"""Validates the URL of a node's HTTP API, and defines its default."""

import re
from ipaddress import ip_address
from typing import Final
from urllib.parse import urlsplit

from .errors import UsageError

API_VARIABLE: Final = "FACECHAIN_API"
DEFAULT_API: Final = "http://127.0.0.1:7441"
"""The default address of a node's HTTP API."""


def base_url(api: str) -> str:
    """Normalise a node's address to a URL without a trailing slash, or raise UsageError. The default scheme is http."""
    text = api if "://" in api else f"http://{api}"
    try:
        parts = urlsplit(text)
        host = (parts.hostname or "").encode("idna")
        good = bool(parts.scheme in {"http", "https"} and host and not parts.query and not parts.fragment)
        good = good and (parts.port is None or parts.port > 0)
    except ValueError:
        good = False
    if not good:
        # The cause may be a password with an unescaped slash, so hide everything that could be a password.
        shown = re.sub(r"^(\w+:/+)?.*@", r"\1", api, flags=re.DOTALL)
        raise UsageError(
            f"the node's address {shown!r} is not valid", advice=f"use a URL such as {DEFAULT_API}"
        )
    return text.rstrip("/")


def without_credentials(url: str) -> str:
    """Return a URL without its user name and password, for messages and reports."""
    return re.sub(r"(?<=//)[^/]*@", "", url, count=1)


def is_local_link(link: str) -> bool:
    """Return whether a link or a node's URL leads to the machine on which it is opened, and so is useless elsewhere."""
    host = (urlsplit(link).hostname or "").rstrip(".")
    try:
        address = ip_address(host)
    except ValueError:
        return host.rpartition(".")[2] == "localhost"
    return address.is_loopback or address.is_unspecified
