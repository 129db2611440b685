"""Builds block templates on top of blocks that this node has mined but not yet written.

At low difficulty, a lone producer finds blocks faster than the disk can commit them. It therefore mines
several in a row, and one transaction writes them all. Peers learn of these blocks only after that.
"""

from collections import Counter
from collections.abc import Sequence
from typing import Final

from facechain.consensus.base.errors import ConsensusError
from facechain.consensus.base.kv import MissingNode, Overlay
from facechain.consensus.block import SealedHeader
from facechain.consensus.header_tree_node import HeaderNode, child_node
from facechain.consensus.state import StateView
from facechain.consensus.statement import Statement
from facechain.consensus.validation import earliest_time
from facechain.node.index.chain_index import ChainReader
from facechain.node.mempool.persistence import DurableMempool

from .active_chain import ActiveChain
from .block_template import Template, TemplateBase, build_template

BLOCKS_MAX: Final = 32
"""Maximum number of blocks that a node mines one after another before it writes them all to the database."""
STATEMENTS_MAX: Final = 128
"""Maximum total number of statements in the blocks that are mined in a row before they are written.

The statements for all these blocks are selected at once, which delays the first block. If even two full
blocks would exceed the limit, each block is written as soon as it is mined.
"""


class SpeculativeTemplates:
    """Builds block templates on top of mined blocks that are not yet in the store.

    The caller must hold the chain's write lock.
    """

    def __init__(self, chain: ActiveChain, mempool: DurableMempool) -> None:
        self._chain = chain
        self._mempool = mempool
        self._tip = self._last = chain.tree.tip
        """`_tip` is the newest block in the store. `_last` is the newest mined block, which may not be stored yet."""
        self._changes: list[Overlay] = []
        """The changes to the ledger state by each block that was mined but is not yet in the store."""
        self._waiting: Sequence[Statement] = ()
        """Mempool statements that were selected for the next blocks to be mined, in order."""

    def template(self, before: Template, sealed: SealedHeader, *, now_ms: int) -> Template | None:
        """Return the next block to mine, on top of one that was just mined but is not yet in the store.

        `before` is the template of the mined block, and `sealed` is its signed header. Returns None if the
        blocks mined so far must be written to the store first.
        """
        chain = self._chain
        blocks = min(BLOCKS_MAX, STATEMENTS_MAX // chain.params.max_statements)
        if before.changes is None or blocks < 2:
            return None
        with chain.store.read() as reader:
            tip = chain.tree.nodes[ChainReader(reader).tip_hash()]
            if sealed.header.previous == tip.hash:
                self._begin(tip, before, blocks)
            elif self._tip is not tip or self._last.hash != sealed.header.previous:
                return None
            self._last = child_node(self._last, sealed)
            self._changes.append(before.changes)
            if len(self._changes) == blocks:
                return None
            state = Overlay(reader)
            for changes in self._changes:
                state.take(changes)
            base = chain.template_base(self._last, reader, state=state)
            return self._build(base, producer=sealed.header.producer, now_ms=now_ms)

    def _begin(self, tip: HeaderNode, first: Template, blocks: int) -> None:
        taken = {statement.leaf for statement in first.body.statements}
        self._tip = self._last = tip
        self._changes = []
        self._waiting = [item for item in self._mempool.select(blocks=blocks) if item.leaf not in taken]

    def _build(self, base: TemplateBase, *, producer: bytes, now_ms: int) -> Template | None:
        schedule, height = StateView(base.reader).schedule(), base.context.height
        version = schedule.version_at(height)
        earliest = earliest_time(base.context, base.params, producer=producer, version=version)
        chosen = self._take_statements()
        # The first block of version 2 commits to all earlier records, including those of unwritten blocks.
        is_upgrade = version != schedule.version_at(height - 1)
        if is_upgrade or earliest is None or earliest > now_ms or not chosen:
            return None
        try:
            template = build_template(
                base, chosen, producer=producer, now_ms=now_ms, verified=self._mempool.pool.checked
            )
        except MissingNode, ConsensusError:
            return None  # the block commits to records that are not stored yet, or the key may not sign it
        return template if template.body.statements else None

    def _take_statements(self) -> Sequence[Statement]:
        """Remove from the queue of selected mempool statements as many as fit into one block, and return them."""
        params, sizes = self._chain.params, Counter[bytes]()
        count = 0
        for statement in self._waiting[: params.max_statements]:
            sizes[statement.author] += statement.size_bytes
            if sizes.total() > params.max_body_bytes or sizes[statement.author] > params.max_author_bytes:
                break
            count += 1
        chosen, self._waiting = self._waiting[:count], self._waiting[count:]
        return chosen
