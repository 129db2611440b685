"""The state transition: what the statements of a block do to the chain state.

Owns the effect of every kind but those on roles (:mod:`.role_changes`), and the rules that need the
state. Authority for block h is read from the parent's state alone, so a grant acts from the next block;
sequences, references and approvals are read as earlier statements of the same block left them. Nothing
is stored here: the caller gets a :class:`~facechain.consensus.base.kv.Delta` and the state root.

Source: ``docs/protocol.md``, section "State transition".
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, replace
from types import MappingProxyType
from typing import TYPE_CHECKING, Any

from .base import merkle
from .base.ed25519 import has_prime_order
from .base.errors import RuleViolation
from .base.history import node_key
from .base.kv import Bucket, Delta, Overlay
from .block import EMPTY_BODY, NO_SEAL, Block, Header, SealedHeader
from .kinds import PERMISSIONS, Kind, Role, StageType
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
from .quota import count_statement
from .record_runs import NoRuns, RunSource, RunStack, sorted_hashes
from .retarget import fixed_bits
from .role_changes import RoleChanges
from .state import OPEN_END, RoleEntry, StageEntry, State, attested_key, withdrawn_key
from .statement import ABSENT, Statement
from .upgrade import FIRST_VERSION, Schedule, blocks_of_days, has_second_rules

if TYPE_CHECKING:
    from collections.abc import Mapping

    from .base.kv import StateReader


UPGRADE_NOTICE_DAYS = 1
"""At least so far ahead a version is scheduled: operators need time to install it, and others to take it back."""


@dataclass(frozen=True, slots=True)
class Checked:
    """A statement that passed every rule that needs no state, with its decoded payload."""

    statement: Statement
    payload: AnyPayload


class Transition(RoleChanges):
    """The change that block ``height`` makes to its parent's state, statement by statement."""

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
        """Start block ``height`` on the state after its parent, whose hash enters the history.

        ``sealer`` is the key that will seal the block; None while nobody knows it, as for statements that wait.
        ``records`` keeps the records of the blocks before; whoever wants no state root needs none.
        """
        super().__init__(reader, params, height=height, sealer=sealer)
        self._parent_hash = parent_hash
        self._records = records or NoRuns()
        self._batches: list[ImageBatch] = []

    def add(self, checked: Checked) -> None:
        """Apply one statement.

        Raises:
            RuleViolation: the statement breaks a rule; the transition must then be thrown away, since
                part of its effects may have been applied.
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
        if has_second_rules(self.version) and self.params.max_author_day_bytes:
            day = count_statement(
                self.state.author_day(statement.author), statement, self.height, self.params
            )
        self.state.put_sequence(statement.author, statement.sequence + 1, day)
        _EFFECTS[statement.kind](self, statement, checked.payload)

    def attempt(self, checked: Checked) -> None:
        """Apply one statement, or leave everything as it was.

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
        """Enter the parent's hash, once: most statements are tried without need of it."""
        if self.state.history_size() < self.height:
            self.state.append_history(self._parent_hash)

    def _complete_index(self) -> None:
        """Commit to the records of the block; the first block of version 2 also commits to all before it."""
        if not has_second_rules(self.version):
            return
        begins = not has_second_rules(self.parent.schedule().version_at(self.height - 1))
        # Made from the parent's state each time, so that it may be asked for twice.
        changes = Overlay(self.parent.reader)
        stack = RunStack(changes.bucket(Bucket.RECORD_INDEX))
        if begins:
            stack.fill(self._records)
        if self._batches:
            hashes = sorted_hashes(item for batch in self._batches for item in batch.records.pixel_hashes())
            stack.add(self.height, hashes, self._records)
        self.state.overlay.take(changes)

    def check_standing(self, statement: Statement) -> None:
        """Check expiry, authority and sequence of a statement, without applying it."""
        header = statement.header
        if header.valid_until_height < self.height:
            raise RuleViolation(
                "expired-statement",
                expected=f"valid until height {self.height} or later",
                got=header.valid_until_height,
            )
        if has_second_rules(self.version) and not has_prime_order(header.author):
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
        """Return all changes, trees included, and the state root after the block."""
        root = self.root()
        return self.state.overlay.delta(), root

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

    def image_batch(self, statement: Statement, _payload: ImageBatch) -> None:
        """A batch may name its model, clustering and filter stages; each must be of that type."""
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
        """A stage's inputs must be on the chain already."""
        for reference in payload.inputs:
            self._entry(reference, "an input")
        self._put_stage(statement, payload.stage_type)

    def _put_stage(self, statement: Statement, stage_type: int) -> None:
        entry = StageEntry(
            kind=statement.kind, stage_type=stage_type, height=self.height, author=statement.author
        )
        self.state.put_stage(statement.id, entry)

    def view_grant(self, statement: Statement, payload: ViewGrant) -> None:
        """Only a batch's author hands out its content key, and only to a viewer."""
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
        """A target is withdrawn by its author or by an administrator."""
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
            if has_second_rules(self.version):
                key = withdrawn_key(payload.target, payload.record)
                self.state.count_author(key, statement.author, self.height)
        elif not entry.retracted_height:
            self.state.put_stage(payload.target, replace(entry, retracted_height=self.height))

    def attestation(self, _statement: Statement, payload: Attestation) -> None:
        """An attested batch must be on the chain."""
        self._batch_entry(payload.batch)
        if has_second_rules(self.version):
            key = attested_key(payload.batch, payload.record, payload.pixel_hash)
            self.state.count_author(key, _statement.author, self.height)

    def checkpoint(self, statement: Statement, payload: Checkpoint) -> None:
        """Count an endorsement of one of this block's ancestors."""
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
        """Count a request for a protocol version; a quorum schedules it in place of what was scheduled.

        Asking for the version in force takes a scheduled one back.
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
        if version != in_force and has_second_rules(in_force):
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
        """Using up the sequence number is the whole effect."""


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


class _Nothing:
    """The state before block 0."""

    def get(self, bucket: Bucket, key: bytes, /) -> None:
        return None


def genesis_block(genesis: Genesis) -> tuple[Block, Delta]:
    """Make block 0 and the state that it starts the chain with.

    Administrators and grants hold their roles from height 1 on. Block 0 carries no work and no seal;
    its ``previous`` field is the network id.
    """
    state = State(_Nothing())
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
    """Return the bits of block 0 and block 1."""
    return fixed_bits(params.fixed_digits) if params.retarget is Retarget.FIXED else params.pow_limit_bits
