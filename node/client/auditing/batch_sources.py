"""Decides which node is asked about a batch, and which network is trusted for it.

A node or network that the user names for this call comes first. Then comes a link, or what was remembered when the
batch was fetched, and last the environment and the data directory's genesis file.

The network of a link is trusted for that one batch. Only the user's own node gets the user's token.
"""

from __future__ import annotations

import os
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING

from ....media.dataset.link import BatchLink
from ..base.asyncio_bridge import in_thread
from ..base.errors import CheckFailedError, ClientError, RefusedError
from ..base.hash_parsing import parse_short_id
from ..base.links import read_batch_id
from ..base.low_level_client import NodeApi
from ..base.node_requests import COMMAND_PATIENCE_SECONDS
from ..base.node_url import API_VARIABLE, base_url
from ..submitting.outbox import Outbox
from .fetched_batches import BatchSource, FetchedBatches
from .registered_batch import find_batch, read_registered_batch, read_with_other_parts
from .trust_store import TrustStore, trust_store

if TYPE_CHECKING:
    from ...settings.data_dir import DataDir
    from .batch_audit import BatchAuditor
    from .batch_result import BatchAudit


@dataclass(frozen=True, slots=True, kw_only=True)
class BatchSources:
    """The user's own node and network, and the rules by which a batch gets others."""

    client: NodeApi
    trusted: bytes | None
    data_dir: DataDir
    is_node_named: bool
    """Whether the user named the node for this call, and not only in the environment."""
    is_network_named: bool

    async def find(self, given: BatchLink | bytes | str) -> BatchSource:
        """Return the source of the batch that a link, an id or the start of an id names."""
        if isinstance(given, BatchLink):
            return await self._of_link(given)
        if isinstance(given, str) and not self.is_node_named and (start := parse_short_id(given)):
            given = (
                await in_thread(FetchedBatches(self.data_dir.fetched).complete, start, self.trusted) or given
            )
        batch = await read_batch_id(self.client, given)
        # If the user has a network, an id means a batch there.
        remembered = await self.remembered(batch, self.trusted)
        return remembered or BatchSource(batch=batch, node=self.client.api, network=self.trusted)

    async def _of_link(self, link: BatchLink) -> BatchSource:
        """Return the source of a link's batch.

        Raises:
            RefusedError: the user named another network. No node has been asked then.
            CheckFailedError: the node is on another network.
        """
        network = link.network or self.trusted
        if self.is_network_named and self.trusted and network and network != self.trusted:
            raise RefusedError(
                f"the link is for network {network.hex()}, but you trust network {self.trusted.hex()}",
                advice="check the link and --trust-network",
            )
        node = self.client.api if self.is_node_named else base_url(link.node)
        source = BatchSource(
            batch=link.batch, node=node, network=network, is_from_link=network != self.trusted
        )
        await self._check_node(source)
        return source

    async def remembered(self, batch: bytes, network: bytes | None) -> BatchSource | None:
        """Return the source from which a batch was fetched, or None if the user's own node and network apply."""
        source = await in_thread(FetchedBatches(self.data_dir.fetched).find, batch, network)
        if source is None:
            return None
        is_own_network = source.network == self.trusted
        if self.is_node_named if is_own_network else self.is_network_named:
            return None
        source = replace(source, is_from_link=source.is_from_link and not is_own_network)
        errors = []
        for candidate in (replace(source, node=node) for node in dict.fromkeys(self._nodes_for(source))):
            try:
                await self._check_node(candidate)
            except ClientError as error:
                errors.append(error)
            else:
                return candidate
        raise errors[0]

    def _nodes_for(self, remembered: BatchSource) -> list[str]:
        """Return the nodes to try, in order. On the user's own network, the user's own node comes first."""
        own = self.client.api
        if self.is_node_named:
            return [own]
        has_node = bool(os.environ.get(API_VARIABLE)) or self.data_dir.run_file.exists()
        if remembered.network == self.trusted:
            return [own, remembered.node] if has_node else [remembered.node, own]
        return [remembered.node, own] if has_node else [remembered.node]

    async def _check_node(self, source: BatchSource) -> None:
        advice = "name another node of the batch's network with --api"
        async with self.connect(source) as client:
            try:
                found = (await client.status()).network_id
            except ClientError as error:
                if client is not self.client:
                    is_refused = isinstance(error, RefusedError)
                    error.advice = (
                        "to send this node your token, name it with --api" if is_refused else advice
                    )
                raise
        if source.network is not None and found != source.network:
            raise CheckFailedError(
                f"the node at {client.api} is on network {found.hex()}, and not on {source.network.hex()}",
                advice=advice,
            )

    @asynccontextmanager
    async def connect(self, source: BatchSource | None) -> AsyncIterator[NodeApi]:
        """Yield a client of a source's node. It has no token, unless that is the user's own node."""
        if source is None or source.node == self.client.api:
            yield self.client
        else:
            async with NodeApi(source.node, patience_seconds=COMMAND_PATIENCE_SECONDS) as client:
                yield client

    def keeper(self, source: BatchSource) -> TrustStore | None:
        """Return the trust store of a source's network. Its files never make that network trusted."""
        return trust_store(source.network, self.data_dir)

    @asynccontextmanager
    async def auditor(self, own: BatchAuditor, source: BatchSource | None) -> AsyncIterator[BatchAuditor]:
        """Yield an auditor like `own` for a source. The caller must audit no other batch with it."""
        async with self.connect(source) as client:
            if source is None:
                yield own
            else:
                yield replace(
                    own, client=client, trusted=source.network, keeper=self.keeper(source), source=source
                )

    async def audit(self, own: BatchAuditor, given: BatchLink | bytes | str) -> BatchAudit:
        """Audit the records of the batch that a link, an id or the start of an id names."""
        source = await self.find(given)
        async with self.connect(source) as client:
            trusted, keeper = source.network, self.keeper(source)
            if isinstance(given, BatchLink):
                batch = await read_with_other_parts(client, source.batch, trusted=trusted, keeper=keeper)
            elif trusted != self.trusted:
                batch = await read_registered_batch(client, source.batch, trusted=trusted, keeper=keeper)
            else:
                batch = await find_batch(
                    client, source.batch, Outbox.of(self.data_dir), trusted=trusted, keeper=keeper
                )
        async with self.auditor(own, source) as auditor:
            return await auditor.audit(batch, None)
