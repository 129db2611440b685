"""Defines the value types of settings, and how each is parsed from TOML or text, validated and written back.

A parser raises `ValueError` for an invalid value, and `config` turns that into a message with
`SettingType.expected` and `SettingType.fault`.
"""

import json
import re
import shlex
import unicodedata
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from ipaddress import IPv4Address, IPv4Network, IPv6Address, IPv6Network, ip_address, ip_network
from pathlib import Path
from typing import Any, Final, Self
from urllib.parse import urlsplit

from facechain.media.dataset.link import MIRRORS_MAX, is_public_address

PORT_MAX: Final = 65_535
PEER_PORT: Final = 7440
HOST_CHARACTERS_MAX: Final = 253
CHAINWORK_BYTES: Final = 32
HASH_BYTES: Final = 32

_HOST: Final = re.compile(r"[A-Za-z0-9]([A-Za-z0-9_.-]*[A-Za-z0-9])?")
_HEX: Final = re.compile(r"[0-9A-Fa-f]+")
_NAME: Final = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]{0,63}")
_WORDS: Final = {
    **dict.fromkeys(("true", "yes", "on", "1"), True),
    **dict.fromkeys(("false", "no", "off", "0"), False),
}


@dataclass(frozen=True, slots=True, kw_only=True, order=True)
class Endpoint:
    """A TCP host (name, IPv4 or IPv6 address) and port; port 0 lets the system choose when listening."""

    host: str
    port: int

    @classmethod
    def parse(cls, text: str) -> Self:
        """Read `HOST:PORT` or `[IPV6]:PORT`; ValueError on anything else."""
        host, colon, port = text.strip().rpartition(":")
        if not colon or not port.isascii() or not port.isdigit() or int(port) > PORT_MAX:
            raise ValueError(text)
        if host.startswith("[") and host.endswith("]"):
            return cls(host=str(IPv6Address(host[1:-1])), port=int(port))
        if len(host) > HOST_CHARACTERS_MAX or not _HOST.fullmatch(host):
            raise ValueError(text)
        return cls(host=host, port=int(port))

    @classmethod
    def parse_peer(cls, text: str) -> Self:
        """Read a peer's address as `parse` does, with the default port if it has none."""
        host = text.strip()
        if not re.search(r":[0-9]{4}$", host):  # after an IPv6 address, that may be meant as a port
            with suppress(ValueError):
                return cls(host=str(IPv6Address(host)), port=PEER_PORT)
        lacks_port = host.endswith("]") or (":" not in host and not host.isdigit())
        return cls.parse(f"{host}:{PEER_PORT}" if lacks_port else host)

    @property
    def is_loopback(self) -> bool:
        """Whether only this machine can reach the address."""
        try:
            return ip_address(self.host).is_loopback
        except ValueError:
            return self.host.lower().rpartition(".")[2] == "localhost"

    def from_this_machine(self) -> Self:
        """Return the address at which this machine reaches a server that listens on this one, which may be a wildcard."""
        loopback = {"0.0.0.0": "127.0.0.1", "::": "::1"}  # noqa: S104 - nothing listens here
        return type(self)(host=loopback.get(self.host, self.host), port=self.port)

    def __str__(self) -> str:
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"


@dataclass(frozen=True, slots=True, kw_only=True, order=True)
class PinnedBlock:
    """A block that the operator requires the node's chain to contain, given by its height and hash."""

    height: int
    block_hash: bytes

    @classmethod
    def parse(cls, text: str) -> Self:
        """Read `HEIGHT:HASH`; ValueError on anything else."""
        height, _, digest = text.strip().partition(":")
        if not height.isascii() or not height.isdigit() or len(height) > 19:
            raise ValueError(text)
        return cls(height=int(height), block_hash=_exact_hex(digest, HASH_BYTES))

    def __str__(self) -> str:
        return f"{self.height}:{self.block_hash.hex()}"


@dataclass(frozen=True, slots=True, kw_only=True)
class PeerPattern:
    """An entry of a peer allow list or deny list, which matches either an IP network or one node key."""

    network: IPv4Network | IPv6Network | None = None
    node_key: bytes | None = None

    @classmethod
    def parse(cls, text: str) -> Self:
        """Read an address, a network (`10.0.0.0/8`) or a node key of 64 hex digits; ValueError otherwise."""
        given = text.strip()
        if len(given) == 2 * HASH_BYTES:
            return cls(node_key=_exact_hex(given, HASH_BYTES))
        return cls(network=ip_network(given))

    def matches(self, address: str, node_key: bytes | None = None) -> bool:
        """Return whether the pattern matches a peer with this IP address and, if it is known yet, this node key."""
        if self.network is None:
            return node_key is not None and node_key == self.node_key
        peer: IPv4Address | IPv6Address = ip_address(address.partition("%")[0])
        if isinstance(peer, IPv6Address) and peer.ipv4_mapped is not None:
            peer = peer.ipv4_mapped
        return peer in self.network

    def __str__(self) -> str:
        return str(self.network) if self.node_key is None else self.node_key.hex()


@dataclass(frozen=True, slots=True, kw_only=True)
class SettingType:
    """Describes how one kind of setting, such as a path or a number, is parsed, checked and written.

    `read` validates a value from the TOML file. `text` turns an environment variable into such a value.
    `write` converts a setting back to TOML. `expected` describes the valid values, for error messages.
    `fault` returns the likely mistake in an invalid text, or "". `item` is the type of a list's elements.
    """

    expected: str
    read: Callable[[Any], Any]
    text: Callable[[str], Any] = str
    write: Callable[[Any], Any] = str
    fault: Callable[[str], str] = lambda _text: ""
    item: SettingType | None = None


def whole(low: int, high: int) -> SettingType:
    """Return the setting type for integers from `low` to `high`, inclusive."""

    def read(value: object) -> int:
        if isinstance(value, bool) or not isinstance(value, int) or not low <= value <= high:
            raise ValueError(value)
        return value

    return SettingType(expected=f"a whole number from {low} to {high}", read=read, text=int, write=int)


def choice(*names: str) -> SettingType:
    """Return the setting type for one word out of `names`."""

    def read(value: object) -> str:
        if _string(value) not in names:
            raise ValueError(value)
        return _string(value)

    return SettingType(expected=f"one of {', '.join(names)}", read=read)


def parsed(
    expected: str, parse: Callable[[str], Any], fault: Callable[[str], str] = lambda _text: ""
) -> SettingType:
    """Return a setting type whose values are strings, parsed by `parse` and written by `str`."""
    return SettingType(expected=expected, read=lambda value: parse(_string(value)), fault=fault)


def listed(item: SettingType, *, most: int | None = None) -> SettingType:
    """Return the setting type for lists of `item`. In an option or variable, commas or whitespace separate them."""

    def read(value: object) -> tuple[Any, ...]:
        if not isinstance(value, list | tuple):
            raise ValueError(value)  # noqa: TRY004 - one exception type means "not of this kind"
        if most is not None and len(value) > most:
            raise ValueError(value)
        return tuple(item.read(part) for part in value)

    return SettingType(
        expected=f"a list{'' if most is None else f' of at most {most} entries'}, each {item.expected}",
        read=read,
        text=_parts,
        write=lambda values: [item.write(value) for value in values],
        fault=lambda text: f"write {json.dumps(_parts(text))}",
        item=item,
    )


def _parts(text: str) -> list[str]:
    return text.replace(",", " ").split()


def _endpoint_fault(text: str) -> str:
    scheme, slashes, _ = text.partition("://")
    host, colon, port = text.strip().rpartition(":")
    if slashes:
        return f"leave out {scheme}:// and any path"
    if port.isdigit() and not host:
        return f"the host is missing; write it as 127.0.0.1:{port}"
    if ":" in host and not host.startswith("["):
        return "an IPv6 address needs brackets and a port, as in [2001:db8::1]:7440"
    if not colon or not port or port.endswith("]"):
        return "the port is missing"
    if not re.fullmatch("[0-9]{1,5}", port) or int(port) > PORT_MAX:
        return f"the port must be a number up to {PORT_MAX}"
    return "the host is not a valid name or address"


def _peer_fault(text: str) -> str:
    return _endpoint_fault(text if ":" in text or text.strip().isdigit() else f"{text}:{PEER_PORT}")


def _pattern_fault(text: str) -> str:
    given = text.strip()
    with suppress(ValueError):
        return f"write {ip_network(given, strict=False)} for the network, or {given.partition('/')[0]} for one address"
    with suppress(ValueError):
        return f"write {ip_address(Endpoint.parse(given).host)}, without the port"
    if _HEX.fullmatch(given):
        return f"it has {len(given)} digits"
    if "*" in given:
        return "write a network in the form 10.0.0.0/8"
    return "host names cannot be used here" if re.search("[g-zG-Z]", given) else ""


def _origin_fault(text: str) -> str:
    with suppress(ValueError):
        parts = urlsplit(text.lower() if "://" in text else f"https://{text.lower()}")
        return f"write {_origin(f'{parts.scheme}://{parts.netloc}')}" if parts.netloc else ""
    return ""


def _string(value: object) -> str:
    if not isinstance(value, str):
        raise ValueError(value)  # noqa: TRY004 - one exception type means "not of this kind"
    return value


def _flag(value: object) -> bool:
    if not isinstance(value, bool):
        raise ValueError(value)  # noqa: TRY004 - one exception type means "not of this kind"
    return value


def _flag_from_text(text: str) -> bool:
    if text.strip().lower() not in _WORDS:
        raise ValueError(text)
    return _WORDS[text.strip().lower()]


def _name(text: str) -> str:
    if not _NAME.fullmatch(text):
        raise ValueError(text)
    return text


def _key(text: str) -> str:
    """Validate a setting that names a signing key: either a key's name, or the absolute path of its file.

    A relative path is refused, because it would be unclear which folder it starts from.
    """
    return text if text.startswith("/") and "\0" not in text else _name(text)


def _path(value: object) -> Path:
    path = value if isinstance(value, Path) else Path(_string(value))
    if not path.parts or "\0" in str(path) or _path_fault(str(path)):
        raise ValueError(value)
    return path.expanduser()


def _path_or_url(value: object) -> Path | str:
    is_url = isinstance(value, str) and re.match(r"https?://", value, re.IGNORECASE)
    return _web_address(_string(value)) if is_url else _path(value)


def _path_fault(text: str) -> str:
    """Recognise a Windows path whose backslashes TOML has read as escapes, such as those for a tab."""
    is_mangled = re.match(r"[A-Za-z]:.*?[\b\t\n\f\r]", text)
    return "put a Windows path in single quotes, or use forward slashes" if is_mangled else ""


def _chainwork(text: str) -> int:
    digits = text.strip().removeprefix("0x")
    if not _HEX.fullmatch(digits) or len(digits) > 2 * CHAINWORK_BYTES:
        raise ValueError(text)
    return int(digits, 16)


def _origin(text: str) -> str:
    """Validate a CORS origin: `*`, or a lower-case scheme and host with an optional port and no path."""
    parts = urlsplit(text)
    if text != "*" and (
        parts.scheme not in {"http", "https"} or text != f"{parts.scheme}://{parts.netloc}".lower()
    ):
        raise ValueError(text)
    return text


def _web_address(text: str) -> str:
    parts = urlsplit(text)
    if text and (parts.scheme not in {"http", "https"} or not parts.hostname):
        raise ValueError(text)
    return text


def _public_address(text: str) -> str:
    if text and not is_public_address(text):
        raise ValueError(text)
    return text.rstrip("/")


def _mirror_address(text: str) -> str:
    if not text:
        raise ValueError(text)
    return _public_address(text)


def _key_name(text: str) -> str:
    """Return a key's display name in the form that the chain accepts. It may be empty."""
    from facechain.consensus.audit.key_names import with_name  # noqa: PLC0415 - few settings files have a name
    from facechain.consensus.base.errors import DecodeError  # noqa: PLC0415 - as above

    name = unicodedata.normalize("NFKC", " ".join(text.split()))
    try:
        if text:
            with_name(name, "")
    except DecodeError as error:
        raise ValueError(text) from error
    return name


def _command(text: str) -> str:
    if text and not shlex.split(text):
        raise ValueError(text)
    return text


def _bucket(text: str) -> str:
    """Validate an S3 URL, which may be empty. Credentials and options are refused, since the URL appears in logs."""
    if text and not re.fullmatch(r"s3://[A-Za-z0-9][\w.-]*(/[\w.=-]+)*/?", text, re.ASCII):
        raise ValueError(text)
    return text


def _exact_hex(text: str, size: int) -> bytes:
    if len(text) != 2 * size or not _HEX.fullmatch(text):
        raise ValueError(text)
    return bytes.fromhex(text)


FLAG: Final = SettingType(expected="true or false", read=_flag, text=_flag_from_text, write=bool)
PATH: Final = SettingType(expected="a path", read=_path, fault=_path_fault)
KEY: Final = parsed("a name of letters, digits, '-', '_' and '.', or the absolute path of a key file", _key)
ENDPOINT: Final = parsed("HOST:PORT", Endpoint.parse, _endpoint_fault)
PEER: Final = parsed("HOST:PORT", Endpoint.parse_peer, _peer_fault)
PATH_OR_URL: Final = SettingType(expected="a path or a node's URL", read=_path_or_url, fault=_path_fault)
NETWORK_ID: Final = parsed(
    "a network id of 64 hex digits", lambda text: text and _exact_hex(text.strip(), HASH_BYTES).hex()
)
PUBLIC_KEY: Final = parsed(
    "a public key of 64 hex digits", lambda text: _exact_hex(text.strip(), HASH_BYTES).hex()
)
PINNED: Final = parsed("HEIGHT:HASH (64 hex digits)", PinnedBlock.parse)
PATTERN: Final = parsed(
    "an address, a network or a node key of 64 hex digits", PeerPattern.parse, _pattern_fault
)
ORIGIN: Final = parsed("an origin such as https://museum.example, or *", _origin, _origin_fault)
URL: Final = parsed("an http or https URL", _web_address)
PUBLIC_URL: Final = parsed("a URL such as https://node.example.org, without a password", _public_address)
MIRROR_URLS: Final = listed(parsed(PUBLIC_URL.expected, _mirror_address), most=MIRRORS_MAX)
KEY_NAME: Final = parsed("a name of at most 64 letters, digits, spaces and any of -.,&'()+/", _key_name)
URLS: Final = parsed(
    "an http or https URL, or several separated by spaces",
    lambda text: " ".join(map(_web_address, text.split())),
)
COMMAND: Final = parsed("a program and its arguments, quoted as in a shell", _command)
BUCKET: Final = parsed("a URL such as s3://bucket/prefix", _bucket)
CHAINWORK: Final = SettingType(
    expected="a hexadecimal number of at most 64 digits",
    read=lambda value: _chainwork(_string(value)),
    write=lambda work: f"{work:x}",
)
