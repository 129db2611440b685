"""The nodes of the header tree, and the active chain as a sequence of them indexed by height.

A :class:`HeaderNode` has only the header fields that fork choice and header checks need. Recent headers are
kept in memory. Headers far below the tip are read on demand through the :class:`StoredHeaders` interface, which the
node's store implements.
"""

from collections.abc import Iterator, Sequence
from itertools import islice
from typing import Protocol, overload

from .block import SealedHeader, unpack_header
from .params import MEDIAN_TIME_SPAN, Params
from .proof_of_work import block_work
from .validation import HeaderContext, median_time_past, next_bits


class HeaderNode:
    """A node of the header tree. It has only the fields that fork choice and header checks need.

    On a long chain each node takes 345 to 390 bytes, including the objects it refers to.
    Add fields sparingly: 12 slots fill 128 bytes, and a thirteenth costs 16 more.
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
        """Create a node of the header tree. :meth:`BlockTree.restore` later adds it to its parent's children."""
        self.hash = block_hash
        self.height = height
        self.time_ms = time_ms
        self.producer = producer
        self.chainwork = chainwork
        """Sum of :func:`block_work` over the chain up to this block. Block 0 counts as zero."""
        self.parent = parent
        """The parent header, or None for block 0."""
        self.newest_child: HeaderNode | None = None
        self.older_sibling: HeaderNode | None = None
        """The previous child of the same parent. Siblings form a linked list; see :meth:`children`."""
        self.anchor_time_ms: int | None = _anchor_time(height, time_ms, parent)
        self.has_body = False
        self.invalid = False
        self.arrival = 0
        """Breaks ties between branches with equal work: the branch with the lower number was fully downloaded first.

        It is 0 until this block and all its ancestors have been downloaded. Blocks that extend the same
        branch one after another share a number, since their work already differs.
        """

    @property
    def linked(self) -> bool:
        """Whether this block and all its ancestors have their bodies and none is known to be invalid."""
        return self.arrival > 0

    def children(self) -> list[HeaderNode]:
        """Return the known children, oldest first."""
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
    """Return a node for a child of ``parent`` without adding it to any tree."""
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
    """Return how many of a header's most recent ancestors are needed to validate it."""
    return max(MEDIAN_TIME_SPAN, params.producer_window)


def header_context(parent: HeaderNode, params: Params) -> HeaderContext:
    """Return the facts needed to validate a child of ``parent``, such as its required height and difficulty."""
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


class StoredHeaders(Protocol):
    """Read access to the older headers of the active chain, which are stored but not kept in memory."""

    def find(self, block_hash: bytes, *, below: int) -> StoredHeaderNode | None:
        """Look up a block hash among the headers that are stored on disk.

        Return the header if it is on the active chain at a height less than ``below``, or if it was marked
        invalid. Return None for any other hash.
        """
        ...

    def hashes(self, start: int, stop: int) -> Sequence[bytes]:
        """Return the hashes of the active blocks with `start <= height < stop`."""
        ...

    def encoded(self, start: int, stop: int) -> Sequence[tuple[bytes, bytes]]:
        """Return (hash, 160-byte header) for the active blocks with `start <= height < stop`."""
        ...

    def chainwork(self, height: int) -> int:
        """Return the chainwork of the active block at a height."""
        ...


class StoredHeaderNode(HeaderNode):
    """A lazy proxy for a stored header. It has a hash and a height, and reads its other fields on first use.

    It is not in any parent's list of children. Two proxies for the same header are different objects, so
    compare their hashes.
    """

    __slots__ = ("_past",)

    def __init__(self, past: StoredHeaders, *, height: int, block_hash: bytes, invalid: bool = False) -> None:
        """Create a stand-in for a stored header, which reads most fields from the store `past` when they are used.

        `invalid` is True for a block that was rejected, and so is not on the active chain.
        """
        self._past = past
        self.height = height
        self.hash = block_hash
        self.newest_child = None
        self.older_sibling = None
        self.has_body = not invalid
        self.invalid = invalid
        self.arrival = int(not invalid)

    def __getattr__(self, name: str) -> object:
        """Read a field of this header from the store when it is first used, and remember it.

        The parent header is not remembered, because walking back along the chain would then fill the memory.
        """
        if name == "parent":
            return stored_header_node(self._past, self.height - 1) if self.height else None
        if name == "chainwork":
            self.chainwork = self._past.chainwork(self.height)
        elif name == "anchor_time_ms":
            self.anchor_time_ms = stored_header_node(self._past, 1).time_ms if self.height else None
        elif name in {"time_ms", "producer"}:
            ((_, data),) = self._past.encoded(self.height, self.height + 1)
            _, _, _, _, _, self.time_ms, _, self.producer, _ = unpack_header(data)
        else:
            raise AttributeError(name)
        found: object = getattr(self, name)
        return found


def stored_header_node(past: StoredHeaders, height: int) -> StoredHeaderNode:
    """Return the active chain's header at ``height``, as an object that reads its fields from the store on demand."""
    (block_hash,) = past.hashes(height, height + 1)
    return StoredHeaderNode(past, height=height, block_hash=block_hash)


def load_header_range(past: StoredHeaders, start: int, stop: int) -> list[HeaderNode]:
    """Load the active headers with `start <= height < stop` into memory, linked as parents and children."""
    line: list[HeaderNode] = []
    parent: HeaderNode | None = stored_header_node(past, start - 1) if start else None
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


class ActiveHeaders(Sequence[HeaderNode]):
    """The active chain, indexed by height. Recent headers are in memory, and older ones are read from the store."""

    def __init__(self, root: HeaderNode) -> None:
        """Start with ``root`` as the only header in memory."""
        self.first = root.height
        """Height of the lowest header in memory."""
        self.recent = [root]
        self.past: StoredHeaders | None = None

    def __len__(self) -> int:
        """Return the tip's height plus one."""
        return self.first + len(self.recent)

    @overload
    def __getitem__(self, index: int) -> HeaderNode: ...
    @overload
    def __getitem__(self, index: slice) -> list[HeaderNode]: ...
    def __getitem__(self, index: int | slice) -> HeaderNode | list[HeaderNode]:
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

    def _old(self, start: int, stop: int) -> list[StoredHeaderNode]:
        if start >= stop or self.past is None:
            return []
        hashes = self.past.hashes(start, stop)
        return [
            StoredHeaderNode(self.past, height=height, block_hash=block_hash)
            for height, block_hash in enumerate(hashes, start=start)
        ]

    def holds(self, node: HeaderNode) -> bool:
        """Return whether a header is on the active chain."""
        if node.height >= self.first:
            place = node.height - self.first
            return place < len(self.recent) and self.recent[place].hash == node.hash
        return self.past is not None and tuple(self.past.hashes(node.height, node.height + 1)) == (node.hash,)
