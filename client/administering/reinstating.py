"""Works out what an administrator wants to reinstate, and builds the proposals for it."""

from collections.abc import Sequence
from typing import TYPE_CHECKING, Final

from facechain.client.base.errors import RefusedError, UsageError
from facechain.client.base.responses import Fields
from facechain.client.submitting.removals.withdrawal_targets import (
    WithdrawalTarget,
    claims_of,
    image_claims,
    is_split_version,
    whole_batch_parts,
)
from facechain.consensus.base.steps import Command, Step
from facechain.consensus.payloads import RoleProposal
from facechain.consensus.reinstatement import MAX_TARGETS, TARGET_BYTES, Target
from facechain.consensus.upgrade import has_v3_rules
from facechain.node.settings.quorum_advice import UPGRADE

if TYPE_CHECKING:
    from facechain.client.base.low_level_client import NodeApi

_OTHER_BYTES: Final = 1_024
"""Room in a proposal's statement for its header, its signature and the longest note."""


async def check_can_reinstate(client: NodeApi) -> None:
    """Raise RefusedError unless the next block has protocol version 3 or a later one."""
    upgrades = await client.upgrades()
    if has_v3_rules(upgrades.block_version):
        return
    advice: str = Step("schedule the upgrade with ", UPGRADE, "; earlier withdrawals can then be undone")
    if upgrades.scheduled is not None and has_v3_rules(upgrades.scheduled[0]):
        advice = f"the upgrade is already scheduled; wait for block {upgrades.scheduled[1]}"
    raise RefusedError(
        f"reinstating requires protocol version 3, but the network is at version {upgrades.block_version}",
        advice=advice,
    )


async def choose_targets(
    client: NodeApi,
    named: Sequence[Target | WithdrawalTarget],
    *,
    found: Sequence[Target] = (),
    excepted: Sequence[Target | WithdrawalTarget] = (),
) -> list[Target]:
    """Return the targets that the user `named` and those `found` by a search, without the `excepted` ones.

    For an image with several registrations, those that `retract` withdraws are meant, or else the oldest withdrawn one.

    Raises:
        RefusedError: a named or excepted target is not withdrawn.
        UsageError: an exception matches no target.
    """
    chosen = dict.fromkeys(found)
    for item in named:
        matches = await _withdrawn(client, item)
        is_whole_batch = isinstance(item, WithdrawalTarget) and await _is_whole_batch(client, item)
        chosen.update(dict.fromkeys(matches if is_whole_batch else await _meant(client, item, matches)))
    left_out: set[Target] = set()
    for item in excepted:
        matches = await _withdrawn(client, item)
        if chosen.keys().isdisjoint(matches):
            raise UsageError(f"cannot exclude {matches[0]}: it is not one of the targets")
        left_out.update(matches)
    return [target for target in chosen if target not in left_out]


async def draft_reinstatements(client: NodeApi, targets: Sequence[Target], note: str) -> list[RoleProposal]:
    """Return as few proposals for `targets` as the network's size limit for statements allows.

    The targets are sorted, so that administrators who name them in another order draft the same proposals.
    """
    targets = sorted(targets, key=Target.encode)
    size = min(MAX_TARGETS, ((await client.params()).max_statement_bytes - _OTHER_BYTES) // TARGET_BYTES)
    return [
        RoleProposal.reinstating(targets[start : start + size], note)
        for start in range(0, len(targets), size)
    ]


async def _meant(client: NodeApi, named: Target | WithdrawalTarget, withdrawn: list[Target]) -> list[Target]:
    image = await image_claims(client, named) if isinstance(named, WithdrawalTarget) else None
    claims = [] if image is None else image.to_withdraw(b"", is_admin=True)
    targets = [Target(statement=item.batch, record=item.record) for item in claims]
    return [target for target in targets if await _is_withdrawn(client, target)] or withdrawn[:1]


async def _is_whole_batch(client: NodeApi, target: WithdrawalTarget) -> bool:
    return target.is_whole_batch or await is_split_version(client, target.digest)


async def _withdrawn(client: NodeApi, named: Target | WithdrawalTarget) -> list[Target]:
    if isinstance(named, Target):
        candidates = [named]
    elif await _is_whole_batch(client, named):
        parts = await whole_batch_parts(client, named.digest)
        candidates = [Target(statement=part) for part in parts or (named.digest,)]
    else:
        candidates = [
            Target(statement=item.batch, record=item.record) for item in await claims_of(client, named)
        ]
        candidates = candidates or [Target(statement=named.digest)]
    if found := [target for target in candidates if await _is_withdrawn(client, target)]:
        return found
    first = candidates[0]
    if await _is_withdrawn(client, Target(statement=first.statement)):
        raise RefusedError(
            f"record {first.record} was not withdrawn individually, only as part of batch {first.statement.hex()}",
            advice=Step(
                "reinstate that batch, after running ",
                Command("facechain retract"),
                " on the images that should stay withdrawn",
            ),
        )
    raise RefusedError(
        f"{first} has not itself been withdrawn",
        advice=Step(
            Command("facechain audit"), " shows whether an image, its batch or one of its stages is withdrawn"
        ),
    )


async def _is_withdrawn(client: NodeApi, target: Target) -> bool:
    query = None if target.record is None else {"record": str(target.record)}
    answer = await client.get(f"/v1/statements/{target.statement.hex()}/withdrawals", query)
    return bool(Fields.of("withdrawals", answer).items("withdrawals"))
