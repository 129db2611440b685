"""Revokes the roles of a stolen key, although the thief keeps moving them to new keys.

From protocol version 2 on, a key cannot rotate once a proposal against it is in a block. The revocations
therefore also name the key of a rotation that waits in the mempool. A rotation that reached a miner first shows
only in the next block, so the search is repeated until it finds no new key.
"""

from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from facechain.consensus.upgrade import has_v2_rules

from .decisions import Decision, Sent, await_decision, send_decisions
from .stolen_key import Theft, trace_theft

if TYPE_CHECKING:
    from facechain.client.base.low_level_client import NodeApi
    from facechain.client.submitting.outbox.statement_signing import Author
    from facechain.consensus.payloads import RoleProposal

ROUNDS_MAX: Final = 6
"""Most times that one run sends revocations, so that it ends even if the thief is always one key ahead."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Revocation:
    """The result of one administrator's attempt to revoke a stolen key."""

    steps: tuple[tuple[RoleProposal, Decision], ...]
    theft: Theft
    """How the keys stood at the end."""
    is_outrun: bool
    """Whether the newest key still has a role against which this run has sent nothing."""
    stops_rotations: bool
    """Whether a proposal stops a key from rotating, which it does not under protocol version 1."""

    @property
    def is_complete(self) -> bool:
        """Whether every role of the key and its successors is revoked and disputed."""
        return not self.theft.revocations()


async def revoke_stolen_key(
    client: NodeApi, author: Author, key: bytes, since: int, *, note: str, wait: int, timeout_seconds: float
) -> Revocation:
    """Propose or approve the revocation of every role that `key` and its successors have had from `since` on."""
    stops_rotations = has_v2_rules((await client.upgrades()).block_version)
    steps: dict[RoleProposal, Decision] = {}
    sent: dict[RoleProposal, Sent | Decision] = {}
    rounds = 0
    while True:
        theft = await trace_theft(client, key, since)
        due = [item for item in theft.revocations(note) if item not in sent and not _is_settled(steps, item)]
        if due and rounds < ROUNDS_MAX:
            rounds += 1
            # Search again before waiting, for a rotation that arrived while these were signed.
            sent.update(zip(due, await send_decisions(client, author, due, stolen=theft.keys), strict=True))
        elif sent:
            for payload, item in sent.items():
                steps[payload] = await await_decision(
                    client, author, item, wait=wait, timeout_seconds=timeout_seconds
                )
            sent.clear()
        else:
            return Revocation(
                steps=tuple(steps.items()), theft=theft, is_outrun=bool(due), stops_rotations=stops_rotations
            )


async def height_to_make_final(client: NodeApi, theft: Theft) -> int | None:
    """Return the height of the block that completed a revocation, or None if that block is final."""
    checkpoints = await client.checkpoints()
    ends = [end - 1 for entry in theft.roles for _, end in entry.intervals if end is not None]
    # A role that had already ended is disputed in a later block.
    height = max(*ends, *(checkpoints.disputes.get(key, 0) for key in theft.keys))
    return height if height > checkpoints.final_height else None


def _is_settled(steps: dict[RoleProposal, Decision], payload: RoleProposal) -> bool:
    """Return whether this run has done all that it can about a role that is still not revoked.

    It has not if the revocation is in force: then it came before the rotation that gave the key its role.
    """
    decision = steps.get(payload)
    return decision is not None and not (decision.approvals and decision.approvals.in_force)
