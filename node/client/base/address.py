"""Where a node's API is."""

import re
from typing import Final
from urllib.parse import urlsplit

from .errors import UsageError

API_VARIABLE: Final = "FACECHAIN_API"
DATA_DIR_VARIABLE: Final = "FACECHAIN_DATA_DIR"
DEFAULT_API: Final = "http://127.0.0.1:7441"
"""Where a node's API listens unless it is told otherwise."""


def base_url(api: str) -> str:
    """Return the URL without a slash at the end; `HOST:PORT` alone means http. UsageError otherwise."""
    text = api if "://" in api else f"http://{api}"
    try:
        parts = urlsplit(text)
        host = (parts.hostname or "").encode("idna")
        good = bool(parts.scheme in {"http", "https"} and host and not parts.query and not parts.fragment)
        good = good and (parts.port is None or parts.port > 0)
    except ValueError:
        good = False
    if not good:
        # A password with an unescaped slash is one way to get here, so hide all that could be one.
        shown = re.sub(r"^(\w+:/+)?.*@", r"\1", api, flags=re.DOTALL)
        raise UsageError(
            "address of the node", expected="a URL such as http://127.0.0.1:7441", got=repr(shown)
        )
    return text.rstrip("/")


def without_credentials(url: str) -> str:
    """Return a URL without its user name and password, for messages and reports."""
    return re.sub(r"(?<=//)[^/]*@", "", url, count=1)
