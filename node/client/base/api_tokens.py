"""Finds the tokens that authenticate a client to a node's API, and lets code without asyncio query a node."""

from __future__ import annotations

import asyncio
import os
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import TYPE_CHECKING, TypeVar

from .low_level_client import NodeApi
from .node_requests import ADMIN_TOKEN_VARIABLE, COMMAND_PATIENCE_SECONDS, TOKEN_VARIABLE

if TYPE_CHECKING:
    from facechain.node.settings.data_dir import DataDir

ResultT = TypeVar("ResultT")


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


def ask_node(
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
        token = admin_token(data_dir) if as_admin else api_token(data_dir)
        async with NodeApi(api, token=token, proxy_patience_seconds=COMMAND_PATIENCE_SECONDS) as client:
            return await action(client)

    return asyncio.run(run())
