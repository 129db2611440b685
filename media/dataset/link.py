"""Writes and reads the link to a batch, which is the address of its page in a node's explorer.

A link has all that is needed to fetch and audit the batch: a node, the batch's id and the network's id.
It may also name mirrors. They follow a `#`, which browsers do not send. In a
citation they follow a `&`, because LaTeX stops at a `#`.

Source: ``docs/formats.md``, section "Link".
"""

import re
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Final
from urllib.parse import parse_qsl, unquote, urlsplit

NODE_CHARACTERS_MAX: Final = 300
"""Limit of a node's address in the files of a data set, so that it cannot carry other data."""
MIRRORS_MAX: Final = 3
"""The maximum number of mirrors in a link.

The limit keeps links short, and stops a link from making a reader contact many hosts.
"""

_MIRRORS: Final = "mirrors="
_BEFORE_MIRRORS: Final = re.compile(r"(?:[\\#&?]|amp;|%23|%26|%5[Cc]){1,8}(?=mirrors(?:=|%3[Dd]))")
"""What may stand before the mirrors. LaTeX doubles a `#` or leaves its backslash, and PDF viewers encode both."""
_ID: Final = "[0-9a-fA-F]{64}"
_PAGE: Final = re.compile(f"(?P<prefix>.*)/(?:statement|gallery)/(?P<batch>{_ID})/?")
_NODE: Final = re.compile(
    r"https?://(?:[\w.-]+|\[[0-9a-f:.]+\])(?::\d{1,5})?(?:/[\w.~%+-]+)*/?", re.IGNORECASE
)
_AROUND: Final = " \t\r\n\ufeff\u200b<>()'\".,;"
"""What is often copied together with a link from a message or a file."""
_ENCODED: Final = tuple(f"%{sign.encode().hex('%')}" for sign in _AROUND)
_ENDINGS: Final = (*_AROUND, *_ENCODED, *map(str.upper, _ENCODED))
"""The same signs, also in the percent-encoded form in which a browser sends most of them."""


@dataclass(frozen=True, slots=True, kw_only=True)
class BatchLink:
    """A link to a batch. `str()` returns the link without its mirrors."""

    node: str
    """The URL of a node's API."""
    batch: bytes
    """The id of the batch's group, or of any of its parts. Either one refers to the entire batch."""
    network: bytes | None
    """The network's id. It may be missing from an address that was copied from a browser."""
    mirrors: tuple[str, ...] = ()
    """The URLs of other nodes that keep the batch, in the order in which a reader tries them."""

    def __str__(self) -> str:
        query = "" if self.network is None else f"?network={self.network.hex()}"
        return f"{self.node.rstrip('/')}/statement/{self.batch.hex()}{query}"

    @property
    def with_mirrors(self) -> str:
        """The link with its mirrors. Share and cite this form, because it still works if the node goes away."""
        others = [mirror for mirror in self.mirrors if mirror != self.node.rstrip("/")]
        return f"{self}#{_MIRRORS}{','.join(others)}" if others else str(self)

    @property
    def cited(self) -> str:
        """The link with its mirrors, in the form that LaTeX accepts in a bibliography."""
        return self.with_mirrors.replace(f"#{_MIRRORS}", f"{'?' if self.network is None else '&'}{_MIRRORS}")


def is_public_address(url: str) -> bool:
    """Return whether a node's URL suits links: it has no password, no query, and nothing that a shell would run."""
    return _NODE.fullmatch(url) is not None


def usable_mirrors(addresses: Iterable[object]) -> tuple[str, ...]:
    """Return the first `MIRRORS_MAX` distinct addresses that are valid in a link, ignoring other values."""
    usable = (item.rstrip("/") for item in addresses if isinstance(item, str) and is_public_address(item))
    return tuple(dict.fromkeys(usable))[:MIRRORS_MAX]


def checked_link(text: str | None, *, batch: bytes, network: bytes) -> str | None:
    """Return `text` if it is a link to this batch, as facechain writes one into a card. Otherwise return None."""
    node, _, _ = (text or "").rpartition("/statement/")
    if len(node) > NODE_CHARACTERS_MAX or not node.isascii() or not is_public_address(node):
        return None
    return text if text == str(BatchLink(node=node, batch=batch, network=network)) else None


def is_web_address(text: str) -> bool:
    """Return whether a text is meant as a link, whether or not it is a valid one."""
    return text.strip(_AROUND).lower().startswith(("http://", "https://"))


def parse_link(text: str) -> BatchLink:
    """Read a link, ignoring the page's other parameters. Raise ValueError with the cause if it is invalid."""
    return _parse(text.strip(_AROUND))[0]


def parse_visited_link(url: str) -> tuple[BatchLink, list[tuple[str, str]]]:
    """Read the URL that a browser requests when it opens a link, and return the link and its other parameters.

    Raises:
        ValueError: the URL is not a link, as for `parse_link`.
    """
    end = len(url)
    while ending := next((item for item in _ENDINGS if url.endswith(item, 0, end)), None):
        end -= len(ending)
    # The browser has kept the mirrors after a `#` to itself, but has sent the backslash that LaTeX left before it.
    return _parse(f"{url[:end]}#{_MIRRORS}")


def _parse(text: str) -> tuple[BatchLink, list[tuple[str, str]]]:
    address, *rest = _BEFORE_MIRRORS.split(text, maxsplit=1)
    mirrors, _, later_query = "".join(rest).partition("#")[0].partition("&")
    parts = urlsplit(address)
    page = _PAGE.fullmatch(parts.path)
    if page is None or not is_web_address(text):
        raise ValueError("it does not point to /statement/ followed by an id of 64 hex digits")
    parameters = parse_qsl(f"{parts.query}&{later_query}", keep_blank_values=True)
    networks = {value.lower() for name, value in parameters if name == "network"}
    if len(networks) > 1 or not all(re.fullmatch(_ID, value) for value in networks):
        raise ValueError("its network parameter is not a single id of 64 hex digits")
    link = BatchLink(
        node=f"{parts.scheme}://{parts.netloc}{page['prefix']}",
        batch=bytes.fromhex(page["batch"]),
        network=bytes.fromhex(networks.pop()) if networks else None,
        mirrors=_mirrors_in(mirrors),
    )
    return link, [(name, value) for name, value in parameters if name != "network"]


def _mirrors_in(fragment: str) -> tuple[str, ...]:
    """Return the mirrors in the fragment of a link that starts with `mirrors=`, or () if it lists none.

    The fragment may be percent-encoded, because some mail programs do that.
    """
    if not fragment.startswith(f"{_MIRRORS}http"):
        fragment = unquote(fragment)
    if not fragment.startswith(_MIRRORS):
        return ()
    addresses = re.split(",|%2[Cc]", fragment.removeprefix(_MIRRORS))
    return usable_mirrors(item if is_public_address(item) else unquote(item) for item in addresses)
