"""What is known of one header, in memory or in the store, and the line of them that is the active chain.

Owns the fields that fork choice and header checks need. The newest headers are objects in memory. Those far below the
tip are read when somebody asks for them, through a port that whoever keeps them implements.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import islice
from typing import Protocol, overload

from .block import SealedHeader, unpack_header
from .params import MEDIAN_TIME_SPAN, Params
from .validation import HeaderContext, median_time_past, next_bits
from .work import block_work


class HeaderNode:
    """One known header: what fork choice and header checks need of it, and not the header itself.

    A node of a large chain costs 345 to 390 bytes with all it refers to (``bench_startup.py``), so a field
    more is a decision: 12 fields fill 128 bytes, a thirteenth costs 16.
    """

    __slots__ = (
        "anchor_time_ms",
        "arrival",
        "chainwork",
        "has_body",
        "hash",
        "height",
        "invalid",
        "newest_child",
        "older_sibling",
        "parent",
        "producer",
        "time_ms",
    )

    def __init__(
        self,
        *,
        block_hash: bytes,
        height: int,
        time_ms: int,
        producer: bytes,
        chainwork: int,
        parent: HeaderNode | None,
    ) -> None:
        """Describe a header; :meth:`BlockTree.restore` hangs it below its parent."""
        self.hash = block_hash
        self.height = height
        self.time_ms = time_ms
        self.producer = producer
        self.chainwork = chainwork
        """Sum of :func:`block_work` over the chain up to here; block 0 has none."""
        self.parent = parent
        """None for the root alone."""
        self.newest_child: HeaderNode | None = None
        self.older_sibling: HeaderNode | None = None
        """The children of a node are a list that is linked through them: see :meth:`children`."""
        self.anchor_time_ms: int | None = _anchor_time(height, time_ms, parent)
        self.has_body = False
        self.invalid = False
        self.arrival = 0
        """Orders nodes of equal work by when they became linked; 0: not linked.

        A chain that is linked block by block shares one number, since its nodes differ in work.
        """

    @property
    def linked(self) -> bool:
        """Tell whether all bodies from block 0 to here are known and none is invalid."""
        return self.arrival > 0

    def children(self) -> list[HeaderNode]:
        """Return the known children in the order in which they came."""
        found = []
        child = self.newest_child
        while child is not None:
            found.append(child)
            child = child.older_sibling
        found.reverse()
        return found

    def ancestors(self) -> Iterator[HeaderNode]:
        """Yield this node, its parent, and so on down to block 0."""
        node: HeaderNode | None = self
        while node is not None:
            yield node
            node = node.parent


def child_node(parent: HeaderNode, sealed: SealedHeader) -> HeaderNode:
    """Return the node of a header below ``parent`` that no tree has."""
    header = sealed.header
    return HeaderNode(
        block_hash=sealed.hash,
        height=header.height,
        time_ms=header.time_ms,
        producer=header.producer,
        chainwork=parent.chainwork + block_work(header.bits),
        parent=parent,
    )


def _anchor_time(height: int, time_ms: int, parent: HeaderNode | None) -> int | None:
    if height == 1:
        return time_ms
    return None if parent is None else parent.anchor_time_ms


def context_headers(params: Params) -> int:
    """Return how many of a header's nearest ancestors its rules look at."""
    return max(MEDIAN_TIME_SPAN, params.producer_window)


def header_context(parent: HeaderNode, params: Params) -> HeaderContext:
    """Summarise the ancestors of a header whose parent is ``parent``."""
    line = list(islice(parent.ancestors(), context_headers(params)))
    times = [node.time_ms for node in reversed(line)]
    share = max(params.producer_window - 1, 0)
    return HeaderContext(
        parent_hash=parent.hash,
        parent_time_ms=parent.time_ms,
        height=parent.height + 1,
        median_time_ms=median_time_past(times),
        newest_time_ms=max(times[-MEDIAN_TIME_SPAN:]),
        bits=next_bits(
            params,
            parent_height=parent.height,
            parent_time_ms=parent.time_ms,
            anchor_time_ms=parent.anchor_time_ms,
        ),
        recent_producers=tuple(node.producer for node in line[:share] if node.height > 0),
    )


class Past(Protocol):
    """The headers of the active chain that are not in memory, all of them below those that are."""

    def find(self, block_hash: bytes, *, below: int) -> PastNode | None:
        """Return an active header under a height, or one that was refused; None for any other."""
        ...

    def hashes(self, start: int, stop: int) -> Sequence[bytes]:
        """Return the hashes of the active blocks from height `start` to below `stop`."""
        ...

    def encoded(self, start: int, stop: int) -> Sequence[tuple[bytes, bytes]]:
        """Return the same with their headers of 160 bytes."""
        ...

    def chainwork(self, height: int) -> int:
        """Return the chainwork of the active block at a height."""
        ...


class PastNode(HeaderNode):
    """A header of the active chain that is not in memory: it has a hash and a height, and the rest is read when used.

    It belongs to no list of children. Two of the same header are two objects, so compare their hashes.
    """

    __slots__ = ("_past",)

    def __init__(self, past: Past, *, height: int, block_hash: bytes, invalid: bool = False) -> None:
        """Name a header; `invalid`: it was refused, and is on no chain."""
        self._past = past
        self.height = height
        self.hash = block_hash
        self.newest_child = None
        self.older_sibling = None
        self.has_body = not invalid
        self.invalid = invalid
        self.arrival = int(not invalid)

    def __getattr__(self, name: str) -> object:
        """Read a field that is not here yet. The parent is not kept, or a walk down would fill the memory."""
        if name == "parent":
            return past_node(self._past, self.height - 1) if self.height else None
        if name == "chainwork":
            self.chainwork = self._past.chainwork(self.height)
        elif name == "anchor_time_ms":
            self.anchor_time_ms = past_node(self._past, 1).time_ms if self.height else None
        elif name in {"time_ms", "producer"}:
            ((_, data),) = self._past.encoded(self.height, self.height + 1)
            _, _, _, _, _, self.time_ms, _, self.producer, _ = unpack_header(data)
        else:
            raise AttributeError(name)
        found: object = getattr(self, name)
        return found


def past_node(past: Past, height: int) -> PastNode:
    """Return the active header at a height that is not in memory."""
    (block_hash,) = past.hashes(height, height + 1)
    return PastNode(past, height=height, block_hash=block_hash)


def read_line(past: Past, start: int, stop: int) -> list[HeaderNode]:
    """Read the active chain from height `start` to below `stop` into memory, each header the child of the one before."""
    line: list[HeaderNode] = []
    parent: HeaderNode | None = past_node(past, start - 1) if start else None
    work = past.chainwork(start)
    for block_hash, data in past.encoded(start, stop):
        _, height, _, _, _, time_ms, bits, producer, _ = unpack_header(data)
        work += block_work(bits) if line else 0
        node = HeaderNode(
            block_hash=block_hash,
            height=height,
            time_ms=time_ms,
            producer=line[-1].producer if line and line[-1].producer == producer else producer,
            chainwork=work,
            parent=parent,
        )
        node.has_body, node.arrival = True, 1
        if line:
            line[-1].newest_child = node
        line.append(node)
        parent = node
    return line


class ActiveChain(Sequence[HeaderNode]):
    """The active chain by height: its newest headers in memory, those below the first of them in the store."""

    def __init__(self, root: HeaderNode) -> None:
        """Start with one block, all below which is past."""
        self.first = root.height
        """Height of the lowest header in memory."""
        self.recent = [root]
        self.past: Past | None = None

    def __len__(self) -> int:
        """Return the tip's height plus one."""
        return self.first + len(self.recent)

    @overload
    def __getitem__(self, index: int) -> HeaderNode: ...
    @overload
    def __getitem__(self, index: slice) -> list[HeaderNode]: ...
    def __getitem__(self, index: int | slice) -> HeaderNode | list[HeaderNode]:
        """Return the header at a height, or those of a range."""
        if isinstance(index, slice):
            start, stop, step = index.indices(len(self))
            if step != 1:
                return [self[height] for height in range(start, stop, step)]
            recent = self.recent[max(start - self.first, 0) : max(stop - self.first, 0)]
            return [*self._old(start, min(stop, self.first)), *recent]
        height = index + len(self) if index < 0 else index
        if not 0 <= height < len(self):
            raise IndexError(f"active chain: expected a height below {len(self)}, got {index}")
        return self.recent[height - self.first] if height >= self.first else self._old(height, height + 1)[0]

    def _old(self, start: int, stop: int) -> list[PastNode]:
        if start >= stop or self.past is None:
            return []
        hashes = self.past.hashes(start, stop)
        return [
            PastNode(self.past, height=height, block_hash=block_hash)
            for height, block_hash in enumerate(hashes, start=start)
        ]

    def holds(self, node: HeaderNode) -> bool:
        """Tell whether a header is on the active chain."""
        if node.height >= self.first:
            place = node.height - self.first
            return place < len(self.recent) and self.recent[place].hash == node.hash
        return self.past is not None and tuple(self.past.hashes(node.height, node.height + 1)) == (node.hash,)
