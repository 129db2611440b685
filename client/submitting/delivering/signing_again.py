"""Decides whether something may be signed in place of a statement that a node lacks.

A node that is behind lacks statements that may be final elsewhere. Sending the saved statement again is harmless, but
a new signature has a new sequence number, and would register the batch twice once the node has caught up.

Nor may an old key sign a lost batch again that its successor had signed. The new statement would overwrite the saved
one, which is the only way to get the batch's link back. A restore can lose the rotation along with the batch, so the
node may no longer know the successor.
"""

from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import TYPE_CHECKING, Final

from facechain.client.base.asyncio_bridge import in_thread
from facechain.client.base.errors import RefusedError
from facechain.client.base.responses import Fields, NodeStatus
from facechain.client.submitting.lookups.key_rotation_lookup import stolen_since, successors
from facechain.client.submitting.outbox.sent_decisions import SentDecisions
from facechain.client.submitting.outbox.sequence_numbers import next_sequence, status_if_held
from facechain.client.submitting.outbox.store import drop_command
from facechain.consensus.base.steps import Plan, Step, StepKind
from facechain.consensus.enums_and_permissions import Kind
from facechain.consensus.payloads import KeyRotate
from facechain.node.keys.keystore import Keystore
from facechain.node.repair_advice import command_in
from facechain.system.data_dir import DataDir

if TYPE_CHECKING:
    from facechain.client.base.low_level_client import NodeApi
    from facechain.consensus.statement import Statement

    from .prepared_batch import PreparedBatch

POLL_SECONDS: Final = 1.0


class NodeMayBeBehind(RefusedError):
    """A batch is not signed again, because the node that lacks it may only be behind the others."""


async def check_really_lost(
    client: NodeApi, batch: PreparedBatch, slot: str, pause_in_time: Callable[[float], Awaitable[bool]]
) -> bool:
    """Raise NodeMayBeBehind if the statement that `slot` had earlier may be on the chain of other nodes.

    A node that does not mine shows that a statement is lost only by a block in which another has its number. If that
    other statement is still in the mempool of a node with peers, this waits for the block.

    Return whether such a block was found for a stage. The batch's later statements depend on that stage, so they need no
    check. One lost part says nothing about the other parts.
    """
    if slot not in batch.earlier_ids or await status_if_held(client, batch.earlier_ids[slot]):
        return False
    earlier = batch.saved.statement(slot)
    while True:
        status = await client.status()
        is_follower = not status.content.get("mining") and not status.syncing
        if (
            earlier is not None
            and is_follower
            and await _next_mined_number(client, earlier) > earlier.sequence
        ):
            return earlier.id == batch.earlier_ids[slot] and earlier.kind is Kind.STAGE
        await check_in_step(client, batch, status)
        if earlier is None or not is_follower or batch.given_link is None:
            return False
        if await next_sequence(client, earlier.author) <= earlier.sequence:
            return False
        if not status.content.get("peers") or not await pause_in_time(POLL_SECONDS):
            raise _refusal(client, batch, "needs another block to be sure that the first submission is lost")


async def check_in_step(client: NodeApi, batch: PreparedBatch, status: NodeStatus) -> None:
    """Raise NodeMayBeBehind if the node is catching up, or is cut off from the nodes whose blocks it needs."""
    content = status.content
    if status.syncing or content.get("mining_waits"):
        raise _refusal(client, batch, "is still catching up")
    if content.get("peers") or content.get("sole_producer"):
        return
    if content.get("recent_peers") or await _has_named_peers(client):
        raise _refusal(client, batch, "is cut off from its peers")


async def _next_mined_number(client: NodeApi, statement: Statement) -> int:
    """Return the author's next sequence number according to the blocks alone."""
    account = await client.get(f"/v1/accounts/{statement.author.hex()}")
    return Fields.of("account", account).number("next_sequence")


async def _has_named_peers(client: NodeApi) -> bool:
    with suppress(RefusedError):  # the node may show its peers only to its operator
        return bool(Fields.of("peers", await client.get("/v1/peers")).content.get("named"))
    return False


def _refusal(client: NodeApi, batch: PreparedBatch, reason: str) -> NodeMayBeBehind:
    drop = drop_command(batch.saved.path.name, batch.outbox.data_dir)
    return NodeMayBeBehind(
        f"the batch from {batch.draft.source} was not signed again, because other nodes may still have it: "
        f"the node at {client.api} {reason}",
        advice=Plan(
            Step(
                "repeat the command once that node is up to date, or choose another with --api",
                kind=StepKind.REPEATS,
            ),
            Step("as a last resort, and only if no node has the batch, run ", drop, ", and submit it again"),
        ),
    )


async def check_not_signed_by_successor(client: NodeApi, batch: PreparedBatch, signer: bytes) -> None:
    """Raise RefusedError if the batch's key should not replace a saved statement that the later key `signer` signed."""
    if signer in batch.keys or await stolen_since(client, signer) is not None:
        return
    later = await successors(client, batch.keys[0])
    newest = (batch.keys[0], *later)[-1]
    if signer in later:
        raise await in_thread(_successor_refusal, batch, newest, None)
    if batch.given_link is None or batch.draft.is_from_marking_client:  # nobody has a link
        return
    if not await in_thread(_is_rotation_dismissed, batch, signer):
        raise await in_thread(_successor_refusal, batch, signer, newest)


def _is_rotation_dismissed(batch: PreparedBatch, new_key: bytes) -> bool:
    for decision in reversed(SentDecisions(batch.outbox.root, batch.genesis.network_id).oldest_first()):
        if isinstance(decision.change, KeyRotate) and decision.change.new_key == new_key:
            return decision.is_dismissed
    return False


def _successor_refusal(batch: PreparedBatch, successor: bytes, rotate_from: bytes | None) -> RefusedError:
    """Return the advice to resume with `successor`. If that key has no role, `rotate_from` is the key that has it."""
    data_dir = batch.outbox.data_dir
    names = Keystore(DataDir(root=data_dir).keys).names_by_key()
    name = names.get(successor, "NEW")
    problem = f"the batch from {batch.draft.source} was signed after its key had been rotated"
    first = f"specify the newest key, {successor.hex()}, with "
    if rotate_from is not None:
        problem += f" to {successor.hex()}, but the chain has lost that rotation"
        rotate = command_in(
            data_dir, "key", "rotate", name, "--key", names.get(rotate_from, "OLD"), "--wait", "1"
        )
        first = Step("to keep the link, and only if you still trust that key, run ", rotate, ", and then ")
    return RefusedError(
        problem,
        advice=Plan(
            Step(first, command_in(data_dir, "submit", "--resume", "--key", name), kind=StepKind.RESUMES),
            Step(
                "to give the link up, run ",
                drop_command(batch.saved.path.name, data_dir),
                ", and submit the images again",
            ),
        ),
    )
