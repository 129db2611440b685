"""Decides which node is asked about a batch, and which network is trusted for it.

A node or network that the user names for this call takes precedence. Next comes a link, or what was
remembered when the batch was fetched. The environment and the data directory's genesis file come last.

A link's network is trusted only for the link's batch, and only if a registration file or a proof file names
that batch. The network is never trusted for other images, because anybody can register any hash on a network
of their own.

The user's token is sent only to the user's own node. The module `batch_nodes` handles the fallback to a
link's mirrors.
"""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass, field, replace
from functools import cached_property
from pathlib import Path
from typing import Self

from facechain.client.base.errors import UsageError
from facechain.client.base.low_level_client import NodeApi
from facechain.client.base.node_requests import COMMAND_PATIENCE_SECONDS
from facechain.media.dataset.link import BatchLink
from facechain.system.data_dir import DataDir

from .fetched_batches import BatchSource, FetchedBatches
from .trust_store import TrustStore, read_network


@dataclass(frozen=True, kw_only=True)
class NodeAndNetwork:
    """The node that is asked and the network that is trusted, with the rules by which one batch gets others."""

    client: NodeApi | None
    """None if no node is asked, as in `verify`."""
    trusted: bytes | None
    data_dir: DataDir | None
    is_node_named: bool = False
    """Whether the user named the node for this call, and not only in the environment."""
    is_network_named: bool = False
    source: BatchSource | None = None
    """Where `client` and `trusted` are from, if they hold for only one batch."""
    stores: dict[Path, dict[bytes, TrustStore]] = field(default_factory=dict, compare=False, repr=False)
    """The open trust stores, by folder and network. Copies share them, so that a node's checkpoints are read once."""

    @classmethod
    def offline(cls, network: Path | str | None, data_dir: Path | None) -> Self:
        """Ask no node, and trust the network that is named or else that of the data directory."""
        directory = None if data_dir is None else DataDir(root=data_dir)
        trusted = read_network(network, directory)
        return cls(client=None, trusted=trusted, data_dir=directory, is_network_named=network is not None)

    @property
    def node(self) -> NodeApi:
        """The `client`, for a question that only a node can answer."""
        if self.client is None:
            raise UsageError("a node is required to audit a link or an id")
        return self.client

    @cached_property
    def trust_store(self) -> TrustStore | None:
        """The trust store of the trusted network. Its files never make a network trusted."""
        if self.data_dir is None or self.trusted is None:
            return None
        folder = self.data_dir.audits
        return self.stores.setdefault(folder, {}).setdefault(self.trusted, TrustStore(folder, self.trusted))

    @property
    def fetched(self) -> FetchedBatches:
        """What `fetch` has remembered."""
        return FetchedBatches(None if self.data_dir is None else self.data_dir.fetched)

    def with_network_of(self, link: BatchLink) -> Self:
        """Return a copy that trusts the link's network, unless the user has named a network.

        The caller must then accept only the link's batch.
        """
        if self.is_network_named or link.network in {None, self.trusted}:
            return self
        source = BatchSource(batch=link.batch, node=link.node, network=link.network, is_from_link=True)
        return replace(self, trusted=link.network, source=source)

    def recorded(self, batch: bytes, network: bytes | None) -> BatchSource | None:
        """Return the source from which a batch was fetched, or None if the user's own node and network apply."""
        source = self.fetched.find(batch, network)
        if source is None:
            return None
        if source.network != self.trusted:
            return None if self.is_network_named else source
        if self.is_node_named:
            return None
        return replace(source, is_from_link=False)

    def of_proof(self, batch: bytes, network: bytes) -> Self:
        """Return the trust for a proof file that names this batch and network. It holds for no other proof."""
        if network == self.trusted or self.source is not None:
            return self
        source = self.recorded(batch, network)
        return self if source is None else replace(self, trusted=network, source=source)

    @asynccontextmanager
    async def of(self, source: BatchSource | None) -> AsyncIterator[Self]:
        """Yield the node and the network of a source, which the caller must use for that one batch.

        Another node than the user's own gets no token. Without a source, the user's own are yielded.
        """
        if source is None:
            yield self
        elif self.client is None or source.node == self.client.api:
            yield replace(self, trusted=source.network, source=source)
        else:
            async with NodeApi(source.node, patience_seconds=COMMAND_PATIENCE_SECONDS) as client:
                yield replace(self, client=client, trusted=source.network, source=source)
