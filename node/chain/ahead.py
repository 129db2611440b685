"""The next block on top of blocks that were sealed here and are not written yet.

A producer that seals alone finds easy blocks faster than a disk takes them. It makes several of them, one on the other, and one
transaction writes them all. Until then nobody else knows of them.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from typing import TYPE_CHECKING, Final

from ...consensus.base.errors import ConsensusError
from ...consensus.base.kv import MissingNode, Overlay
from ...consensus.header_node import HeaderNode, child_node
from ...consensus.state import StateView
from ...consensus.validation import earliest_time
from ..blocks.index import ChainReader
from .template import Template, TemplateBase, build_template

if TYPE_CHECKING:
    from ...consensus.block import SealedHeader
    from ...consensus.statement import Statement
    from ..mempool.durable import DurableMempool
    from .state import ChainState

BLOCKS_MAX: Final = 32
"""Blocks of one line."""
STATEMENTS_MAX: Final = 128
"""Statements of one line: they are chosen while a sealed block waits. Networks with larger blocks have no lines."""


class Ahead:
    """A line of sealed blocks on the store's tip; for whoever has the turn to change the chain."""

    def __init__(self, chain: ChainState, mempool: DurableMempool) -> None:
        """Start without a line."""
        self._chain = chain
        self._mempool = mempool
        self._tip = self._last = chain.tree.tip
        """The store's tip, and the end of the line on it."""
        self._changes: list[Overlay] = []
        """What each block of the line changes in the state."""
        self._waiting: Sequence[Statement] = ()
        """For the blocks that follow, in order."""

    def template(self, before: Template, sealed: SealedHeader, *, now_ms: int) -> Template | None:
        """Return the block after `before`, which was sealed; None when the line has to be written first."""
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
        # The first block of version 2 commits to all records before it, those of the line too.
        begins = version != schedule.version_at(height - 1)
        if begins or earliest is None or earliest > now_ms or not chosen:
            return None
        try:
            template = build_template(
                base, chosen, producer=producer, now_ms=now_ms, verified=self._mempool.pool.checked
            )
        except (MissingNode, ConsensusError):
            return None  # it commits to records of the line, which are read in the store, or the key may not seal it
        return template if template.body.statements else None

    def _take_statements(self) -> Sequence[Statement]:
        """Take as many of those that wait as a block may hold."""
        params, sizes = self._chain.params, Counter[bytes]()
        count = 0
        for statement in self._waiting[: params.max_statements]:
            sizes[statement.author] += statement.size_bytes
            if sizes.total() > params.max_body_bytes or sizes[statement.author] > params.max_author_bytes:
                break
            count += 1
        chosen, self._waiting = self._waiting[:count], self._waiting[count:]
        return chosen
