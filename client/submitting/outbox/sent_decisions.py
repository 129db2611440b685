"""Records in the outbox the withdrawals, erasures, reinstatements and role changes that a node has accepted.

A restore or a reorganisation can take such a *decision* off the chain. `administering.lost_decisions` then names it.

    outbox/decisions/v1/NETWORK/TIME-ID.json    one decision; TIME is in Unix nanoseconds
    outbox/decisions/v1/NETWORK/ID.dismissed    exists once `outbox drop` has dismissed it
    outbox/decisions/v1/NETWORK/OLD-NEW.signed  exists if the batch or stage OLD was lost, and signed again as NEW
"""

import json
import logging
import os
import time
from collections.abc import AsyncIterator, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING, Final, Self

from facechain.client.base.asyncio_bridge import in_thread
from facechain.client.base.errors import CheckFailedError, ClientError
from facechain.consensus.base.bounded_json import parse_json
from facechain.consensus.base.errors import DecodeError
from facechain.consensus.base.hashing import sha256
from facechain.consensus.payloads import KeyRotate, Retract, RoleApproval, RoleProposal
from facechain.consensus.reinstatement import split_targets
from facechain.consensus.statement import Statement
from facechain.consensus.withhold_or_erase_requests import Erasure
from facechain.system.files.atomic_write import write_durably

from .archive import with_archived
from .sequence_numbers import status_if_held
from .store import Outbox, shared_outbox

if TYPE_CHECKING:
    from facechain.client.base.low_level_client import NodeApi

FOLDER: Final = "decisions/v1"
Change = Retract | Erasure | RoleProposal | RoleApproval | KeyRotate
_ID: Final = "[0-9a-f]" * 64
_DAMAGED: Final = (DecodeError, CheckFailedError, ValueError, LookupError, TypeError)

_log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True, kw_only=True)
class SentDecision:
    """One statement that changes what is valid, served or allowed."""

    id: bytes
    author: bytes
    change: Change
    """For an approval, this is what its proposal asks for, if the node could tell."""
    is_approval: bool = False
    is_dismissed: bool = False
    is_only_marked: bool = False
    """Whether only a batch's marker is known, because the outbox has no record. The id is then no statement's."""

    @classmethod
    def of(cls, statement: Statement, proposal: Statement | None = None) -> Self | None:
        """Return the decision in a statement, or None if it is of another kind."""
        payload = (proposal or statement).decode_payload()
        change = Erasure.read(payload) or payload
        if not isinstance(change, Change):
            return None
        return cls(id=statement.id, author=statement.author, change=change, is_approval=proposal is not None)


class SentDecisions:
    """The decisions that were sent to one network from one data directory."""

    def __init__(self, outbox: Path, network: bytes) -> None:
        self._outbox, self._network = Outbox(shared_outbox(outbox)), network
        self._folder = self._outbox.root / FOLDER / network.hex()

    async def record(self, client: NodeApi, statement: Statement) -> None:
        """Record an accepted statement if it is a decision. A failure is only logged, because the decision stands."""
        if (decision := SentDecision.of(statement)) is None:
            return
        content = {"statement": statement.encode().hex()}
        if isinstance(decision.change, RoleApproval):  # its proposal may be lost with it
            with suppress(ClientError):
                content["proposal"] = (await client.statement_bytes(decision.change.proposal)).hex()
        try:
            path = self._folder / f"{await in_thread(self._next_time_ns):020d}-{statement.id.hex()}.json"
            await in_thread(write_durably, path, json.dumps(content).encode() + b"\n")
        except OSError as error:
            _log.warning(
                "statement %s was sent, but could not be recorded in the outbox: %s",
                statement.id.hex(),
                error,
            )

    def note_new_id(self, old: bytes, new: bytes) -> None:
        """Record that a batch or stage was signed again, so that the decisions about it apply to the new id."""
        if self._folder.exists():
            for unsent in list(self._folder.glob(f"{old.hex()}-*.signed")):  # left by an interrupted run
                unsent.unlink(missing_ok=True)
            write_durably(self._folder / f"{old.hex()}-{new.hex()}.signed", b"")

    def oldest_first(self) -> list[SentDecision]:
        """Return all decisions, also the dismissed ones. Each names its batch or stage by the newest id."""
        pairs = (path.stem.split("-") for path in self._folder.glob(f"{_ID}-{_ID}.signed"))
        new_ids = {bytes.fromhex(old): bytes.fromhex(new) for old, new in pairs}
        saved = filter(None, map(_read, self._files()))
        recorded = [replace(item, change=_with_new_ids(item.change, new_ids)) for item in saved]
        changes = (item.change for item in recorded)
        known = {item.target for item in changes if isinstance(item, Retract) and item.record is None}
        dismissed = {path.stem for path in self._folder.glob("*.dismissed")}
        found = (*self._only_marked(known), *recorded)
        return [replace(item, is_dismissed=item.id.hex() in dismissed) for item in found]

    async def unconfirmed(self, client: NodeApi) -> AsyncIterator[SentDecision]:
        """Yield the decisions that wait for a block, newest first. The search ends at the first that is mined."""
        for decision in filter(None, map(_read, reversed(await in_thread(self._files)))):
            status = await status_if_held(client, decision.id)
            if status is None:
                continue
            if status.height is not None:
                return
            yield decision

    def _next_time_ns(self) -> int:
        """Return the time for a new file's name. It sorts after all others, even if the clock has been set back."""
        names = os.listdir(self._folder) if self._folder.exists() else []  # noqa: PTH208 - faster than pathlib
        last = max(
            (name[:20] for name in names if name.endswith(".json") and name[:20].isdecimal()), default="0"
        )
        return max(time.time_ns(), int(last) + 1)

    def _files(self) -> list[Path]:
        return sorted(self._folder.glob("[0-9]*.json"))

    def _only_marked(self, known: set[bytes]) -> Iterator[SentDecision]:
        for batch in with_archived(self._outbox):
            for marker in sorted(batch.path.glob("part-*-whole.withdrawn")):
                with suppress(*_DAMAGED):
                    part = bytes.fromhex(
                        (batch.receipt() or {})["parts"][int(marker.name.split("-")[1])]["id"]
                    )
                    if part not in known and batch.draft().network == self._network:
                        change = Retract(target=part, record=None, reason="withdrawn before")
                        yield SentDecision(
                            id=sha256(part), author=batch.draft().author, change=change, is_only_marked=True
                        )

    def dismiss(self, decision: bytes) -> None:
        write_durably(self._folder / f"{decision.hex()}.dismissed", b"")


def _with_new_ids(change: Change, new_ids: Mapping[bytes, bytes]) -> Change:
    def newest(statement: bytes) -> bytes:
        seen = set()
        while statement in new_ids and statement not in seen:
            seen.add(statement)
            statement = new_ids[statement]
        return statement

    match change:
        case Retract():
            return replace(change, target=newest(change.target))
        case Erasure():
            return replace(change, batch=newest(change.batch))
        case RoleProposal(targets=bytes(packed)):
            targets = {
                replace(item, statement=newest(item.statement)).encode() for item in split_targets(packed)
            }
            return replace(change, targets=b"".join(sorted(targets)))
    return change


def _read(path: Path) -> SentDecision | None:
    try:
        content = parse_json(path.read_bytes())
        statement = Statement.decode(bytes.fromhex(content["statement"]))
        proposal = Statement.decode(bytes.fromhex(content["proposal"])) if "proposal" in content else None
        return SentDecision.of(statement, proposal)
    except _DAMAGED:
        _log.warning("%s is damaged, so its statement was not checked; restore that file from a backup", path)
        return None


def dismiss_decision(outbox: Outbox, start: str) -> bytes | None:
    """Dismiss the only decision whose id begins with the digits `start`, and return that id. Otherwise return None."""
    networks = {bytes.fromhex(path.name) for path in (outbox.root / FOLDER).glob(_ID)}
    for batch in with_archived(outbox):
        with suppress(*_DAMAGED):
            if any(batch.path.glob("*.withdrawn")) and (network := batch.draft().network):
                networks.add(network)
    logs = [SentDecisions(outbox.root, network) for network in networks]
    found = {item.id: log for log in logs for item in log.oldest_first() if item.id.hex().startswith(start)}
    if len(found) != 1:
        return None
    decision, log = found.popitem()
    log.dismiss(decision)
    return decision
