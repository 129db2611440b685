"""Provides the read-only methods of `ActiveChain`. They also see blocks that are not yet written to the store."""

from collections.abc import Collection, Iterator, Sequence
from contextlib import contextmanager

from facechain.consensus.base.kv import StateReader
from facechain.consensus.block import Block, SealedHeader
from facechain.consensus.chain import BlockTree, HeaderNode
from facechain.consensus.params import Params
from facechain.consensus.state import StateView
from facechain.consensus.statement import Statement
from facechain.consensus.upgrade import Schedule, UpgradeNeeded
from facechain.consensus.validation import NOTHING_VERIFIED, VerifiedCache
from facechain.node.index.block_store import stored_block
from facechain.node.index.catalogue import Catalogue
from facechain.node.index.chain_index import ChainReader, DerivedCache
from facechain.node.index.erasure_requests import ErasureIndex
from facechain.node.store.interface import Reader, Store
from facechain.node.store.record_runs.absence_proof_trees import RunTrees, StoredRuns
from facechain.node.store.record_runs.bloom_filters import RunFilters

from .block_template import Template, TemplateBase, build_template
from .pending_blocks import PendingBlocks


class ChainReading:
    """The base class of `ActiveChain`, with the methods that only read."""

    store: Store
    tree: BlockTree
    params: Params
    network_id: bytes
    versions: Collection[int]
    schedule: Schedule
    waiting: PendingBlocks
    trees: RunTrees
    filters: RunFilters
    erasures: ErasureIndex
    catalogue: Catalogue
    derived: DerivedCache

    @property
    def version(self) -> int:
        """The protocol version that the next block must have."""
        return self.schedule.version_at(self.tree.tip.height + 1)

    @property
    def scheduled(self) -> tuple[int, int] | None:
        """The version and activation height of a protocol upgrade that comes after the next block, or None."""
        return self.schedule.pending_at(self.tree.tip.height + 1)

    def upgrade_needed(self) -> UpgradeNeeded | None:
        """Return an error if this software does not support the next block's protocol version, otherwise None."""
        try:
            self.schedule.check_known(self.tree.tip.height + 1, self.versions)
        except UpgradeNeeded as needed:
            return needed
        return None

    @contextmanager
    def snapshot(self) -> Iterator[ChainReader]:
        """Open a consistent snapshot of the chain and its indexes."""
        with self.store.read() as reader:
            yield ChainReader(reader, self.filters, self.erasures, self.catalogue, self.derived)

    @contextmanager
    def view(self) -> Iterator[StateView]:
        """Open a consistent snapshot of the ledger state at the tip."""
        with self.store.read() as reader:
            yield StateView(reader)

    def template_base(
        self, parent: HeaderNode, reader: Reader, *, state: StateReader | None = None
    ) -> TemplateBase:
        """Return what a miner needs to build a block on top of `parent`, such as the state and the network's rules.

        `state` is the ledger state after `parent`, and defaults to the state in the store.
        """
        return TemplateBase(
            reader=reader if state is None else state,
            context=self.tree.context(parent),
            params=self.params,
            network_id=self.network_id,
            versions=self.versions,
            records=StoredRuns(reader, self.trees),
        )

    def make_template(
        self,
        statements: Sequence[Statement],
        *,
        producer: bytes,
        now_ms: int,
        verified: VerifiedCache = NOTHING_VERIFIED,
    ) -> Template:
        """Build the next block on the store's tip, complete except for its nonce and signature.

        Invalid statements are left out and listed in `Template.dropped`. The others keep their order.

        Raises:
            RuleViolation: unauthorized-producer.
        """
        with self.store.read() as reader:
            parent = self.tree.nodes[ChainReader(reader).tip_hash()]
            base = self.template_base(parent, reader)
            return build_template(base, statements, producer=producer, now_ms=now_ms, verified=verified)

    def block(self, block_hash: bytes) -> Block | None:
        """Return a block from memory or the store, or None if its body is missing."""
        waiting = self.waiting.blocks.get(block_hash)
        if waiting is not None:
            return waiting
        with self.snapshot() as chain:
            sealed, body = chain.sealed_header(block_hash), chain.body(block_hash)
        return None if sealed is None or body is None else Block(sealed, body)

    def stored(self, block_hash: bytes) -> Block:
        """Return a block that is in the store; raises StoreDamaged when it is not."""
        with self.store.read() as reader:
            return stored_block(reader, block_hash)

    def sealed_header(self, block_hash: bytes) -> SealedHeader | None:
        """Return a header with its producer's signature, or None if it is unknown."""
        waiting = self.waiting.sealed_header(block_hash)
        if waiting is not None:
            return waiting
        with self.snapshot() as chain:
            return chain.sealed_header(block_hash)

    def sealed_headers(self, nodes: Sequence[HeaderNode]) -> tuple[bytes, ...]:
        """Read the signed headers of the blocks `nodes` from the database, and return them as bytes.

        The result ends before the first block whose header is not stored.
        """
        with self.snapshot() as chain:
            return tuple(chain.sealed_rows(node.hash for node in nodes))
