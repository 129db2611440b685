"""The part of the state transition that changes roles: proposals, approvals and key rotations.

This module applies these statements and decides whether a quorum of administrators has agreed. Roles change
from the next block on. A proposal can also reinstate what was withdrawn, which takes effect at once.
:mod:`.state_transition` checks beforehand that the author may sign the statement.

Source: ``docs/protocol.md``, sections "State transition", "Version 2" and "Version 3".
"""

from dataclasses import replace
from typing import TYPE_CHECKING, Final

from facechain.consensus.base.ed25519 import has_prime_order
from facechain.consensus.base.errors import RuleViolation

from .enums_and_permissions import SEALING_ROLE, Kind, Role, RoleAction
from .payloads import KeyRotate, RoleApproval, RoleProposal
from .reinstatement import ImageWithdrawals, Target, split_targets
from .state import MAX_INTERVALS, OPEN_END, FixedView, ProposalEntry, StageEntry, State, StateView
from .upgrade import blocks_of_days, has_v2_rules, has_v3_rules

if TYPE_CHECKING:
    from collections.abc import Iterable

    from facechain.consensus.base.kv import StateReader

    from .params import Params
    from .statement import Statement

REVOCATION_DAYS: Final = 7
"""Days for which a key cannot hand its roles to a new key after an administrator proposed to revoke one of them.

Without this wait, the key's owner could escape the revocation by switching keys.
"""


def is_superseded(state: StateView, entry: ProposalEntry, payload: RoleProposal) -> bool:
    """Return whether a key's role was decided on after this open proposal for it. Version 3 then voids the proposal."""
    if not payload.changes_role:
        return False
    decisions = state.decisions(payload.role, payload.subject)
    if entry.decisions is not None:
        return decisions != entry.decisions
    # The proposal is older than version 3. Decisions of that time were not counted, but show in the intervals.
    intervals = state.role(payload.role, payload.subject).intervals
    return decisions > 0 or any(
        entry.height < bound < OPEN_END for interval in intervals for bound in interval
    )


class RoleChanges:
    """Applies one block's role changes on top of the parent block's state."""

    def __init__(self, reader: StateReader, params: Params, *, height: int, sealer: bytes | None) -> None:
        """Prepare to apply the role changes of block ``height``.

        ``reader`` reads the state after the previous block. ``sealer`` is the public key of the producer that
        signs the new block, or None if that key is unknown.
        """
        self.params = params
        self.height = height
        self.parent: StateView = FixedView(reader)
        self.state = State(reader)
        self._sealer = sealer
        """Public key of the producer that signs this block.

        If a statement in the block moves that producer's roles to a new key, this becomes the new key.
        """

    @property
    def version(self) -> int:
        """The protocol version of this block, according to the upgrades scheduled up to the previous block."""
        return self.parent.schedule().version_at(self.height)

    def _entry(self, statement: bytes, what: str) -> StageEntry:
        entry = self.state.stage(statement)
        if entry is None:
            raise RuleViolation(
                "unknown-reference", expected=f"{what} that is on this chain", got=statement.hex()
            )
        return entry

    def _batch_entry(self, statement: bytes) -> StageEntry:
        entry = self._entry(statement, "an image batch")
        if entry.kind is not Kind.IMAGE_BATCH:
            raise RuleViolation(
                "unknown-reference", expected="an image batch", got=f"{entry.kind.label} {statement.hex()}"
            )
        return entry

    def role_proposal(self, statement: Statement, payload: RoleProposal) -> None:
        """Record a proposal. It counts as approved by the administrator who signed it."""
        for target in split_targets(payload.targets or b""):
            self._target_entry(target)
        entry = ProposalEntry(
            payload=statement.payload, height=self.height, approvals=(statement.author,), effective_height=0
        )
        if payload.changes_role and has_v3_rules(self.version):
            entry = replace(entry, decisions=self.state.decisions(payload.role, payload.subject))
        self._settle(statement.id, entry, payload)

    def role_approval(self, statement: Statement, payload: RoleApproval) -> None:
        """Add an administrator's approval to a pending role proposal, and apply the proposal if it now has a quorum."""
        entry = self.state.proposal(payload.proposal)
        if entry is None or entry.effective_height:
            got = "none" if entry is None else f"one that took effect at height {entry.effective_height}"
            raise RuleViolation(
                "unknown-proposal", expected=f"an open proposal {payload.proposal.hex()}", got=got
            )
        proposed = RoleProposal.decode(entry.payload)
        if has_v3_rules(self.version) and is_superseded(self.state, entry, proposed):
            raise RuleViolation(
                "unknown-proposal",
                expected=f"an open proposal {payload.proposal.hex()}",
                got="one that a later decision on the key's role has voided",
            )
        if statement.author in entry.approvals:
            raise RuleViolation(
                "duplicate-approval", expected="one approval of each administrator", got="a second one"
            )
        # Approvals of former administrators no longer count: dropping them keeps the list below the quorum.
        administrators = set(self.parent.administrators())
        approvals = tuple(key for key in entry.approvals if key in administrators)
        entry = replace(entry, approvals=(*approvals, statement.author))
        self._settle(payload.proposal, entry, proposed)

    def _settle(self, proposal: bytes, entry: ProposalEntry, payload: RoleProposal) -> None:
        if self._has_quorum(entry.approvals):
            self._carry_out(payload, entry.height)
            entry = replace(entry, effective_height=self.height)
        self.state.put_proposal(proposal, entry)
        if payload.action is RoleAction.REVOKE and has_v2_rules(self.version):
            self.state.put_revocation(payload.subject, self.height)

    def _carry_out(self, payload: RoleProposal, proposed_height: int) -> None:
        if payload.targets is not None:
            for target in split_targets(payload.targets):
                self._reinstate(target, proposed_height)
        elif payload.quorum is not None:
            self._change_quorum(payload.quorum)
        else:
            self._change_role(payload)
            if has_v3_rules(self.version):
                self.state.count_decision(payload.role, payload.subject)

    def _target_entry(self, target: Target) -> StageEntry:
        if target.record is None:
            return self._entry(target.statement, "a statement to reinstate")
        return self._batch_entry(target.statement)

    def _reinstate(self, target: Target, proposed_height: int) -> None:
        """Undo a target's withdrawals, if the proposal still applies to it.

        Otherwise the target is skipped and not refused, so that one new withdrawal cannot block a whole
        proposal. An image's count may be 0, because protocol version 1 did not count its withdrawals.
        """
        if target.record is None:
            entry = self._target_entry(target)
            if entry.retracted_height and entry.heights.allow_reinstating(proposed_height):
                heights = replace(entry.heights, reinstated=self.height)
                self.state.put_stage(target.statement, replace(entry, retracted_height=0, heights=heights))
            return
        heights = self.state.image_withdrawals(target.statement, target.record).heights
        if heights.allow_reinstating(proposed_height):
            cleared = ImageWithdrawals(count=0, heights=replace(heights, reinstated=self.height))
            self.state.put_image_withdrawals(target.statement, target.record, cleared)

    def _has_quorum(self, keys: Iterable[bytes]) -> bool:
        """Return whether ``keys`` include enough administrators to decide, as of the end of the previous block."""
        return len(set(keys) & set(self.parent.administrators())) >= self._quorum_of(self.parent)

    def _quorum_of(self, state: StateView) -> int:
        return state.quorum() or self.params.quorum

    def _change_quorum(self, quorum: int) -> None:
        """Change the number of administrators who must agree on a decision (the quorum).

        The number must be more than half of the administrators, so that two separate groups cannot both
        decide. It cannot exceed their total. A block may change it only once, so that the quorum after each
        block can be worked out from the proposals alone.
        """
        count = len(self.state.administrators())
        if not count // 2 < quorum <= count:
            raise RuleViolation(
                "state-conflict",
                expected=f"a quorum of {count // 2 + 1} to {count}, with {count} administrators",
                got=quorum,
            )
        if quorum == self._quorum_of(self.parent) or self.state.quorum() != self.parent.quorum():
            raise RuleViolation("state-conflict", expected="another quorum, once in a block", got=quorum)
        self.state.put_quorum(quorum)

    def _change_role(self, payload: RoleProposal) -> None:
        following = self.height + 1
        if payload.action is RoleAction.GRANT:
            self._check_new_key(payload.subject)
            entry = self.state.role(payload.role, payload.subject)
            times = len(entry.intervals)
            if times >= MAX_INTERVALS and not entry.is_open:
                raise RuleViolation(
                    "state-conflict",
                    expected=f"a role granted at most {MAX_INTERVALS} times to one key",
                    got=times,
                )
            self.state.open_role(payload.role, payload.subject, following, payload.encryption_key)
            return
        if payload.role is SEALING_ROLE and payload.subject == self._sealer and has_v2_rules(self.version):
            raise RuleViolation(
                "own-sealer",
                expected=f"role {SEALING_ROLE.label} to stay with this block's producer",
                got=f"a revocation of {payload.subject.hex()}",
            )
        if payload.role is Role.ADMIN:
            left = len({*self.state.administrators()} - {payload.subject})
            quorum = self._quorum_of(self.state)
            if left < quorum:
                raise RuleViolation(
                    "last-admin",
                    expected=f"at least {quorum} administrators to remain",
                    got=f"{left}",
                )
        suspect_since = payload.suspect_since
        if suspect_since is None and has_v3_rules(self.version):
            suspect_since = self.state.role(payload.role, payload.subject).suspect_since
        self.state.close_role(payload.role, payload.subject, following, suspect_since)

    def key_rotate(self, statement: Statement, payload: KeyRotate) -> None:
        """Transfer all current roles of the statement's author to its new key, from the next block on."""
        if any(self.state.role(role, payload.new_key).intervals for role in Role):
            raise RuleViolation(
                "state-conflict", expected="a new key that never held a role", got=payload.new_key.hex()
            )
        if has_v2_rules(self.version):
            self._check_no_revocation(statement.author)
        self._check_new_key(payload.new_key)
        following = self.height + 1
        for role in Role:
            entry = self.state.role(role, statement.author)
            if entry.is_open:
                if role is SEALING_ROLE:
                    self._check_share_of_rotation(following - entry.intervals[-1][0])
                self.state.open_role(role, payload.new_key, following, entry.encryption_key)
                self.state.close_role(role, statement.author, following, entry.suspect_since)
        if self._sealer == statement.author:
            self._sealer = payload.new_key
        day = self.state.author_day(statement.author)
        if day is not None:  # rotating a key does not reset the daily quota
            self.state.put_sequence(payload.new_key, self.state.next_sequence(payload.new_key), day)

    def _check_new_key(self, key: bytes) -> None:
        """Refuse to give a role to an unusual Ed25519 key whose signatures some libraries accept and others reject.

        These are the keys outside the curve's prime-order subgroup. The rule applies since protocol version
        2.
        """
        if has_v2_rules(self.version) and not has_prime_order(key):
            raise RuleViolation("state-conflict", expected="a key of prime order", got=key.hex())

    def _check_no_revocation(self, key: bytes) -> None:
        """Refuse to move the roles of `key` to a new key if an administrator recently proposed to revoke one of them.

        Otherwise the key's owner could escape the revocation by switching keys.
        """
        asked = self.state.revocation(key)
        free = asked + blocks_of_days(REVOCATION_DAYS, self.params.spacing_ms)
        if asked and self.height < free:
            raise RuleViolation(
                "state-conflict",
                expected=f"a key that no administrator asked to revoke in the last {REVOCATION_DAYS} days",
                got=f"such a request in block {asked}; the key can be rotated from block {free} on",
            )

    def _check_share_of_rotation(self, held_blocks: int) -> None:
        """Stop a block producer from switching to a new key too soon after it got its current one.

        A network can limit how many of the last `producer_window` blocks one key may mine, and a producer
        could evade that limit with fresh keys. The current key must therefore have been a producer for at
        least `producer_window` blocks. `held_blocks` is the number of blocks since it became one. Networks
        without the limit allow a switch at any time.
        """
        wanted = self.params.producer_window if self.params.producer_share else 0
        if held_blocks < wanted:
            raise RuleViolation(
                "state-conflict",
                expected=f"a producer's key held for {wanted} blocks before it is rotated",
                got=f"{held_blocks} blocks",
            )
