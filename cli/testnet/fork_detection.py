"""Compares the tips of a test network's nodes, to find competing branches and their fork points.

The number of requests grows with the logarithm of a fork's depth, so the comparison can run every second.
"""

import asyncio
from collections import defaultdict
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import AsyncExitStack, suppress
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Any, Final

from facechain.cli.errors import CommandError, NotFoundError

if TYPE_CHECKING:
    from facechain.client.base.low_level_client import NodeApi

    from .node_status import NodeSnapshot

ASK_SECONDS: Final = 5.0

Differs = Callable[[int], Awaitable[bool]]


@dataclass(frozen=True, slots=True, kw_only=True)
class Branch:
    """One of the competing chains in a test network, with the nodes that follow it, including those that lag behind."""

    height: int
    tip: bytes
    nodes: Mapping[str, int]
    """Maps each node on this branch to the number of blocks by which it trails the branch's tip."""
    fork_height: int | None = None
    """The height of the last block shared with the main branch. None for the main branch, or if unknown."""
    fork_hash: bytes | None = None

    @property
    def depth(self) -> int | None:
        """The number of blocks that a switch to the main branch would undo. None for the main branch, or if unknown."""
        return None if self.fork_height is None else self.height - self.fork_height

    def joined_by(self, tip: SharedTip) -> Branch:
        """Return a copy of this branch that also lists the nodes whose chains end at `tip`, a block of this branch."""
        behind = self.height - tip.height
        return replace(self, nodes={**self.nodes, **dict.fromkeys(tip.nodes, behind)})

    def to_json(self) -> dict[str, Any]:
        """Return the branch as the object that --json prints."""
        return {
            "height": self.height,
            "tip": self.tip.hex(),
            "nodes": dict(self.nodes),
            "fork_height": self.fork_height,
            "fork_hash": None if self.fork_hash is None else self.fork_hash.hex(),
            "depth": self.depth,
        }


@dataclass(frozen=True, slots=True, kw_only=True)
class SharedTip:
    """A block, and the names of the nodes whose chains end in it."""

    height: int
    hash: bytes
    nodes: tuple[str, ...]

    def as_branch(self) -> Branch:
        """Return a `Branch` (one of a test network's competing chains) whose newest block is this one."""
        return Branch(height=self.height, tip=self.hash, nodes=dict.fromkeys(self.nodes, 0))


def branches_of(views: Sequence[NodeSnapshot]) -> tuple[Branch, ...]:
    """Group the nodes of a test network by the chain that they follow. The chain with the most work comes first.

    Nodes that did not answer are left out.
    """
    tips = _tips(views)
    if len(tips) < 2:
        return tuple(tip.as_branch() for tip in tips)
    return asyncio.run(_branches(tips, {view.node.name: view for view in views}))


def _tips(views: Sequence[NodeSnapshot]) -> tuple[SharedTip, ...]:
    """Return the nodes' distinct tips, sorted by chain work and then by number of nodes, highest first."""
    nodes: defaultdict[tuple[int, int, bytes], list[str]] = defaultdict(list)
    for view in views:
        if view.status is not None:
            work = int(str(view.status.content.get("chainwork", "0")), 16)
            nodes[work, view.status.height, view.status.tip].append(view.node.name)
    order = sorted(nodes.items(), key=lambda item: (item[0][0], len(item[1]), item[0][1:]), reverse=True)
    return tuple(SharedTip(height=height, hash=tip, nodes=tuple(names)) for (_, height, tip), names in order)


async def _branches(tips: Sequence[SharedTip], views: Mapping[str, NodeSnapshot]) -> tuple[Branch, ...]:
    """Group nodes by the branch of the chain that they follow.

    `tips` has the distinct newest blocks of the nodes, the one with most work first. A tip that is an
    ancestor of an earlier one joins that one's branch. Any other tip starts a new branch.
    """
    branches: list[Branch] = []
    async with AsyncExitStack() as stack:
        clients: list[NodeApi] = []
        for tip in tips:
            index = await _branch_index(tip, clients)
            if index is not None:
                branches[index] = branches[index].joined_by(tip)
                continue
            clients.append(await stack.enter_async_context(views[tip.nodes[0]].client(ASK_SECONDS)))
            branch = tip.as_branch()
            branches.append(await _with_fork_point(branch, branches[0], clients) if branches else branch)
    return tuple(branches)


async def _branch_index(tip: SharedTip, clients: Sequence[NodeApi]) -> int | None:
    """Find the branch that contains the block `tip`, by asking one node of each known branch.

    Returns that node's position in `clients`, or None if no branch contains the block.
    """
    for index, client in enumerate(clients):
        with suppress(CommandError):
            if await _hash_at(client, tip.height) == tip.hash:
                return index
    return None


async def _with_fork_point(branch: Branch, main: Branch, clients: Sequence[NodeApi]) -> Branch:
    """Return a copy of `branch` that records the last block which it shares with the `main` branch.

    If a request to a node fails, `branch` is returned unchanged.
    """
    trunk, side = clients[0], clients[-1]

    async def differs(height: int) -> bool:
        own = branch.tip if height == branch.height else await _hash_at(side, height)
        return own != await _hash_at(trunk, height)

    try:
        height = await fork_height(min(branch.height, main.height), differs)
        shared = await _hash_at(trunk, height)
    except CommandError:
        return branch
    return replace(branch, fork_height=height, fork_hash=shared)


class Agreement:
    """Detects when the nodes of a test network agree: all have the block that was the best tip when the wait began.

    Waiting for identical tips would not work. If blocks are mined faster than they spread, as on a ring of
    twenty nodes, the tips may never be equal at the same instant.
    """

    def __init__(self) -> None:
        self._goal: SharedTip | None = None

    async def reached(self, views: Sequence[NodeSnapshot]) -> bool:
        """Return whether the nodes have converged, given their latest status in `views`.

        The first call picks the best tip as a target. The nodes have converged once they all answer and have
        that block in their chains. If a reorganisation removes the block everywhere, the next call picks a
        new target.
        """
        tips = _tips(views)
        if not tips or any(view.status is None for view in views):
            return False
        goal = self._goal = self._goal or tips[0]
        if len(tips) == 1:
            return True
        if any(tip.height < goal.height for tip in tips):
            return False
        holds = [await _has_block(view, goal) for view in views]
        if not any(holds):
            self._goal = None
        return all(holds)


async def _has_block(view: NodeSnapshot, goal: SharedTip) -> bool:
    async with view.client(ASK_SECONDS) as client:
        try:
            return await _hash_at(client, goal.height) == goal.hash
        except CommandError:
            return False


async def fork_height(top: int, differs: Differs) -> int:
    """Return the greatest height up to `top` at which two chains have the same block. They share block 0.

    The search steps back in doubling strides, and then bisects the last stride.
    """
    same, step = top, 1
    different = top + 1
    while same > 0 and await differs(same):
        different, same, step = same, max(0, same - step), 2 * step
    while different - same > 1:
        middle = (same + different) // 2
        if await differs(middle):
            different = middle
        else:
            same = middle
    return same


async def _hash_at(client: NodeApi, height: int) -> bytes | None:
    """Return the hash of a node's block at `height`, or None if its chain is shorter."""
    try:
        return (await client.block(height)).hash
    except NotFoundError:
        return None
