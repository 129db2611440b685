"""The witness, which follows a node and votes for checkpoints with an administrator's key.

A checkpoint is a block that the administrators have confirmed by their signed votes. The witness votes for a
block once enough later blocks are built on it. Its only state is the chain and the file of its earlier votes,
so it can be stopped at any time. If the node becomes unreachable, the witness waits.
"""

import asyncio
from collections.abc import Callable
from contextlib import AsyncExitStack, aclosing
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Final

from facechain.client.base.errors import ClientError
from facechain.consensus.base.display import counted
from facechain.node.base.role_advice import cautious_grant_advice

from .checkpoint_signer import CheckpointSigner, Contradiction

if TYPE_CHECKING:
    from facechain.client.base.checkpoint_status import Checkpoints
    from facechain.client.base.low_level_client import NodeApi
    from facechain.client.base.responses import NodeStatus
    from facechain.client.submitting.outbox.statement_signing import Author
    from facechain.system.data_dir import DataDir

RETRY_SECONDS: Final = 1.0
"""The delay before reconnecting after the node's event stream ends or fails."""
HASH_DIGITS: Final = 16
CUT_OFF: Final = (
    "the node has no peers and has not mined the recent blocks, so the other nodes may be on another chain"
)


def may_be_cut_off(status: NodeStatus) -> bool:
    """Return whether a node has no peers, although other nodes take part in mining.

    A vote on such a node is safe, but its block is likely to go stale, and the key must then wait for the others.
    """
    return not status.content.get("peers") and not status.content.get("mined_recent_blocks")


@dataclass(frozen=True, slots=True, kw_only=True)
class WitnessReport:
    """A status message from the process that casts an administrator's votes to make blocks final.

    It names the block that was voted for, or says why the process is waiting or refuses to vote.
    """

    state: str
    """The outcome: `vouched` if the administrator's vote to make a block final was signed, or else `waiting`.

    It is `refused` if the vote would have contradicted an earlier one.
    """
    text: str
    height: int | None = None
    hash: str | None = None
    cause: str | None = None
    """For a refusal, `text` without its advice, which names paths of this machine."""

    def to_json(self) -> dict[str, Any]:
        return {"state": self.state, "text": self.text, "height": self.height, "hash": self.hash}


class Witness:
    """Follows a node's chain, and signs an administrator's votes to confirm blocks as checkpoints."""

    def __init__(
        self,
        client: NodeApi,
        author: Author,
        data_dir: DataDir,
        *,
        every: int,
        depth: int,
        notify: Callable[[WitnessReport], None],
    ) -> None:
        """Set up automatic checkpoint votes for every `every`-th block and for blocks with registrations or removals.

        Each is cast once `depth` blocks follow it. `notify` is called with a report whenever the status changes.
        """
        self._client = client
        self._author = author
        self._data_dir = data_dir
        self._every = every
        self._depth = depth
        self._on_report = notify
        self._last_report: WitnessReport | None = None
        self._is_node_syncing = False
        self._signers: dict[bytes, CheckpointSigner] = {}

    async def run(self, new_client: Callable[[], NodeApi] | None = None) -> None:
        """At every new tip, vote to make the blocks final that are now deep enough. Run until cancelled.

        If given, `new_client` supplies an unopened client for each attempt, which can thus have a renewed token.
        """
        while True:
            try:
                async with AsyncExitStack() as stack:
                    if new_client is not None:
                        self._client = await stack.enter_async_context(new_client())
                    async for name, _ in await stack.enter_async_context(aclosing(self._client.events())):
                        if name == "tip":
                            await self.cast_due_votes()
                        if self._is_node_syncing:
                            break  # syncing can end without a new tip, so look again after the pause
            except ClientError as error:
                self._report("waiting", error.diagnostics())
            await asyncio.sleep(RETRY_SECONDS)

    async def cast_due_votes(self) -> None:
        """Sign and submit a checkpoint vote for each scheduled block that is now deep enough, and report the status."""
        status, key = await self._author.greet(self._client), self._author.key.public
        checkpoint_status = await self._client.checkpoints()
        self._is_node_syncing = status.syncing and not status.content.get("mining_waits")
        if self._is_node_syncing:
            return self._report("waiting", "the node is still syncing")
        if status.content.get("mining_waits"):
            return self._report("waiting", "the node was restored, and has not caught up with a peer yet")
        if key not in checkpoint_status.administrators:
            return self._report(
                "waiting", f"{key.hex()} is not an administrator's key; {cautious_grant_advice('admin', key)}"
            )
        if checkpoint_status.quorum > 1 and may_be_cut_off(status):
            return self._report("waiting", CUT_OFF)
        if status.network_id not in self._signers:
            self._signers[status.network_id] = CheckpointSigner.of(
                self._data_dir, self._author.key, status.network_id
            )
        refusal, depth = None, await self._required_depth()
        for height in checkpoint_status.due(key, every=self._every, depth=depth):
            try:
                await self._signers[status.network_id].vouch(self._client, height)
                refusal = None
            except Contradiction as error:  # a higher block may be above the vote for a stale one
                refusal = refusal or (height, error)
        if refusal is not None:
            height, reason = refusal
            return self._report("refused", reason.diagnostics(), height=height, cause=reason.without_advice())
        return self._report_progress(checkpoint_status, key, depth)

    async def _required_depth(self) -> int:
        """Return how many blocks must now follow a block before it gets a vote."""
        return self._depth

    def _report_progress(self, checkpoint_status: Checkpoints, key: bytes, depth: int) -> None:
        """Report the block that the administrator `key` last voted to make final, and the block to vote for next."""
        following, tip = checkpoint_status.next_due(every=self._every, depth=depth)
        deepest = checkpoint_status.height - depth
        sooner = [at for at in checkpoint_status.registration_heights() if deepest < at < following]
        if sooner and sooner[0] in checkpoint_status.registrations:
            following, tip = sooner[0], sooner[0] + depth
        if removals := [at for at in checkpoint_status.removals if deepest < at < following]:
            following, tip = min(removals), min(removals) + depth
        plan = f"next vote: block {following}, once the tip reaches {tip}"
        mine = next((block for block in checkpoint_status.blocks.values() if key in block.approvals), None)
        if mine is None:
            return self._report("waiting", plan)
        short, votes = mine.hash.hex()[:HASH_DIGITS], len(checkpoint_status.approvals(mine.height))
        return self._report(
            "vouched",
            f"for block {mine.height} {short}, which has {counted(votes, 'vote')} and needs {checkpoint_status.quorum}; {plan}",
            height=mine.height,
            hash=mine.hash.hex(),
        )

    def _report(self, state: str, text: str, **details: Any) -> None:
        report = WitnessReport(state=state, text=text, **details)
        if report != self._last_report:
            self._last_report = report
            self._on_report(report)
