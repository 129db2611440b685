"""Builds the JSON for the administrators' proposals, and decides which of them may be a thief's.

The consensus rules leave the proposals of a stolen key open, and a quorum could still approve them. So each
proposal names its proposer, and says whether that key is disputed or reported as stolen. The same holds for a
key that got its roles from such a key by a rotation.
"""

from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator
from typing import Final

from facechain.consensus.audit.counting_statements import disputed_since
from facechain.consensus.enums_and_permissions import Kind, Role
from facechain.consensus.payloads import KeyRotate, RoleProposal
from facechain.consensus.reinstatement import Target, hash_targets, split_targets
from facechain.consensus.role_changes import is_superseded
from facechain.consensus.state import ProposalEntry, proposal_key
from facechain.consensus.statement import Statement
from facechain.consensus.upgrade import has_v3_rules
from facechain.node.api.base.chain_snapshot import ChainSnapshot
from facechain.node.api.base.limits import PROPOSALS_MAX
from facechain.node.index.errors import RowDamaged
from facechain.node.store.schema import Table, prefix_stop

from .blocks import JsonObject
from .statements import proposal_payload_view

REPORTS_LISTED_MAX: Final = 8


def scan_proposals(snapshot: ChainSnapshot) -> JsonObject:
    """Return the JSON for the chain's proposals: the open ones first, and within each group the newest first.

    Each group is limited by itself, and the proposers share the room for open ones evenly. So a thief's flood of
    proposals hides neither those of other administrators nor the decisions.
    """
    prefix, builder = proposal_key(b""), _ProposalRows(snapshot)
    stored = snapshot.chain.reader.scan(Table.ROLES, start=prefix, stop=prefix_stop(prefix))
    entries = [(key[len(prefix) :], ProposalEntry.decode(value)) for key, value in stored]
    entries.sort(key=lambda item: -item[1].height)
    rows = [builder.confirmed(*item) for item in entries]
    waiting = _fair_share([row for row in rows if row["open"]])
    closed = [row for row in rows if not row["open"]][:PROPOSALS_MAX]
    is_cut = len(waiting) + len(closed) < len(rows)
    return {
        "proposals": builder.judged(waiting + closed, waiting),
        "quorum": snapshot.quorum,
        "truncated": is_cut,
    }


def with_pending(
    snapshot: ChainSnapshot, listed: JsonObject, pooled: Iterable[Statement], *, only: bytes | None = None
) -> JsonObject:
    """Add the mempool's proposals to the result of `scan_proposals`. With `only`, return just that proposal."""
    builder, proposals = _ProposalRows(snapshot), listed["proposals"]
    pending = [
        builder.pending(item)
        for item in pooled
        if item.kind is Kind.ROLE_PROPOSAL
        and only in {None, item.id}
        and snapshot.state.proposal(item.id) is None
    ]
    if only is not None:
        entry = snapshot.state.proposal(only)
        proposals = [] if entry is None else builder.judged([builder.confirmed(only, entry)], proposals)
    is_cut = only is None and (listed["truncated"] or len(pending) > PROPOSALS_MAX)
    pending = builder.judged(_fair_share(pending), listed["proposals"])
    return {**listed, "proposals": proposals, "pending": pending, "truncated": is_cut}


def _fair_share(rows: list[JsonObject]) -> list[JsonObject]:
    """Return at most `PROPOSALS_MAX` rows in their order, leaving out the last ones of the busiest proposers."""
    seen: Counter[str] = Counter()
    turns = []
    for position, row in enumerate(rows):
        seen[row["proposer"]] += 1
        turns.append((seen[row["proposer"]], position))
    return [rows[position] for position in sorted(position for _, position in sorted(turns)[:PROPOSALS_MAX])]


class _ProposalRows:
    """Builds the rows of one response."""

    def __init__(self, snapshot: ChainSnapshot) -> None:
        self._chain, self._state, self._quorum = snapshot.chain, snapshot.state, snapshot.quorum
        self._text = snapshot.text
        self._next_height = snapshot.height + 1
        self._can_be_void = has_v3_rules(self._state.schedule().version_at(self._next_height))
        self._administrators = set(self._state.administrators())
        self._origins: dict[bytes, tuple[bytes, int] | None] = {}
        self._disputes: dict[bytes, int | None] = {}

    def confirmed(self, statement: bytes, entry: ProposalEntry) -> JsonObject:
        # The entry's first approval is not always the proposer's: those of former administrators are dropped.
        place = self._chain.place_of(statement)
        if place is None:
            raise RowDamaged(f"index entry of proposal {statement.hex()}")
        payload = RoleProposal.decode(entry.payload)
        is_void = (
            not entry.effective_height and self._can_be_void and is_superseded(self._state, entry, payload)
        )
        return self._row(statement, self._chain.header_at(place)[1].author, entry, payload, is_void=is_void)

    def pending(self, statement: Statement) -> JsonObject:
        entry = ProposalEntry(
            payload=statement.payload,
            height=self._next_height,
            approvals=(statement.author,),
            effective_height=0,
        )
        payload = RoleProposal.decode(entry.payload)
        return self._row(statement.id, statement.author, entry, payload, is_void=False)

    def _row(
        self, statement: bytes, proposer: bytes, entry: ProposalEntry, payload: RoleProposal, *, is_void: bool
    ) -> JsonObject:
        is_open = not entry.effective_height and not is_void
        is_disputed = any(self._is_disputed(*item) for item in self._lineage(proposer, entry.height))
        counted = [key for key in entry.approvals if key in self._administrators or not is_open]
        targets = split_targets(payload.targets or b"") if is_open and not is_disputed else ()
        reinstated = [target for target in targets if self._would_reinstate(target, entry.height)]
        return {
            "id": statement.hex(),
            "height": entry.height,
            "proposer": proposer.hex(),
            **proposal_payload_view(self._text.payload(statement, payload)),
            "targets_hash": hash_targets(reinstated).hex() if reinstated else None,
            "approvals": [key.hex() for key in entry.approvals],
            "approvals_counted": len(counted),
            "approvals_needed": max(self._quorum - len(counted), 1) if is_open else 0,
            "open": is_open,
            "void": is_void,
            "disputed": is_disputed,
            "effective_height": entry.effective_height or None,
        }

    def judged(self, rows: list[JsonObject], known: list[JsonObject]) -> list[JsonObject]:
        """Add to each row the open proposals among `known` that report its proposer's key as stolen."""
        reports: dict[bytes, list[JsonObject]] = defaultdict(list)
        for row in known:
            is_backed = row["open"] and row["approvals_counted"] and not row["disputed"]
            if is_backed and row["suspect_since"] is not None:
                reports[bytes.fromhex(row["key"])].append(row)
        return [{**row, "reported_stolen_in": self._reports_against(row, reports)} for row in rows]

    def _reports_against(self, row: JsonObject, reports: dict[bytes, list[JsonObject]]) -> list[str]:
        if not row["open"] or not reports:
            return []
        # The owner of a stolen key may report it with that same key.
        is_own_report = row["suspect_since"] is not None and row["key"] == row["proposer"]
        return [
            report["id"]
            for key, height in self._lineage(bytes.fromhex(row["proposer"]), row["height"])
            for report in reports.get(key, ())
            if report["suspect_since"] <= height
            and not (is_own_report and report["proposer"] == row["proposer"])
        ][:REPORTS_LISTED_MAX]

    def _lineage(self, key: bytes, height: int) -> Iterator[tuple[bytes, int]]:
        """Yield `key` with `height`, and then each of its predecessors with the height of its rotation."""
        step: tuple[bytes, int] | None = key, height
        while step is not None:
            yield step
            if step[0] not in self._origins:
                self._origins[step[0]] = self._find_origin(step[0])
            step = self._origins[step[0]]

    def _find_origin(self, key: bytes) -> tuple[bytes, int] | None:
        """Return the key whose rotation made `key` an administrator, and the height of that rotation."""
        held = self._state.role(Role.ADMIN, key).intervals
        height = held[0][0] - 1 if held else 0
        for item in self._chain.statements_at(height) if height else ():
            if item is None or item.kind is not Kind.KEY_ROTATE:
                continue
            if KeyRotate.decode(item.payload).new_key == key and any(
                until == height + 1 for _, until in self._state.role(Role.ADMIN, item.author).intervals
            ):
                return item.author, height
        return None

    def _is_disputed(self, key: bytes, height: int) -> bool:
        if key not in self._disputes:
            roles = (self._state.role(role, key) for role in Role)
            self._disputes[key] = disputed_since(roles, self._next_height)
        since = self._disputes[key]
        return since is not None and since <= height

    def _would_reinstate(self, target: Target, proposed_height: int) -> bool:
        if target.record is not None:
            heights = self._state.image_withdrawals(target.statement, target.record).heights
            return heights.allow_reinstating(proposed_height)
        entry = self._state.stage(target.statement)
        return bool(entry and entry.retracted_height and entry.heights.allow_reinstating(proposed_height))
