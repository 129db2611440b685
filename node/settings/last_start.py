"""Finds the API address of a data directory's node, so that commands do not reach another local node.

A running node writes its addresses to `node.json`, and removes that file when it stops. `last-start.json`
keeps the API address after the node has stopped. In a directory without `last-start.json`,
the address comes from the settings.
"""

import json
import os
import socket
from contextlib import suppress
from ipaddress import ip_address
from pathlib import Path
from typing import TYPE_CHECKING, Final
from urllib.parse import urlsplit

from facechain.consensus.base.bounded_json import parse_json
from facechain.consensus.base.exit_codes import ReportedError

if TYPE_CHECKING:
    from facechain.system.data_dir import DataDir

VERSION: Final = 1


def note_start(
    layout: DataDir, api: str | None, *, has_peers: bool = False, public_url: str | None = None
) -> None:
    """Save the HOST:PORT on which the node has opened its API, its `public_url`, and whether it was given peers.

    Pass None during the first start, before any port is open.
    """
    content = {"version": VERSION, "api": api} | ({"has_peers": True} if has_peers else {})
    content |= {"public_url": public_url} if public_url else {}
    _write(layout.last_start_file, f"{json.dumps(content)}\n".encode())


def note_mirror(layout: DataDir, *, is_mirror: bool) -> None:
    """Save whether the node has started as a mirror, which is the default of its next start."""
    if is_mirror or layout.mirror_file.exists():
        _write(layout.mirror_file, _setting_file("mirror", value=is_mirror))


def note_bucket(layout: DataDir, url: str) -> None:
    """Save the node's `image_store`, which is the default of its next start.

    An unchanged value is not written again, so that a node with a full disk can still start.
    """
    path, content = layout.bucket_file, _setting_file("image_store", value=url)
    saved = path.read_bytes() if path.exists() else _setting_file("image_store", value="")
    if saved != content:
        _write(path, content)


def _setting_file(name: str, *, value: bool | str) -> bytes:
    heading = (
        "# Version 1. The node writes this when it starts. Options, variables and config.toml override it."
    )
    return f"{heading}\n{name} = {json.dumps(value)}\n".encode()


def _write(path: Path, content: bytes) -> None:
    from facechain.system.files.atomic_write import write_file  # noqa: PLC0415 - most commands only read

    write_file(path, content)


def had_peers(layout: DataDir) -> bool:
    """Return whether the node's last start had the setting `peers`, also as an option."""
    return _read(layout.last_start_file).get("has_peers") is True


def has_node(layout: DataDir) -> bool:
    """Return whether a node was ever started in this data directory, even without success."""
    return any(map(os.path.exists, (layout.last_start_file, layout.run_file, layout.tls_certificate)))


def belongs_to_node(layout: DataDir) -> bool:
    """Return whether a data directory is a node's, even if that node has not started yet or has lost its store.

    Any other directory is a client's or a witness's. An empty `store/` does not count, because every directory gets one.
    """
    store = layout.store
    traces = (layout.config_file, store / "data.mdb", layout.root / "node-key.pem", layout.final_block_file)
    return has_node(layout) or store.is_symlink() or any(map(os.path.exists, traces))


def has_opened_ports(layout: DataDir) -> bool:
    """Return whether a node has ever opened its ports in this data directory."""
    last = _read(layout.last_start_file)
    if last.get("version") == VERSION and last.get("api") is None:
        return False
    return has_node(layout)


def own_api(layout: DataDir) -> str | None:
    """Return the URL at which the directory's node answers, or answered last.

    Returns None if the directory never had a node, or if that address is not one of this machine.
    """
    if not has_node(layout):
        return None
    address = _read(layout.run_file).get("api") or _read(layout.last_start_file).get("api")
    return _local_url(address) if isinstance(address, str) else configured_api(layout)


def is_own_api(layout: DataDir, url: str) -> bool:
    """Return whether a URL is the address of the directory's node, or its `public_url`."""
    if url == (own := own_api(layout)):
        return True
    from .config import load_config  # noqa: PLC0415 - most commands ask their own node

    with suppress(OSError, ReportedError, ValueError):
        last = _read(layout.last_start_file).get("public_url")  # the node may have its own settings file
        if isinstance(last, str) and _url_parts(last) == _url_parts(url):
            return True
        public = load_config(overrides={"data_dir": layout.root}, environment=os.environ).public_url
        if public and _url_parts(public) == _url_parts(url):
            return True
    if own is None:
        return False
    (_, host, port, _), (_, own_host, own_port, _) = _url_parts(url), _url_parts(own)
    if port != own_port:
        return False
    if host == own_host or {host, own_host} <= {"localhost", "127.0.0.1", "::1"}:
        return True
    listening = str(_read(layout.last_start_file).get("api"))
    with suppress(ValueError):  # a name is not resolved, because its owner can change the answer
        address = f"[{host}]" if ip_address(host).version == 6 else host
        return listening.startswith(("0.0.0.0:", "[::]:")) and _local_url(f"{address}:{port}") is not None
    return False


def _url_parts(url: str) -> tuple[str, str, int, str]:
    parts = urlsplit(url)
    return (
        parts.scheme,
        parts.hostname or "",
        parts.port or (443 if parts.scheme == "https" else 80),
        parts.path.rstrip("/"),
    )


def running_api(layout: DataDir) -> str | None:
    """Return the URL of the directory's node if its process runs on this machine, and otherwise None."""
    announced = _read(layout.run_file)
    pid, address = announced.get("pid"), announced.get("api")
    if not isinstance(pid, int) or not isinstance(address, str):
        return None
    from facechain.system.processes import ProcessId  # noqa: PLC0415 - most folders have no node

    return None if ProcessId.of(pid) is None else _local_url(address)


def configured_api(layout: DataDir) -> str | None:
    """Return the API's URL according to the directory's settings files, or None if they cannot be read."""
    from .config import load_config  # noqa: PLC0415 - most commands need not load the settings

    with suppress(OSError, ReportedError):
        return _local_url(str(load_config(overrides={"data_dir": layout.root}).api))
    return None


def _local_url(address: str) -> str | None:
    """Return the URL for a listening address, or None if the address does not belong to this machine.

    A data directory that was copied from another machine can contain such an address.
    """
    from .value_types import Endpoint  # noqa: PLC0415 - most folders have no node

    with suppress(OSError, ValueError):
        endpoint = Endpoint.parse(address).from_this_machine()
        family = socket.AF_INET6 if ":" in endpoint.host else socket.AF_INET
        with socket.socket(family) as probe:
            probe.bind((endpoint.host, 0))  # only an address of this machine can be bound
        return f"http://{endpoint}" if endpoint.port else None
    return None


def _read(path: Path) -> dict[str, object]:
    with suppress(OSError, ValueError, RecursionError):
        content = parse_json(path.read_bytes())
        return content if isinstance(content, dict) else {}
    return {}
