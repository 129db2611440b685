"""Finds the tokens that authenticate a client to a node's API, and lets code without asyncio query a node."""

import asyncio
import os
from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Final

from facechain.node.settings.last_start import has_node, is_own_api

from .low_level_client import NodeApi
from .node_requests import (
    ADMIN_TOKEN_VARIABLE,
    COMMAND_PATIENCE_SECONDS,
    TOKEN_VARIABLE,
    Credentials,
    use_token_file,
)

if TYPE_CHECKING:
    from facechain.system.data_dir import DataDir


_TOKEN_BYTES_MAX: Final = 1024


def api_token(data_dir: DataDir | None) -> str | None:
    """Return the API token for writes, from $FACECHAIN_API_TOKEN or else a file in `data_dir`, if there is one."""
    return _token(TOKEN_VARIABLE, None if data_dir is None else data_dir.api_token_file)


def admin_token(data_dir: DataDir) -> str | None:
    """Return the token for the operator's API routes, from $FACECHAIN_ADMIN_TOKEN or a file in `data_dir`; else None."""
    return _token(ADMIN_TOKEN_VARIABLE, data_dir.admin_token_file)


def _token(variable: str, path: Path | None) -> str | None:
    given = os.environ.get(variable)
    if given:
        return given.strip()
    if path is None:
        return None
    try:
        return path.read_text(encoding="ascii").strip() or None
    except FileNotFoundError:
        return None


def moved_token(data_dir: DataDir, *, as_admin: bool = False) -> str | None:
    """Return the token from the file that the node's settings name, or None if they name none or it cannot be read.

    As for the node, the setting's environment variable takes precedence over `config.toml`.
    """
    setting = "api_admin_token_file" if as_admin else "api_token_file"
    with suppress(OSError, ValueError, RuntimeError):
        token = _read_named_file(data_dir, setting).decode("ascii").strip()
        if token and token.isprintable():
            return token
    return None


def _read_named_file(data_dir: DataDir, setting: str) -> bytes:
    if named := os.environ.get(f"FACECHAIN_NODE_{setting.upper()}"):
        with Path(named).expanduser().open("rb") as file:
            return file.read(_TOKEN_BYTES_MAX)
    if not os.path.lexists(data_dir.config_file):
        return b""
    from facechain.node.settings.configured_files import ConfiguredFiles

    files = ConfiguredFiles.of(data_dir)
    if files is None or (path := files.path(setting)) is None:
        return b""
    return files.read(path, max_bytes=_TOKEN_BYTES_MAX)


def client_for(
    api: str, data_dir: DataDir | None, *, token: str | None = None, as_admin: bool = False, **patience: float
) -> NodeApi:
    """Return a client of the node at `api`, with `token`, or else the environment's, or else the data directory's.

    The token of a directory that has its own node is that node's secret. So reads do not carry it to another
    node, such as a partner's mirror. A token that the settings have moved is never sent to another node.
    """
    if token is None:
        token = _token(ADMIN_TOKEN_VARIABLE if as_admin and data_dir is not None else TOKEN_VARIABLE, None)
    client = NodeApi(api, token=token, **patience)
    if token is None and data_dir is not None:
        use_token_file(client, partial(_stored_credentials, data_dir, client.api, as_admin=as_admin))
    return client


def _stored_credentials(data_dir: DataDir, api: str, *, as_admin: bool) -> Credentials:
    moved = moved_token(data_dir, as_admin=as_admin)
    if moved is not None and is_own_api(data_dir, api):
        return Credentials(moved)
    token = admin_token(data_dir) if as_admin else api_token(data_dir)
    return Credentials(
        token, is_for_writes=bool(token) and has_node(data_dir) and not is_own_api(data_dir, api)
    )


def ask_node[ResultT](
    api: str,
    data_dir: DataDir,
    action: Callable[[NodeApi], Awaitable[ResultT]],
    *,
    as_admin: bool = False,
) -> ResultT:
    """Open a client of the node at `api`, run `action` with it, and return the result.

    With `as_admin`, authenticate with the operator's token instead of the API token.
    """

    async def run() -> ResultT:
        async with client_for(
            api, data_dir, as_admin=as_admin, proxy_patience_seconds=COMMAND_PATIENCE_SECONDS
        ) as client:
            return await action(client)

    return asyncio.run(run())
