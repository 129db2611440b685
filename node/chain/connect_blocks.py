"""Validates blocks and connects them to the stored chain. In a reorganisation, it first disconnects the old ones.

The blocks come as a plan. Everything happens in one write transaction, and a very large plan is cut short and
continued in the next. The header tree is not changed, so this can run in a worker thread.

A plan is cut because a transaction holds all its changes in memory. Readers see a shorter chain in between.
Opening the store finishes a reorganisation that a crash interrupted.
"""

from collections.abc import Collection, Mapping
from dataclasses import dataclass
from typing import Final

from facechain.consensus.base.errors import RuleViolation
from facechain.consensus.block import Block
from facechain.consensus.chain import HeaderNode, ReorgPlan
from facechain.consensus.params import Params
from facechain.consensus.state import StateView
from facechain.consensus.statement import Statement
from facechain.consensus.validation import VerifiedCache, connect_block
from facechain.node.index.block_store import (
    stored_block,
    write_connected,
    write_disconnected,
    write_header_and_body,
)
from facechain.node.index.lazy_block import HeldBodies, ReadBlock
from facechain.node.mempool.limits import KEEP_ROWS_BLOCKS
from facechain.node.store.interface import Writer
from facechain.node.store.meta_keys import CHECKPOINT_KEY, CHECKPOINT_VOTES_KEY
from facechain.node.store.record_runs.absence_proof_trees import RunTrees, StoredRuns
from facechain.node.store.schema import LEFT_TIP_KEY, Table, height_key

from .checkpoint_votes import BlockPlace, encode_votes, votes_among
from .tip_changes import ExecutedPlan, InvalidBlock

STEP_BODY_BYTES: Final = 64 * 2**20
"""Once a reorganisation has processed this many bytes of block bodies, it continues in a new transaction.

A transaction keeps all its changes in memory, so its size must be bounded. Four of the largest blocks fit.
"""


@dataclass(frozen=True, slots=True, kw_only=True)
class PlanExecution:
    """Validates and writes the blocks of a reorganisation plan inside one store transaction."""

    params: Params
    network_id: bytes
    versions: Collection[int]
    """Protocol versions that this software knows."""
    checkpoint_height: int
    """Height of the highest block that this node has accepted as final (a checkpoint) so far."""
    final: BlockPlace | None
    """The highest block that a quorum of administrators voted for, on any branch."""
    known_votes: tuple[Statement, ...] = ()
    """The checkpoint votes that the node remembers, for blocks of any branch."""
    waiting: Mapping[bytes, Block]
    """Blocks that are in memory and not yet in the store, by hash."""
    stored: ReadBlock
    verified: VerifiedCache
    trees: RunTrees
    """A cache of the Merkle trees over the hashes of all registered images. Validating a block needs their roots."""

    def write(self, writer: Writer, plan: ReorgPlan) -> ExecutedPlan:
        """Disconnect and connect the blocks that `plan` lists, and return what was done.

        A large plan stops early, after 64 MiB of block bodies. The caller continues in a new transaction.

        Raises:
            InvalidBlock: a block broke a rule, and the transaction has to be aborted.
        """
        held = HeldBodies(self.stored)
        if len(plan.disconnect) > KEEP_ROWS_BLOCKS and writer.get(Table.META, LEFT_TIP_KEY) is None:
            writer.put(Table.META, LEFT_TIP_KEY, plan.disconnect[0].hash)
        disconnected: list[Block] = []
        connected: list[Block] = []
        votes: list[Statement] = []
        size, target = 0, plan.fork
        for node in (*plan.disconnect, *plan.connect):
            if size >= STEP_BODY_BYTES:
                break
            if len(disconnected) < len(plan.disconnect):
                block, blocks = stored_block(writer, node.hash), disconnected
                write_disconnected(writer, block)
                target = node.parent or plan.fork
            else:
                block, blocks = self._connect(writer, node, votes), connected
                target = node
            size += block.body.byte_count()
            blocks.append(held.hold(block))
        state = StateView(writer)
        checkpoint = state.checkpoint()
        reached = (self.final[0] for block in connected if self.final == (block.header.height, block.hash))
        height = max(self.checkpoint_height, 0 if checkpoint is None else checkpoint[0], *reached)
        mark = height.to_bytes(8, "big")
        if height and writer.get(Table.META, CHECKPOINT_KEY) != mark:
            writer.put(Table.META, CHECKPOINT_KEY, mark)
        self._keep_votes(writer, height, is_on_chain=height == (0 if checkpoint is None else checkpoint[0]))
        return ExecutedPlan(
            target=target,
            disconnected=tuple(disconnected),
            connected=tuple(connected),
            checkpoint_height=height,
            schedule=state.schedule(),
            administrators=state.administrators(),
            quorum=state.quorum(),
            votes=tuple(votes),
        )

    def _keep_votes(self, writer: Writer, height: int, *, is_on_chain: bool) -> None:
        """Store the votes for the accepted checkpoint at `height` for as long as the chain's state lacks it."""
        kept = writer.get(Table.META, CHECKPOINT_VOTES_KEY)
        if is_on_chain:
            if kept is not None:
                writer.delete(Table.META, CHECKPOINT_VOTES_KEY)
            return
        votes = encode_votes(self.known_votes, (height, writer.get(Table.ACTIVE, height_key(height)) or b""))
        if votes is not None and votes != kept:
            writer.put(Table.META, CHECKPOINT_VOTES_KEY, votes)

    def _connect(self, writer: Writer, node: HeaderNode, votes: list[Statement]) -> Block:
        """Validate and connect one block, and append its checkpoint votes to `votes`."""
        waiting = self.waiting.get(node.hash)
        block = waiting or stored_block(writer, node.hash)
        try:
            delta, checked = connect_block(
                writer,
                block.header,
                block.body,
                self.params,
                self.network_id,
                verified=self.verified,
                versions=self.versions,
                records=StoredRuns(writer, self.trees),
            )
        except RuleViolation as error:
            raise InvalidBlock(node, error) from error
        if waiting is not None:
            write_header_and_body(writer, waiting)
        write_connected(writer, block, delta, checked)
        votes += votes_among(item.statement for item in checked)
        return block
