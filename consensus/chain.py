"""The tree of known block headers, and fork choice: which branch of it a node follows.

As in Bitcoin Core, headers arrive before bodies. :class:`BlockTree` records every header that passed its
checks, whether its body has arrived and whether the block proved invalid. A block is *linked* when it and all
its ancestors have bodies and none is invalid. The end of a linked branch with more work than the active tip
is a *candidate*. The best candidate has the most cumulative work; on a tie, the branch that was complete
first wins.

Unlike in Bitcoin, work alone does not decide. A branch is never followed if it forks off below the highest
accepted checkpoint, or if it would disconnect more than ``max_reorg`` blocks. A producer with more hash power
therefore cannot undo blocks that the administrators have made final.

The tree contains neither bodies nor chain state. The node asks for the best candidate and a
:class:`ReorgPlan`, executes the plan against its store, and reports the result with :meth:`BlockTree.set_tip`
or :meth:`BlockTree.mark_invalid`. To limit memory, the tree can keep only recent headers and read older ones
from the store on demand (see :mod:`.header_tree_node`).

Source: ``docs/protocol.md``, section "Fork choice".
"""

from collections import deque
from collections.abc import Collection, Container
from dataclasses import dataclass
from functools import lru_cache
from itertools import takewhile

from facechain.consensus.base.errors import RuleViolation, Temporary

from .block import SealedHeader, unpack_header
from .header_tree_node import (
    ActiveHeaders,
    HeaderNode,
    StoredHeaderNode,
    StoredHeaders,
    context_headers,
    header_context,
    load_header_range,
    stored_header_node,
)
from .params import Params
from .proof_of_work import block_work
from .upgrade import SUPPORTED_VERSIONS
from .validation import HeaderContext, check_header

__all__ = (
    "UNLIMITED_REORG",
    "BlockTree",
    "HeaderNode",
    "ReorgPlan",
    "context_headers",
    "header_context",
)

LOCATOR_DENSE = 10
"""Number of consecutive hashes that start a block locator. The gaps between later ones double, as in Bitcoin."""

UNLIMITED_REORG = 2**63


PRODUCERS_SHARED_MAX = 4096
"""Size limit of the cache that lets headers share one copy of each producer's key. It is emptied when full."""

_work = lru_cache(maxsize=1024)(block_work)


@dataclass(frozen=True, slots=True)
class ReorgPlan:
    """The blocks to disconnect and to connect in order to move from the active tip to another block."""

    fork: HeaderNode
    disconnect: tuple[HeaderNode, ...]
    """Active blocks above the fork point, highest first."""
    connect: tuple[HeaderNode, ...]
    """Blocks to connect, lowest first."""


class BlockTree:
    """The tree of all known headers, with the active chain indexed by height for O(1) lookups.

    When backed by a store (:meth:`begin_at`, :meth:`forget_past`), the tree keeps in memory only the active
    chain above some height and the branches that fork off there. If a header forks off further down, the
    active headers are loaded again from that point.
    """

    def __init__(
        self, genesis: SealedHeader, params: Params, *, versions: Container[int] = SUPPORTED_VERSIONS
    ) -> None:
        self._params = params
        self._versions = versions
        header = genesis.header
        root = HeaderNode(
            block_hash=header.hash,
            height=header.height,
            time_ms=header.time_ms,
            producer=header.producer,
            chainwork=0,
            parent=None,
        )
        root.has_body = True
        root.arrival = 1
        self.active = ActiveHeaders(root)
        self.nodes: dict[bytes, HeaderNode] = {root.hash: root}
        self.best_header = root
        """The header with the most work that is not known to be invalid, whether or not its body has arrived."""
        self._candidates: set[HeaderNode] = set()
        """Tips of the fully downloaded branches that had more work than the active chain when they were completed."""
        self._arrivals = 1
        self._last_linked = root
        self._producers: dict[bytes, bytes] = {}

    @property
    def tip(self) -> HeaderNode:
        return self.active.recent[-1]

    def get(self, block_hash: bytes) -> HeaderNode | None:
        """Return the header with this hash, from memory or from the store, or None if it is unknown."""
        known = self.nodes.get(block_hash)
        if known is None and self.active.first and self.active.past is not None:
            return self.active.past.find(block_hash, below=self.active.first)
        return known

    def is_active(self, node: HeaderNode) -> bool:
        return self.active.holds(node)

    def is_ancestor(self, node: HeaderNode, of: HeaderNode) -> bool:
        """Return whether ``node`` is an ancestor of ``of``, or the same block."""
        item: HeaderNode | None = of
        while item is not None and item.height > node.height:
            if self.is_active(item):
                return self.is_active(node)
            item = item.parent
        return item is not None and item.hash == node.hash

    def context(self, parent: HeaderNode) -> HeaderContext:
        """Return the facts needed to validate a child of ``parent``, such as its required height and difficulty."""
        return header_context(parent, self._params)

    def check_header(self, sealed: SealedHeader) -> None:
        """Check a new header against its ancestors without adding it.

        The caller must also check the producer's signature, the timestamp against the clock, and the checkpoints.

        Raises:
            Temporary: missing-parent.
            RuleViolation: bad-prevblk if the parent is invalid, or any rule of ``validation.check_header``.
        """
        parent = self.get(sealed.header.previous)
        if parent is None:
            raise Temporary("missing-parent", expected="a known parent", got=sealed.header.previous.hex())
        if parent.invalid:
            raise RuleViolation("bad-prevblk", expected="a valid parent", got=parent.hash.hex())
        check_header(sealed.header, self.context(parent), self._params, self._versions)

    def restore(self, sealed: SealedHeader) -> HeaderNode:
        """Add a header without checking it, for example when loading a store. Its parent must be known.

        The child of an invalid header is marked invalid too. If the header is already known, its node is
        returned.
        """
        known = self.get(sealed.hash)
        if known is not None:
            return known
        header = sealed.header
        return self._attach(
            sealed.hash,
            header.previous,
            height=header.height,
            time_ms=header.time_ms,
            bits=header.bits,
            producer=header.producer,
        )

    def restore_encoded(self, block_hash: bytes, data: bytes) -> HeaderNode:
        """Add a stored header to the tree without checking it, directly from its 160 bytes. It must not be there yet.

        Unlike :meth:`restore`, this creates no intermediate objects, so 100,000 blocks load in a second.

        Raises:
            DecodeError: ``data`` is not 160 bytes long, or its compact target is malformed.
        """
        _, height, previous, _, _, time_ms, bits, producer, _ = unpack_header(data)
        return self._attach(
            block_hash, previous, height=height, time_ms=time_ms, bits=bits, producer=producer
        )

    def _attach(
        self, block_hash: bytes, previous: bytes, *, height: int, time_ms: int, bits: int, producer: bytes
    ) -> HeaderNode:
        parent = self.nodes.get(previous) or self._reload_from(previous)
        sibling = parent.newest_child
        node = HeaderNode(
            block_hash=block_hash,
            height=height
            if sibling is None
            else sibling.height,  # siblings share one int object, to save memory
            time_ms=time_ms,
            producer=self._intern_producer(producer),
            chainwork=parent.chainwork + _work(bits),
            parent=parent,
        )
        node.invalid = parent.invalid
        node.older_sibling = sibling
        parent.newest_child = node
        self.nodes[block_hash] = node
        if not node.invalid and node.chainwork > self.best_header.chainwork:
            self.best_header = node
        return node

    def begin_at(self, past: StoredHeaders, height: int) -> None:
        """Start the header tree at block ``height``. Older headers are read on demand from the store ``past``."""
        self.active.past = past
        if height == 0:
            return
        (node,) = load_header_range(past, height, height + 1)
        self.active = ActiveHeaders(node)
        self.active.past = past
        self.nodes = {node.hash: node}
        self.best_header = self._last_linked = node

    def forget_past(self, keep: int) -> tuple[bytes, ...]:
        """Free memory by dropping headers more than ``keep`` blocks below the tip, which must already be stored.

        Side branches that fork off that far down are dropped too, and their hashes are returned. If a side
        branch has more work than the active chain, all headers from its fork point on are kept.
        """
        past, fork_of = self.active.past, dict[HeaderNode, int]()
        off_chain = [
            (node, parent)
            for node in self.nodes.values()
            if not self.is_active(node) and (parent := node.parent) is not None
        ]
        for node, parent in sorted(off_chain, key=lambda item: item[0].height):
            fork_of[node] = fork_of.get(parent, parent.height)
        wanted = [
            height
            for node, height in fork_of.items()
            if node is self.best_header or (node.chainwork > self.tip.chainwork and not node.invalid)
        ]
        first = min([self.tip.height - keep, *wanted])
        if past is None or first <= self.active.first:
            return ()
        dropped = [node for node, height in fork_of.items() if height < first]
        bottom = self.active[first]
        bottom.parent, bottom.older_sibling = stored_header_node(past, first - 1), None
        old = self.active.recent[: first - self.active.first]
        for node in (*dropped, *old):
            del self.nodes[node.hash]
            node.newest_child = node.older_sibling = (
                None  # else a reference to it keeps its descendants alive
            )
        for node in old:
            if node.parent is not None:  # or its ancestors
                node.parent = StoredHeaderNode(past, height=node.height - 1, block_hash=node.parent.hash)
        del self.active.recent[: len(old)]
        self.active.first = first
        self._candidates.difference_update(dropped)
        return tuple(node.hash for node in dropped)

    def _reload_from(self, block_hash: bytes) -> HeaderNode:
        """Load the active chain's headers back into memory, down to an old block at which a new branch forks off.

        Raises KeyError if ``block_hash`` is not on the active chain.
        """
        past, bottom = self.active.past, self.active.recent[0]
        fork = None if past is None else past.find(block_hash, below=bottom.height)
        if past is None or fork is None or fork.invalid:
            raise KeyError(block_hash)
        line = load_header_range(past, fork.height, bottom.height)
        bottom.parent, line[-1].newest_child = line[-1], bottom
        self.nodes.update({node.hash: node for node in line})
        self.active.recent[:0] = line
        self.active.first = fork.height
        return line[0]

    def _intern_producer(self, producer: bytes) -> bytes:
        if len(self._producers) >= PRODUCERS_SHARED_MAX:
            self._producers.clear()
        return self._producers.setdefault(producer, producer)

    def mark_body(self, node: HeaderNode) -> None:
        """Record that a block's body was downloaded. Any branch that this completes may now become the active chain."""
        node.has_body = True
        waiting = deque([node])
        while waiting:
            item = waiting.popleft()
            parent = item.parent
            if item.linked or item.invalid or not item.has_body or parent is None or not parent.linked:
                continue
            if parent is not self._last_linked:
                self._arrivals += 1
            self._last_linked = item
            item.arrival = self._arrivals
            # Only the end of a branch is a candidate: it has the most work and the same fork point.
            self._candidates.discard(parent)
            if item.chainwork > self.tip.chainwork:
                self._candidates.add(item)
            waiting.extend(item.children())

    def mark_invalid(self, node: HeaderNode) -> tuple[HeaderNode, ...]:
        """Mark a block and all its descendants as permanently invalid, and return them.

        If the block is on the active chain, the caller must then move the tip below it with :meth:`set_tip`.
        """
        refused = []
        waiting = [node]
        while waiting:
            item = waiting.pop()
            refused.append(item)
            item.invalid = True
            item.arrival = 0
            self._candidates.discard(item)
            waiting.extend(item.children())
        if node.parent is not None and self._ends_better_chain(node.parent, self.tip.chainwork):
            self._candidates.add(node.parent)
        if self.best_header.invalid:
            valid = (item for item in self.nodes.values() if not item.invalid)
            self.best_header = max(valid, key=lambda item: item.chainwork)
        return tuple(refused)

    @staticmethod
    def _ends_better_chain(node: HeaderNode, work: int) -> bool:
        """Return whether ``node`` is the tip of a fully downloaded branch with more total work than ``work``."""
        return node.linked and node.chainwork > work and not any(child.linked for child in node.children())

    def without_body(self, node: HeaderNode) -> tuple[HeaderNode, ...]:
        """Return ``node`` and those of its ancestors whose bodies are still missing, highest first."""
        above = takewhile(lambda item: not item.linked, node.ancestors())
        return tuple(item for item in above if not item.has_body)

    def forget_waiting(self, keep: Collection[bytes], *, below: int) -> tuple[bytes, ...]:
        """Free memory by dropping low-work headers whose bodies were never downloaded, and return their hashes.

        A header is dropped if its chain has less total work than ``below`` and all its children are dropped
        too. Headers whose hashes are in ``keep``, and their ancestors, always stay.
        """
        dropped: dict[HeaderNode, None] = {}
        for node in sorted(self.nodes.values(), key=lambda item: -item.height):
            if (
                node.parent is None
                or node.has_body
                or node.invalid
                or node.chainwork >= below
                or node.hash in keep
                or node is self.best_header
                or any(child not in dropped for child in node.children())
            ):
                continue
            dropped[node] = None
        for node in dropped:
            del self.nodes[node.hash]
        for parent in {node.parent for node in dropped if node.parent is not None}:
            self._relink(parent, dropped)
        return tuple(node.hash for node in dropped)

    @staticmethod
    def _relink(parent: HeaderNode, dropped: Collection[HeaderNode]) -> None:
        """Remove the headers ``dropped`` from ``parent``'s linked list of children, in one pass for speed."""
        stay = [child for child in parent.children() if child not in dropped]
        parent.newest_child = None
        for child in stay:
            child.older_sibling = parent.newest_child
            parent.newest_child = child

    def best_candidate(
        self, *, checkpoint_height: int = 0, max_reorg: int = UNLIMITED_REORG
    ) -> HeaderNode | None:
        """Return the tip of the fully downloaded branch to switch to, or None if the active chain has the most work.

        A branch is skipped if it forks off below ``checkpoint_height``, or would disconnect over
        ``max_reorg`` blocks. A branch with no more work than the active chain is forgotten until a block
        extends it.
        """
        work = self.tip.chainwork
        self._candidates = {node for node in self._candidates if node.chainwork > work}
        for node in sorted(self._candidates, key=lambda item: (-item.chainwork, item.arrival)):
            if self._refusal(node, checkpoint_height, max_reorg) is None:
                return node
        return None

    def refused_candidates(self, *, checkpoint_height: int, max_reorg: int) -> tuple[HeaderNode, ...]:
        """Return the tips of branches that have more work than the active chain, but are not followed.

        They fork off below the final block at ``checkpoint_height``, or more than ``max_reorg`` blocks back.
        """
        better = (node for node in self._candidates if node.chainwork > self.tip.chainwork)
        return tuple(node for node in better if self._refusal(node, checkpoint_height, max_reorg))

    def check_reorg(self, node: HeaderNode, *, checkpoint_height: int, max_reorg: int) -> None:
        """Raise RuleViolation if switching to the branch that ends at the header ``node`` is forbidden.

        It is forbidden if the branch forks off below the final block at ``checkpoint_height``, or more than
        ``max_reorg`` blocks back. The branch's work is not considered.
        """
        refusal = self._refusal(node, checkpoint_height, max_reorg)
        if refusal is not None:
            raise refusal

    def _refusal(self, node: HeaderNode, checkpoint_height: int, max_reorg: int) -> RuleViolation | None:
        tip, fork = self.tip, self.fork_point(node)
        if fork is tip:
            return None
        if fork.height < checkpoint_height:
            return RuleViolation(
                "below-checkpoint", expected=f"a fork at height {checkpoint_height} or above", got=fork.height
            )
        if tip.height - fork.height > max_reorg:
            return RuleViolation(
                "max-reorg", expected=f"at most {max_reorg} blocks disconnected", got=tip.height - fork.height
            )
        return None

    def fork_point(self, node: HeaderNode) -> HeaderNode:
        """Return the last common block of the active chain and the chain of ``node``."""
        return next(item for item in node.ancestors() if self.is_active(item))

    def plan(self, target: HeaderNode) -> ReorgPlan:
        """Return the blocks to disconnect and to connect on the way to ``target``."""
        connect = []
        fork = target
        while not self.is_active(fork):
            connect.append(fork)
            if fork.parent is None:
                raise ValueError("block: expected one of this tree, got one of another")
            fork = fork.parent
        return ReorgPlan(
            fork=fork,
            disconnect=tuple(reversed(self.active[fork.height + 1 :])),
            connect=tuple(reversed(connect)),
        )

    def set_tip(self, node: HeaderNode) -> None:
        """Make ``node`` the tip of the active chain.

        After a rollback or an invalid block, the new tip can have less work than the old one. All fully
        downloaded branches with more work then become eligible again, including the old one.
        """
        if node.height < self.active.first:
            node = self._reload_from(node.hash)
        plan = self.plan(node)
        steps_down = node.chainwork < self.tip.chainwork
        del self.active.recent[plan.fork.height + 1 - self.active.first :]
        self.active.recent.extend(plan.connect)
        if steps_down:
            self._candidates = {
                item for item in self.nodes.values() if self._ends_better_chain(item, node.chainwork)
            }

    def locator(self, node: HeaderNode | None = None) -> tuple[bytes, ...]:
        """Return a block locator for ``node`` (default: the best header): ancestor hashes at growing distances."""
        item = node or self.best_header
        hashes = [item.hash]
        step = 1
        while item.height > 0:
            item = self._ancestor(item, max(item.height - step, 0))
            hashes.append(item.hash)
            if len(hashes) >= LOCATOR_DENSE:
                step *= 2
        return tuple(hashes)

    def _ancestor(self, node: HeaderNode, height: int) -> HeaderNode:
        """Return the ancestor of ``node`` at ``height``, walking back through parents only while off the active chain."""
        return next(
            item if item.height == height else self.active[height]
            for item in node.ancestors()
            if item.height == height or self.is_active(item)
        )

    def locate(self, locator: tuple[bytes, ...]) -> HeaderNode:
        """Return the first of a peer's block hashes (``locator``) that is on our active chain; block 0 if none is."""
        for block_hash in locator:
            node = self.get(block_hash)
            if node is not None and self.is_active(node):
                return node
        return self.active[0]

    def after(self, node: HeaderNode, *, limit: int, stop: bytes = b"") -> tuple[HeaderNode, ...]:
        """Return up to ``limit`` blocks that follow ``node`` on the active chain, but none after the hash ``stop``."""
        blocks = []
        for item in self.active[node.height + 1 : node.height + 1 + limit]:
            blocks.append(item)
            if item.hash == stop:
                break
        return tuple(blocks)
