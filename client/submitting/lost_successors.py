"""Keeps an old key from signing a lost batch again that its successor had signed.

The new statement would overwrite the saved one, which is the only way to get the batch's link back. A restore can
lose the rotation along with the batch, so the node may no longer know the successor.
"""

from typing import TYPE_CHECKING

from facechain.client.base.asyncio_bridge import in_thread
from facechain.client.base.errors import RefusedError
from facechain.client.submitting.key_rotation_lookup import stolen_since, successors
from facechain.client.submitting.outbox.sent_decisions import SentDecisions
from facechain.client.submitting.outbox.store import drop_command
from facechain.consensus.base.steps import Plan, Step, StepKind
from facechain.consensus.payloads import KeyRotate
from facechain.node.keys.keystore import Keystore
from facechain.node.repair_advice import command_in
from facechain.system.data_dir import DataDir

if TYPE_CHECKING:
    from facechain.client.base.low_level_client import NodeApi

    from .prepared_batch import PreparedBatch


async def check_not_signed_by_successor(client: NodeApi, batch: PreparedBatch, signer: bytes) -> None:
    """Raise RefusedError if the batch's key should not replace a saved statement that the later key `signer` signed."""
    if signer in batch.keys or await stolen_since(client, signer) is not None:
        return
    later = await successors(client, batch.keys[0])
    newest = (batch.keys[0], *later)[-1]
    if signer in later:
        raise await in_thread(_refusal, batch, newest, None)
    if batch.given_link is None or batch.draft.is_from_marking_client:  # nobody has a link
        return
    if not await in_thread(_is_rotation_dismissed, batch, signer):
        raise await in_thread(_refusal, batch, signer, newest)


def _is_rotation_dismissed(batch: PreparedBatch, new_key: bytes) -> bool:
    for decision in reversed(SentDecisions(batch.outbox.root, batch.genesis.network_id).oldest_first()):
        if isinstance(decision.change, KeyRotate) and decision.change.new_key == new_key:
            return decision.is_dismissed
    return False


def _refusal(batch: PreparedBatch, successor: bytes, rotate_from: bytes | None) -> RefusedError:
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
