"""The state transition: how the statements of a block change the chain state.

This module checks the rules that need the state and applies every kind of statement, except role changes,
which are in :mod:`.role_changes`. Permissions are read from the parent block's state, so a granted role takes
effect in the next block. Sequence numbers, references and approvals include the effects of earlier statements
in the same block. Nothing is stored here: the caller gets a :class:`~facechain.consensus.base.kv.Delta` and
the state root.

Source: ``docs/protocol.md``, section "State transition".
"""

from collections.abc import Callable
from dataclasses import dataclass, replace
from types import MappingProxyType
from typing import TYPE_CHECKING, Any

from facechain.consensus.base.ed25519 import has_prime_order
from facechain.consensus.base.errors import RuleViolation
from facechain.consensus.base.history_tree import node_key
from facechain.consensus.base.kv import Bucket, Delta, Overlay

from .base import merkle
from .block import EMPTY_BODY, NO_SEAL, Block, Header, SealedHeader
from .enums_and_permissions import PERMISSIONS, Kind, Role, StageType
from .params import Genesis, Params, Retarget
from .payloads import (
    AnyPayload,
    Attestation,
    Checkpoint,
    ImageBatch,
    ProtocolUpgrade,
    Retract,
    Stage,
    ViewGrant,
    first_version,
)
from .pixel_hash_index import NoRuns, RunSource, RunStack, sorted_hashes
from .quota import count_statement
from .retarget import fixed_bits
from .role_changes import RoleChanges
from .state import OPEN_END, RoleEntry, StageEntry, State, attested_key
from .statement import ABSENT, Statement
from .upgrade import FIRST_VERSION, Schedule, blocks_of_days, has_v2_rules, has_v3_rules

if TYPE_CHECKING:
    from collections.abc import Mapping

    from facechain.consensus.base.kv import StateReader


UPGRADE_NOTICE_DAYS = 1
"""Minimum notice for a protocol upgrade, so that operators can install it and administrators can cancel it."""


@dataclass(frozen=True, slots=True)
class CheckedStatement:
    """A statement that passed the checks which need no chain state (such as its signature), with its decoded payload."""

    statement: Statement
    payload: AnyPayload


class Transition(RoleChanges):
    """Applies the statements of one block, one at a time, on top of the parent block's state."""

    def __init__(
        self,
        reader: StateReader,
        params: Params,
        *,
        height: int,
        parent_hash: bytes,
        sealer: bytes | None = None,
        records: RunSource | None = None,
    ) -> None:
        """Prepare to apply the statements of the block at ``height``. ``reader`` reads its parent's state.

        ``sealer`` is the key that will sign the block, or None if it is not known yet, as in the mempool.
        ``records`` provides the pixel hashes that earlier blocks registered; it is needed only to compute the
        state root.
        """
        super().__init__(reader, params, height=height, sealer=sealer)
        self._parent_hash = parent_hash
        self._records = records or NoRuns()
        self._batches: list[ImageBatch] = []

    def add(self, checked: CheckedStatement) -> None:
        """Check and apply one statement.

        Raises:
            RuleViolation: the statement breaks a rule. It may have been applied in part, so the caller must
                discard the transition.
        """
        statement = checked.statement
        first = first_version(checked.payload)
        if first > self.version:
            raise RuleViolation(
                "bad-payload",
                expected=f"fields of protocol version {self.version}",
                got=f"one of version {first}",
            )
        self.check_standing(statement)
        day = None
        if has_v2_rules(self.version) and self.params.max_author_day_bytes:
            day = count_statement(
                self.state.author_day(statement.author), statement, self.height, self.params
            )
        self.state.put_sequence(statement.author, statement.sequence + 1, day)
        _EFFECTS[statement.kind](self, statement, checked.payload)

    def attempt(self, checked: CheckedStatement) -> None:
        """Apply one statement atomically: if it is invalid, the transition is left unchanged.

        Raises:
            RuleViolation: the statement breaks a rule.
        """
        whole, sealer = self.state, self._sealer
        self.state = State(whole.overlay)
        try:
            self.add(checked)
            whole.overlay.take(self.state.overlay)
        except RuleViolation:
            self._sealer = sealer
            raise
        finally:
            self.state = whole

    def _complete_history(self) -> None:
        """Add the parent block's hash to the state's Merkle tree of all earlier block hashes, if it is not there yet.

        This is done on demand and not at the start of the block, because few statements read that tree.
        """
        if self.state.history_size() < self.height:
            self.state.append_history(self._parent_hash)

    def _complete_index(self) -> None:
        """Add this block's pixel hashes to the index of all registered pixel hashes.

        The index exists since protocol version 2, whose first block also adds the hashes of all earlier
        blocks.
        """
        if not has_v2_rules(self.version):
            return
        begins = not has_v2_rules(self.parent.schedule().version_at(self.height - 1))
        # Start from the parent's state each time, so that calling this twice gives the same result.
        changes = Overlay(self.parent.reader)
        stack = RunStack(changes.bucket(Bucket.RECORD_INDEX))
        if begins:
            stack.fill(self._records)
        if self._batches:
            hashes = sorted_hashes(item for batch in self._batches for item in batch.records.pixel_hashes())
            stack.add(self.height, hashes, self._records)
        self.state.overlay.take(changes)

    def check_standing(self, statement: Statement) -> None:
        """Check a statement's expiry, its author's role and its sequence number, without applying it."""
        header = statement.header
        if header.valid_until_height < self.height:
            raise RuleViolation(
                "expired-statement",
                expected=f"valid until height {self.height} or later",
                got=header.valid_until_height,
            )
        if has_v2_rules(self.version) and not has_prime_order(header.author):
            raise RuleViolation(
                "unauthorized-author", expected="a key of prime order", got=header.author.hex()
            )
        held = self.parent.roles_at(header.author, self.height)
        if not held & PERMISSIONS[header.kind]:
            wanted = " or ".join(sorted(role.label for role in PERMISSIONS[header.kind]))
            raise RuleViolation(
                "unauthorized-author",
                expected=f"an author with role {wanted} for {header.kind.label}",
                got=f"{header.author.hex()[:16]}… with "
                + (", ".join(sorted(role.label for role in held)) or "no role"),
            )
        following = self.state.next_sequence(header.author)
        if header.sequence != following:
            raise RuleViolation(
                "bad-sequence", expected=f"sequence {following}", got=f"sequence {header.sequence}"
            )

    def root(self) -> bytes:
        """Return the state root after the block."""
        self._complete_history()
        self._complete_index()
        return self.state.root()

    def finish(self) -> tuple[Delta, bytes]:
        """Return all state changes, including Merkle tree nodes, and the state root after the block."""
        root = self.root()
        return self.state.overlay.delta(), root

    def image_batch(self, statement: Statement, _payload: ImageBatch) -> None:
        """Register a batch of images.

        Any training, clustering or filter stage that the batch names must be on the chain and have that type.
        """
        batch = statement.header.batch
        if batch is None:
            raise RuleViolation("bad-payload", expected="a batch header", got="none")
        named = (
            (batch.model, StageType.TRAINING),
            (batch.clustering, StageType.CLUSTERING),
            (batch.filter, StageType.FILTER),
        )
        for reference, wanted in named:
            if reference == ABSENT:
                continue
            entry = self._entry(reference, f"a {wanted.label} stage")
            if entry.stage_type != wanted:
                raise RuleViolation(
                    "unknown-reference",
                    expected=f"a {wanted.label} stage",
                    got=f"another statement {reference.hex()}",
                )
        self._put_stage(statement, 0)
        self._batches.append(_payload)

    def stage(self, statement: Statement, payload: Stage) -> None:
        """Register a provenance stage, such as training. The statements that it lists as inputs must be on the chain."""
        for reference in payload.inputs:
            self._entry(reference, "an input")
        self._put_stage(statement, payload.stage_type)

    def _put_stage(self, statement: Statement, stage_type: int) -> None:
        entry = StageEntry(
            kind=statement.kind, stage_type=stage_type, height=self.height, author=statement.author
        )
        self.state.put_stage(statement.id, entry)

    def view_grant(self, statement: Statement, payload: ViewGrant) -> None:
        """Check a statement that lets another key view the encrypted images of a private batch.

        Only the batch's author may give that access, and only to a key that has the viewer role.
        """
        if self._batch_entry(payload.batch).author != statement.author:
            raise RuleViolation(
                "unauthorized-author", expected="the author of the batch", got=statement.author.hex()
            )
        if not self.parent.role(Role.VIEWER, payload.viewer).holds_at(self.height):
            raise RuleViolation(
                "unknown-reference", expected="a key with role viewer", got=payload.viewer.hex()
            )
        if payload.has_ended(self.height):
            raise RuleViolation(
                "state-conflict",
                expected=f"a grant that ends at height {self.height} or later",
                got=payload.until_height,
            )

    def retract(self, statement: Statement, payload: Retract) -> None:
        """Withdraw a batch, a provenance stage or one image. Only its author or an administrator may do so."""
        entry = self._entry(payload.target, "a statement to retract")
        is_admin = self.parent.role(Role.ADMIN, statement.author).holds_at(self.height)
        if entry.author != statement.author and not is_admin:
            raise RuleViolation(
                "unauthorized-author",
                expected="the target's author or an administrator",
                got=statement.author.hex(),
            )
        if payload.record is not None:
            self._batch_entry(payload.target)
            self._withdraw_image(payload.target, payload.record, statement.author)
            return
        withdrawn = replace(entry, retracted_height=entry.retracted_height or self.height)
        if has_v3_rules(self.version):
            withdrawn = replace(withdrawn, heights=replace(entry.heights, latest=self.height))
        if withdrawn != entry:
            self.state.put_stage(payload.target, withdrawn)

    def _withdraw_image(self, batch: bytes, record: int, author: bytes) -> None:
        if has_v2_rules(self.version):
            self.state.count_withdrawal(batch, record, author, self.height)
        if has_v3_rules(self.version):
            entry = self.state.image_withdrawals(batch, record)
            heights = replace(entry.heights, latest=self.height)
            self.state.put_image_withdrawals(batch, record, replace(entry, heights=heights))

    def attestation(self, _statement: Statement, payload: Attestation) -> None:
        """Apply an auditor's claim that it reproduced a registered image.

        The image's batch must be on the chain. Since protocol version 2, the state counts the keys that
        attest each image.
        """
        self._batch_entry(payload.batch)
        if has_v2_rules(self.version):
            key = attested_key(payload.batch, payload.record, payload.pixel_hash)
            self.state.count_author(key, _statement.author, self.height)

    def checkpoint(self, statement: Statement, payload: Checkpoint) -> None:
        """Count an administrator's vote to make an ancestor of this block final.

        It becomes final once a quorum has voted.
        """
        self._complete_history()
        leaf = self.state.overlay.get(Bucket.HISTORY, node_key(0, payload.height))
        if leaf != merkle.leaf_hash(payload.block_hash):
            raise RuleViolation(
                "unknown-reference",
                expected=f"the hash of this chain's block {payload.height}",
                got=payload.block_hash.hex(),
            )
        keys = self.state.endorsers(payload.height, payload.block_hash)
        if statement.author in keys:
            raise RuleViolation(
                "duplicate-approval", expected="one endorsement of each administrator", got="a second one"
            )
        keys = (*keys, statement.author)
        self.state.put_endorsers(payload.height, payload.block_hash, keys)
        current = self.state.checkpoint()
        if self._has_quorum(keys) and (current is None or payload.height > current[0]):
            self.state.put_checkpoint(payload.height, payload.block_hash)

    def protocol_upgrade(self, statement: Statement, payload: ProtocolUpgrade) -> None:
        """Count an administrator's vote to switch to a protocol version at a given height.

        Once enough administrators agree, the switch is scheduled in place of any earlier one. Agreeing on the
        version that is already in force cancels the scheduled switch.
        """
        version, activation = payload.version, payload.activation_height
        if activation <= self.height:
            raise RuleViolation(
                "state-conflict", expected=f"an activation height above {self.height}", got=activation
            )
        schedule = self.state.schedule()
        in_force, pending = schedule.version_at(self.height), schedule.pending_at(self.height)
        if version < in_force:
            raise RuleViolation("state-conflict", expected=f"version {in_force} or later", got=version)
        if (version, activation) == pending or (version == in_force and pending is None):
            raise RuleViolation(
                "state-conflict", expected="a change of what is scheduled", got=f"version {version} again"
            )
        if version != in_force and has_v2_rules(in_force):
            earliest = self.height + blocks_of_days(UPGRADE_NOTICE_DAYS, self.params.spacing_ms)
            if activation < earliest:
                raise RuleViolation(
                    "state-conflict",
                    expected=f"an activation height of {earliest} or above, {UPGRADE_NOTICE_DAYS} day ahead",
                    got=activation,
                )
        keys = self.state.upgrade_endorsers(schedule.decisions, version, activation)
        if statement.author in keys:
            raise RuleViolation(
                "duplicate-approval", expected="one request of each administrator", got="a second one"
            )
        keys = (*keys, statement.author)
        self.state.put_upgrade_endorsers(schedule.decisions, version, activation, keys)
        if self._has_quorum(keys):
            self.state.put_schedule(schedule.decided(self.height, version, activation))

    def cancel(self, _statement: Statement, _payload: AnyPayload) -> None:
        """Apply a ``cancel`` statement, which has no effect except to use up one of its author's sequence numbers."""


_Effect = Callable[[Transition, Statement, Any], None]

_EFFECTS: Mapping[Kind, _Effect] = MappingProxyType(
    {
        Kind.IMAGE_BATCH: Transition.image_batch,
        Kind.STAGE: Transition.stage,
        Kind.ROLE_PROPOSAL: Transition.role_proposal,
        Kind.ROLE_APPROVAL: Transition.role_approval,
        Kind.KEY_ROTATE: Transition.key_rotate,
        Kind.VIEW_GRANT: Transition.view_grant,
        Kind.RETRACT: Transition.retract,
        Kind.ATTESTATION: Transition.attestation,
        Kind.CHECKPOINT: Transition.checkpoint,
        Kind.CANCEL: Transition.cancel,
        Kind.PROTOCOL_UPGRADE: Transition.protocol_upgrade,
    }
)


class _EmptyState:
    """The empty state before block 0."""

    def get(self, bucket: Bucket, key: bytes, /) -> None:
        return None


def genesis_block(genesis: Genesis) -> tuple[Block, Delta]:
    """Build block 0 and the initial chain state from the genesis.

    The initial roles apply from height 1. Block 0 has no proof of work and no producer signature, and its
    ``previous`` field is the network id.
    """
    state = State(_EmptyState())
    state.put_network(genesis.network_id)
    if genesis.version != FIRST_VERSION:
        state.put_schedule(Schedule(version=genesis.version, following=genesis.version))
    for key in genesis.administrators:
        state.open_role(Role.ADMIN, key, 1, None)
    for grant in genesis.grants:
        state.put_role(grant.role, grant.subject, RoleEntry(intervals=((1, OPEN_END),)))
    root = state.root()
    header = Header(
        version=genesis.version,
        height=0,
        previous=genesis.network_id,
        body_root=EMPTY_BODY.root(),
        state_root=root,
        time_ms=genesis.time_ms,
        bits=first_bits(genesis.params),
        producer=ABSENT,
        nonce=0,
    )
    return Block(SealedHeader(header, NO_SEAL), EMPTY_BODY), state.overlay.delta()


def first_bits(params: Params) -> int:
    """Return the proof-of-work target of blocks 0 and 1, in the compact form of Bitcoin's `nBits`."""
    return fixed_bits(params.fixed_digits) if params.retarget is Retarget.FIXED else params.pow_limit_bits
