"""The real witness beside a simulated node.

A witness gets the node's own JSON views in place of HTTP responses. Its vote file is a real one.
"""

import asyncio

from facechain.client.base.checkpoint_status import BLOCKS_BETWEEN, Checkpoints
from facechain.client.base.errors import ClientError, NotFoundError
from facechain.client.base.node_requests import NodeRefused
from facechain.client.base.responses import Account, NodeStatus, StatementStatus
from facechain.client.submitting.outbox.statement_signing import Author
from facechain.client.witnessing.witness import RETRY_SECONDS, Witness
from facechain.consensus.enums_and_permissions import Kind
from facechain.consensus.payloads import Checkpoint
from facechain.node.api.base.chain_snapshot import SnapshotReader
from facechain.node.api.base.error_responses import ApiProblem
from facechain.node.api.views.accounts import account_view
from facechain.node.api.views.checkpoints import checkpoints_view, other_votes_view
from facechain.node.api.views.node_status import live_status
from facechain.node.api.views.statements import MempoolStatus, statement_view
from facechain.node.index.stale_statements import StaleStatements
from facechain.system.data_dir import DataDir


class SimClient:
    """The methods of `NodeApi` that a witness calls."""

    def __init__(self, node, on_vote):
        self._node, self._on_vote, self._reader = node, on_vote, SnapshotReader(node.chain)
        self._stale_votes = StaleStatements(Kind.CHECKPOINT)
        self.last_accepted = {}

    async def check_version(self):
        """A simulated node runs this release."""

    async def status(self):
        return NodeStatus.of(live_status(self._node.node))

    async def checkpoints(self, at=()):
        def view(snapshot):
            others = other_votes_view(snapshot, self._node.chain, self._stale_votes) if at else []
            return {**checkpoints_view(snapshot, None, tuple(at)), "other_votes": others}

        return Checkpoints.of(self._reader._compute(view))

    async def account(self, key):
        pooled = self._node.next_sequence(key)
        return Account.of(
            self._reader._compute(lambda snapshot: account_view(snapshot, key, pooled_sequence=pooled))
        )

    async def statement(self, statement_id):
        pooled = MempoolStatus(statement=self._node.node.pool.get_by_id(statement_id), holders=0, drop=None)
        try:
            return StatementStatus.of(
                self._reader._compute(lambda snapshot: statement_view(snapshot, statement_id, pooled))
            )
        except ApiProblem as problem:
            raise NotFoundError(problem.code) from problem

    async def submit(self, statement):
        self._on_vote(statement.author, Checkpoint.decode(statement.payload))
        (answer,) = await self._node.node.submit([statement])
        if not answer.queued:
            raise NodeRefused(answer.refusal.code, answer.refusal.message)


async def run_witness(node, key, folder, *, depth, on_vote):
    """Let a witness look at each new tip of a running node, and again a second after a refusal."""
    author = Author(key=key, network_id=node.chain.network_id)
    witness = Witness(
        SimClient(node, on_vote),
        author,
        DataDir(root=folder),
        every=BLOCKS_BETWEEN,
        depth=depth,
        notify=lambda _: None,
    )
    moved = asyncio.Event()
    node.node.chain_writer.moved.subscribe(lambda *_: moved.set())
    while True:
        await moved.wait()
        moved.clear()
        try:
            await witness.cast_due_votes()
        except ClientError:
            await asyncio.sleep(RETRY_SECONDS)
            moved.set()
