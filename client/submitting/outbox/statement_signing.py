"""Signs a single statement with the author's next sequence number, and submits it to a node.

A signature is valid on one network only, so the node's network is first checked against the data directory's
genesis.
"""

import time
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

from facechain.client.base.asyncio_bridge import in_thread
from facechain.client.base.errors import RefusedError
from facechain.client.base.final_blocks import check_final_blocks
from facechain.consensus.base.steps import Step, StepKind
from facechain.consensus.statement import BatchHeader, Statement, sign_statement

from .sequence_numbers import next_sequence, signing_lock

if TYPE_CHECKING:
    from facechain.client.base.low_level_client import NodeApi
    from facechain.client.base.responses import NodeStatus, StatementStatus
    from facechain.consensus.base.signing import LedgerKey
    from facechain.consensus.enums_and_permissions import Kind
    from facechain.consensus.params import Genesis
    from facechain.consensus.payloads import AnyPayload


@dataclass(frozen=True, slots=True, kw_only=True)
class Author:
    """A signing key, together with the network that it may sign for."""

    key: LedgerKey
    network_id: bytes | None
    """The id of the network that the node must be on. None accepts any network, and is used without a genesis file."""
    outbox: Path | None = None
    """The outbox folder, through which programs that sign with this key take turns. It records withdrawals and the like."""

    async def greet(self, client: NodeApi) -> NodeStatus:
        """Fetch the node's status. Raise RefusedError if the node is not on the expected network."""
        status = await check_network(client, self.network_id)
        await client.check_version()
        return status

    async def say(
        self, client: NodeApi, kind: Kind, payload: AnyPayload, *, wait: int, timeout: float
    ) -> StatementStatus:
        """Sign a statement, submit it to the node, and return its status.

        If `wait` is above 0, first wait until the statement has that many confirmations.
        """
        from facechain.client.submitting.lookups.key_rotation_lookup import NO_ROLE, advice_for_kind

        from .sent_decisions import SentDecisions

        status = await self.greet(client)
        check_final_blocks(status)
        async with signing_lock(self.outbox, self.key.public, timeout):
            sequence = await next_sequence(client, self.key.public)
            statement = await sign_now(self.key, status.network_id, kind, payload, sequence=sequence)
            try:
                accepted = await client.submit(statement)
            except RefusedError as error:
                if error.code == NO_ROLE:
                    error.advice = await advice_for_kind(client, self.key.public, kind)
                raise
            if self.outbox is not None:
                await SentDecisions(self.outbox, status.network_id).record(client, statement)
        if wait == 0:
            return accepted
        return await client.wait(statement.id, confirmations=wait, timeout_seconds=timeout)


async def sign_now(
    key: LedgerKey,
    network_id: bytes,
    kind: Kind,
    payload: AnyPayload,
    *,
    sequence: int,
    batch: BatchHeader | None = None,
) -> Statement:
    """Sign a statement that is dated now. A thread does the signing, because an external signer may be slow."""
    sign = partial(
        sign_statement, key, network_id, payload=payload, kind=kind, sequence=sequence, batch=batch
    )
    return await in_thread(sign, claimed_time_ms=time.time_ns() // 1_000_000)


async def check_network(client: NodeApi, network_id: bytes | None) -> NodeStatus:
    """Fetch the node's status. Raise RefusedError if `network_id` is given and the node is on another network."""
    status = await client.status()
    check_same_network(client, status, network_id, of="this data directory")
    return status


def check_same_network(
    client: NodeApi, found: NodeStatus | Genesis, expected: bytes | None, *, of: str
) -> None:
    """Raise RefusedError if the node is not on the `expected` network. `of` says what belongs to that network."""
    if expected is not None and found.network_id != expected:
        raise RefusedError(
            f"the node at {client.api} is on network {found.name} ({found.network_id.hex()}), not on the network of {of}, {expected.hex()}",
            advice=Step("check the address and the data directory", kind=StepKind.CHANGES_NODE),
        )
