"""Compares the recorded checkpoint votes with a chain that may be older, as after `db restore`.

A key that has voted for a block which the chain lacks does not vote again. The block comes back if any other
node has it. Otherwise the operator must give it up (`node.recovery`), and with it the promise that it was final.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, Final, Protocol

from facechain.consensus.base.steps import Command, Plan, Step
from facechain.node.client.base.errors import CheckFailedError
from facechain.node.repair_advice import lost_vote
from facechain.node.settings.last_start import belongs_to_node

from .vote_file import VoteFile

if TYPE_CHECKING:
    from collections.abc import Collection, Iterator, Mapping

    from facechain.node.client.base.low_level_client import NodeApi
    from facechain.node.settings.data_dir import DataDir

    from .vote_file import Vote

HEIGHTS_PER_REQUEST: Final = 150
"""How many block hashes are asked for at once. A node limits that number."""


def describe_lost_vote(
    vote: Vote, here: bytes | None, *, tip: int, is_alone: bool, data_dir: DataDir
) -> tuple[str, Plan]:
    """Return what a key did, as a clause without its subject, and the advice. `here` is the chain's block instead.

    `is_alone` says that the network has no other administrator, so that no partition can be the cause. `data_dir`
    has the key's votes.
    """
    instead = f"ends at height {tip}" if here is None else f"has {here.hex()} there"
    found = f"signed block {vote.height} {vote.hash.hex()} as a checkpoint, but the node's chain {instead}"
    plan = lost_vote(data_dir.root, has_node=belongs_to_node(data_dir))
    if is_alone:
        return f"{found}: votes/ is newer than the store, as after restoring an older backup", plan
    vote_there = Command(f"facechain checkpoint create {vote.height}")
    return found, Plan(Step("after a partition, ask the other administrators to run ", vote_there), plan)


class Chain(Protocol):
    """A node's chain, with which the votes are compared."""

    @property
    def network_id(self) -> bytes: ...

    @property
    def height(self) -> int: ...

    @property
    def final_height(self) -> int: ...

    @property
    def administrators(self) -> tuple[bytes, ...]: ...

    def block_hash(self, height: int) -> bytes | None: ...


@dataclass(frozen=True, slots=True, kw_only=True)
class NodeChain:
    """The chain of a running node, with its blocks at the heights for which a data directory has voted."""

    network_id: bytes
    height: int
    final_height: int
    administrators: tuple[bytes, ...]
    hashes: Mapping[int, bytes]

    def block_hash(self, height: int) -> bytes | None:
        return self.hashes.get(height)


async def ask_for_chain(client: NodeApi, data_dir: DataDir, network_id: bytes) -> NodeChain:
    """Ask a node for the blocks that `lost_votes` needs."""
    status = await client.checkpoints()
    voted = {vote.height for file in VoteFile.all_of(data_dir, network_id) for vote in file.read()}
    heights = sorted(height for height in voted if status.final_height < height <= status.height)
    hashes: dict[int, bytes] = {}
    for start in range(0, len(heights), HEIGHTS_PER_REQUEST):
        hashes |= (await client.checkpoints(at=heights[start : start + HEIGHTS_PER_REQUEST])).chain
    return NodeChain(
        network_id=network_id,
        height=status.height,
        final_height=status.final_height,
        administrators=tuple(status.administrators),
        hashes=hashes,
    )


def lost_votes(data_dir: DataDir, chain: Chain) -> Iterator[tuple[VoteFile, list[Vote]]]:
    """Yield each key's file with its votes above the checkpoint for blocks that the chain lacks, lowest first.

    A key whose highest vote is for this chain has left the others behind by the usual rules, and is skipped.
    """
    for file in VoteFile.all_of(data_dir, chain.network_id):
        above = sorted(
            (vote for vote in file.read() if vote.height > chain.final_height), key=lambda vote: vote.height
        )
        lost = [vote for vote in above if chain.block_hash(vote.height) != vote.hash]
        if lost and lost[-1] == above[-1]:
            yield file, lost


def _refusal(
    file: VoteFile, vote: Vote, here: bytes | None, *, tip: int, administrators: Collection[bytes]
) -> Iterator[tuple[str, str]]:
    """Yield why the key of `file` does not vote, with the advice, unless it is no longer an administrator's."""
    if any(key.hex().startswith(file.key_prefix) for key in administrators):
        text, advice = describe_lost_vote(
            vote, here, tip=tip, is_alone=len(administrators) == 1, data_dir=file.data_dir
        )
        yield f"the witness of key {file.key_prefix} refuses to vote: it {text}", advice


def stored_refusals(data_dir: DataDir, chain: Chain) -> list[tuple[str, str]]:
    """Return what `find_refusals` does, for a node that is not running."""
    found: list[tuple[str, str]] = []
    try:
        for file, (*_, vote) in lost_votes(data_dir, chain):
            here = chain.block_hash(vote.height)
            found += _refusal(file, vote, here, tip=chain.height, administrators=chain.administrators)
    except CheckFailedError as error:
        found.append((error.message, error.advice or ""))
    return found


async def find_refusals(client: NodeApi, data_dir: DataDir, network_id: bytes) -> list[tuple[str, str]]:
    """Return what keeps each administrator's key of a data directory from voting on the node's chain, with advice."""
    found: list[tuple[str, str]] = []
    for file in VoteFile.all_of(data_dir, network_id):
        try:
            highest = max(file.read(), key=lambda vote: vote.height, default=None)
        except CheckFailedError as error:
            found.append((error.message, error.advice or ""))
            continue
        except OSError:  # the witness may run as another user
            continue
        if highest is None:
            continue
        status = await client.checkpoints(at=(highest.height,))
        if status.find_contradiction([highest]) is not None and not status.is_overtaken(highest.height):
            here = status.chain.get(highest.height)
            found += _refusal(file, highest, here, tip=status.height, administrators=status.administrators)
    return found
