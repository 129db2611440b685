"""Names the recorded decisions that a node's chain has lost, each with the command that repeats it.

They are never sent again unasked, because a rollback may have dropped them on purpose. A lost decision counts as
repeated if a later one from this data directory says the same, or if the chain shows its effect. One about a batch
that is itself lost is named once that batch is back.
"""

from collections import Counter, defaultdict
from collections.abc import Callable, Container, Hashable, Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Final, Protocol

from facechain.client.base.asyncio_bridge import in_thread
from facechain.client.base.errors import NotFoundError
from facechain.client.base.responses import Fields
from facechain.client.base.signed_statements import signed_pages
from facechain.client.submitting.lookups.batch_parts import registered_records
from facechain.client.submitting.lookups.key_rotation_lookup import successors
from facechain.client.submitting.outbox.sent_decisions import Change, SentDecision, SentDecisions
from facechain.client.submitting.outbox.sequence_numbers import status_if_held
from facechain.client.submitting.outbox.store import Outbox, drop_command
from facechain.consensus.base.steps import Command, Step
from facechain.consensus.enums_and_permissions import Kind, Role, RoleAction
from facechain.consensus.payloads import KeyRotate, Retract, RoleApproval, RoleProposal
from facechain.consensus.reinstatement import Target, split_targets
from facechain.consensus.statement import Statement
from facechain.consensus.withhold_or_erase_requests import KEEP_ATTACHED_TAG, Erasure
from facechain.media.dataset.attachments import ATTACHMENTS_RECORD
from facechain.node.keys.keystore import Keystore
from facechain.node.repair_advice import command_in
from facechain.system.command_lines import join_words

from .role_checks import equal_open_proposal

if TYPE_CHECKING:
    from facechain.client.base.low_level_client import NodeApi
    from facechain.system.data_dir import DataDir

BLOCKS_PER_REQUEST: Final = 1_000
"""About how many blocks a node searches for a key in the time of a request over a distant line."""


@dataclass(frozen=True, slots=True, kw_only=True)
class LostDecision:
    """A decision that the node had accepted, and no longer has."""

    id: str
    what: str
    repeat: str
    """The command that repeats it."""
    dismiss: str
    may_return: bool = False
    """Whether the node still waits for lost final blocks, which may bring the decision back."""

    def describe(self) -> tuple[str, str]:
        """Return the finding and its advice."""
        first = (
            "if no peer or backup has the lost final blocks, abandon those blocks; then "
            if self.may_return
            else ""
        )
        advice = Step(
            first,
            "repeat the change with ",
            Command(self.repeat),
            ", or dismiss it with ",
            Command(self.dismiss),
        )
        return f"the chain has lost {self.what}", advice


async def find_lost_decisions(
    client: NodeApi, data_dir: DataDir, *, api_options: Sequence[str] = ()
) -> list[LostDecision]:
    """Return the lost decisions in the order in which they were made.

    None is lost while the node catches up, unless it lacks final blocks that it once had.
    """
    status = await client.status()
    may_return = bool(status.content.get("lost_final_blocks"))
    if status.syncing and not may_return:
        return []
    sent = await in_thread(SentDecisions(Outbox.of(data_dir).root, status.network_id).oldest_first)
    lost, waiting = [], set[Hashable]()
    held = await _held(client, sent, status.height)
    for at, item in enumerate(sent):
        if item.id in held and (void := await _void_part(client, item, sent[at:])):
            held.remove(item.id)
            sent[at] = replace(item, change=void)
    for item in _not_repeated(sent, held):
        # Repeating an earlier decision on the same subject would undo the effect that the chain shows now.
        if waiting & _subjects(item.change) or not await _is_needless(client, item):
            waiting |= _subjects(item.change)
            lost.append(item)
    names, place = Keystore(data_dir.keys).names_by_key(), ["--data-dir", str(data_dir.root)]
    signers = {key: (key, *await successors(client, key))[-1] for key in {item.author for item in lost}}
    found = []
    for item in lost:
        what, words = await _command(client, item, names)
        key = ["--key", names.get(signers[item.author], "KEY"), "--wait", "1"]
        repeat = join_words(["facechain", *words, *key, *api_options, *place])
        dismiss = _dismissal(item, data_dir)
        found.append(
            LostDecision(id=item.id.hex(), what=what, repeat=repeat, dismiss=dismiss, may_return=may_return)
        )
    return found


async def _held(client: NodeApi, sent: Sequence[SentDecision], tip: int) -> set[bytes]:
    """Return ids that include those of the decisions that the node has.

    A key's statements are listed in pages, from the block of its oldest decision on. That makes the node search
    all later blocks, so a few decisions in a long chain are asked for singly, as are those that no page has.
    """
    held, listed, counts = set[bytes](), set[bytes](), Counter(item.author for item in sent)
    for item in sent:
        if item.is_only_marked or item.id in held or not (status := await status_if_held(client, item.id)):
            continue
        held.add(item.id)
        counts[item.author] -= 1
        if status.height is None or item.author in listed:
            continue
        if tip - status.height < counts[item.author] * BLOCKS_PER_REQUEST:
            listed.add(item.author)
            async for page in signed_pages(client, item.author, status.height):
                held.update(row.hash("id") for row in page.objects("statements"))
    return held


async def _void_part(
    client: NodeApi, item: SentDecision, later: Sequence[SentDecision]
) -> RoleProposal | None:
    """Return the part of a mined reinstatement that had no effect, because its block also has the withdrawal.

    That happens when lost blocks are mined again as one. A target that was withdrawn again after the proposal is
    meant to stay withdrawn, so it is left out.
    """
    proposal = item.change
    if item.is_approval or not isinstance(proposal, RoleProposal) or proposal.targets is None:
        return None
    status = await status_if_held(client, item.id)
    if status is None or status.height is None:
        return None
    block = Fields.of("block", (await client.block(status.height)).content)
    if all(row.text("kind") != Kind.RETRACT.label for row in block.objects("statements")):
        return None
    retractions = (other.change for other in later if isinstance(other.change, Retract))
    proposed_ms, void = await _claimed_time_ms(client, item.id), []
    for target in set(split_targets(proposal.targets)).difference(*map(_subjects, retractions)):
        answer = await _withdrawals(client, target)
        rows = answer.objects("withdrawals") if answer else []
        times_ms = [await _claimed_time_ms(client, row.hash("id")) for row in rows]
        if any(row.number("height") == status.height for row in rows) and max(times_ms) <= proposed_ms:
            void.append(target.encode())
    return replace(proposal, targets=b"".join(sorted(void))) if void else None


async def _claimed_time_ms(client: NodeApi, statement: bytes) -> int:
    return Statement.decode(await client.statement_bytes(statement)).header.claimed_time_ms


class StoredStatements(Protocol):
    """What the store of a stopped node tells of its statements."""

    @property
    def network_id(self) -> bytes: ...
    @property
    def has_statement(self) -> Callable[[bytes], bool]: ...
    @property
    def withdrawals_of(self) -> Callable[[bytes], Iterable[Retract]]: ...


def describe_unstored_decisions(data_dir: DataDir, chain: StoredStatements) -> list[tuple[str, str]]:
    """Return a finding and its advice for each decision that a stopped node lacks.

    The command that repeats a decision depends on the node's answers, so only `find_lost_decisions` has it.
    """
    sent, found = (
        SentDecisions(Outbox.of(data_dir).root, chain.network_id).oldest_first(),
        list[tuple[str, str]](),
    )
    for item in _not_repeated(sent, {item.id for item in sent if chain.has_statement(item.id)}):
        match change := item.change:
            case Retract(target=target) | Erasure(batch=target) if not chain.has_statement(target):
                continue
            case Retract() if item.is_only_marked and any(
                other.record is None for other in chain.withdrawals_of(change.target)
            ):
                continue
        advice = Step(
            "start the node; ",
            command_in(data_dir.root, "submit", "--resume"),
            " will then print the command to repeat the change, unless someone else has already repeated it. To dismiss the change, run ",
            _dismissal(item, data_dir),
        )
        found.append((f"the store is missing {_what(item)}", advice))
    return found


def _dismissal(item: SentDecision, data_dir: DataDir) -> Command:
    return drop_command(item.id.hex()[:16], data_dir.root)


def _what(item: SentDecision) -> str:
    match change := item.change:
        case Erasure() if change.record == ATTACHMENTS_RECORD:
            return f"the erasure of the attachments of {change.batch.hex()}"
        case Retract(target=target, record=record) | Erasure(batch=target, record=record):
            image = "" if record is None else f"image {record} of "
            return (
                f"the {'withdrawal' if isinstance(change, Retract) else 'erasure'} of {image}{target.hex()}"
            )
        case KeyRotate():
            return f"the rotation of key {item.author.hex()}"
        case RoleApproval():
            return f"the approval of proposal {change.proposal.hex()}"
    return _proposal_command(change)[0]


def _not_repeated(sent: Sequence[SentDecision], held: Container[bytes]) -> list[SentDecision]:
    """Return the decisions that the node lacks. Each later one that it has stands for the oldest that says the same."""
    lost: dict[bytes, SentDecision] = {}
    by_meaning: dict[Hashable, list[bytes]] = defaultdict(list)
    latest: dict[Hashable, Hashable] = {}
    for item in sent:
        meaning, subjects = _meaning(item), _subjects(item.change)
        same = by_meaning[meaning]
        if item.id in held:
            if same:
                del lost[same.pop(0)]
        else:
            if same and all(
                latest[subject] == meaning for subject in subjects
            ):  # its repetition was lost too
                del lost[same.pop()]
            if not item.is_dismissed:
                lost[item.id] = item
                same.append(item.id)
        latest |= dict.fromkeys(subjects, meaning)
    return list(lost.values())


def _meaning(item: SentDecision) -> Hashable:
    """Return what a decision and its repetition have in common. Each administrator's vote counts by itself."""
    match item.change:
        case Retract(target=target, record=record, reason=reason):
            return target, record, reason.endswith(KEEP_ATTACHED_TAG)
        case RoleProposal() as proposal:
            return item.author, replace(proposal, note="")
        case Erasure():
            return item.change
    return item.author, item.change


def _subjects(change: Change) -> set[Hashable]:
    """Return the things whose state a change sets, so that a later change can reverse it."""
    match change:
        case Retract():
            return {Target(statement=change.target, record=change.record)}
        case RoleProposal(targets=bytes(targets)):
            return set(split_targets(targets))
        case RoleProposal():
            return {(change.role, change.subject)}
        case KeyRotate():
            return {(role, change.new_key) for role in Role}
    return set()


async def _is_needless(client: NodeApi, item: SentDecision) -> bool:
    """Return whether the chain shows the effect of a decision, or lacks the batch that it is about."""
    match change := item.change:
        case Retract():
            return await _is_withdrawn_or_absent(client, change, is_only_marked=item.is_only_marked)
        case Erasure():
            return await status_if_held(client, change.batch) is None
        case KeyRotate():
            return change.new_key in await successors(client, item.author)
        case RoleProposal():
            return await _is_in_force(client, change)
    return False


async def _withdrawals(client: NodeApi, target: Target) -> Fields | None:
    query = None if target.record is None else {"record": str(target.record)}
    with suppress(NotFoundError):
        return Fields.of(
            "withdrawals", await client.get(f"/v1/statements/{target.statement.hex()}/withdrawals", query)
        )
    return None


async def _is_withdrawn_or_absent(client: NodeApi, lost: Retract, *, is_only_marked: bool) -> bool:
    found = await _withdrawals(client, Target(statement=lost.target, record=lost.record))
    if found is None:
        return is_only_marked or await status_if_held(client, lost.target) is None
    if is_only_marked:
        return bool(found.items("withdrawals") or found.optional_number("reinstated_height"))
    for other in found.objects("withdrawals"):
        reason = Retract.decode(
            Statement.decode(await client.statement_bytes(other.hash("id"))).payload
        ).reason
        if lost.reason.endswith(KEEP_ATTACHED_TAG) or not reason.endswith(KEEP_ATTACHED_TAG):
            return True
    return False


async def _is_in_force(client: NodeApi, proposal: RoleProposal) -> bool:
    if proposal.targets is not None:
        answers = [await _withdrawals(client, target) for target in split_targets(proposal.targets)]
        return not any(answer.items("withdrawals") for answer in answers if answer)
    if proposal.quorum is not None:
        return (await client.proposals()).quorum == proposal.quorum
    wanted = proposal.role.label, proposal.subject
    entry = next((item for item in (await client.roles()).entries if (item.role, item.key) == wanted), None)
    if proposal.action is RoleAction.GRANT:
        return entry is not None and entry.held
    if entry is None or entry.held:
        return entry is None
    return proposal.suspect_since is None or entry.suspect_since is not None


async def _command(client: NodeApi, item: SentDecision, names: dict[bytes, str]) -> tuple[str, list[str]]:
    """Return what a decision did, and the arguments of the command that repeats it."""
    match change := item.change:
        case Retract():
            reason = change.reason.removesuffix(KEEP_ATTACHED_TAG)
            words = ["retract", change.target.hex(), *_option("--record", change.record), "--reason", reason]
            kept = [] if reason == change.reason else ["--keep-attached"]
            return _what(item), [*words, *kept]
        case Erasure():
            return _what(item), await _erasure_command(client, change)
        case KeyRotate():
            return _what(item), ["key", "rotate", names.get(change.new_key, "NEW")]
        case RoleApproval():
            return _what(item), ["role", "approve", change.proposal.hex()]
    what, words = _proposal_command(change)
    listed = await client.proposals()
    proposals = [other for other in (*listed.entries, *listed.pending) if item.author not in other.approvals]
    if equal := equal_open_proposal(proposals, change):
        return f"the approval of {what}", ["role", "approve", equal.id.hex()]
    if item.is_approval and change.targets is None:
        return f"the approval of {what}, whose proposal must be open first", [
            "role",
            "approve",
            "PROPOSAL_ID",
        ]
    return what, [*words, *_option("--note", change.note or None)]


async def _erasure_command(client: NodeApi, erasure: Erasure) -> list[str]:
    batch = erasure.batch.hex()
    if erasure.record is None:
        return ["erase", batch]
    if erasure.record == ATTACHMENTS_RECORD:
        return ["erase", batch, "--attachments"]
    image = "IMAGE"
    with suppress(NotFoundError):  # the node has pruned the batch
        image = (await registered_records(client, erasure.batch))[erasure.record].file_hash.hex()
    return ["erase", image]


def _proposal_command(proposal: RoleProposal) -> tuple[str, list[str]]:
    if proposal.targets is not None:
        first, *others = map(str, split_targets(proposal.targets))
        more = f" and {len(others):,} more" if others else ""
        return f"the reinstatement of {first}{more}", ["reinstate", first, *others]
    if proposal.quorum is not None:
        return f"the change of the quorum to {proposal.quorum}", ["role", "quorum", str(proposal.quorum)]
    role, key = proposal.role.label, proposal.subject.hex()
    words = ["role", "propose", role, key, f"--{proposal.action.label}"]
    words += _option("--suspect-since", proposal.suspect_since)
    words += _option("--encryption-key", proposal.encryption_key and proposal.encryption_key.hex())
    action = "grant" if proposal.action is RoleAction.GRANT else "revocation"
    return f"the {action} of the {role} role for key {key}", words


def _option(name: str, value: object) -> list[str]:
    return [] if value is None else [name, str(value)]
