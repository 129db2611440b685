"""Signs a single statement with the author's next sequence number, and submits it to a node.

A signature is valid on one network only, so the node's network is first checked against the data directory's
genesis.
"""

from __future__ import annotations

import time
from dataclasses import dataclass
from typing import TYPE_CHECKING

from ..base.asyncio_bridge import in_thread
from ..base.errors import RefusedError

if TYPE_CHECKING:
    from ....consensus.base.signing import LedgerKey
    from ....consensus.enums_and_permissions import Kind
    from ....consensus.payloads import AnyPayload
    from ...settings.data_dir import DataDir
    from ..base.low_level_client import NodeApi
    from ..base.responses import NodeStatus, StatementStatus


@dataclass(frozen=True, slots=True, kw_only=True)
class Author:
    """A signing key, together with the network that it may sign for."""

    key: LedgerKey
    network_id: bytes | None
    """The id of the network that the node must be on. None accepts any network, and is used without a genesis file."""

    async def greet(self, client: NodeApi) -> NodeStatus:
        """Fetch the node's status. Raise RefusedError if the node is not on the expected network."""
        return await check_network(client, self.network_id)

    async def say(
        self, client: NodeApi, kind: Kind, payload: AnyPayload, *, wait: int, timeout: float
    ) -> StatementStatus:
        """Sign a statement, submit it to the node, and return its status.

        If `wait` is above 0, first wait until the statement has that many confirmations.
        """
        from ....consensus.statement import sign_statement

        status = await self.greet(client)
        account = await client.account(self.key.public)
        statement = await in_thread(  # a signing command may be slow
            sign_statement,
            self.key,
            status.network_id,
            payload=payload,
            kind=kind,
            sequence=account.next_sequence,
            claimed_time_ms=time.time_ns() // 1_000_000,
        )
        accepted = await client.submit(statement)
        if wait == 0:
            return accepted
        return await client.wait(statement.id, confirmations=wait, timeout_seconds=timeout)


async def check_network(client: NodeApi, network_id: bytes | None) -> NodeStatus:
    """Fetch the node's status. Raise RefusedError if `network_id` is given and the node is on another network."""
    status = await client.status()
    if network_id is not None and status.network_id != network_id:
        raise RefusedError(
            f"the node at {client.api} is on network {status.name} ({status.network_id.hex()}), not on the network of this data directory, {network_id.hex()}",
            advice="check the address and the data directory",
        )
    return status


def known_network(data_dir: DataDir) -> bytes | None:
    """Return the network id from the data directory's genesis file, or None if there is no such file."""
    from ...settings.genesis_file import read_genesis

    try:
        return read_genesis(data_dir.genesis_file).network_id
    except FileNotFoundError:
        return None
