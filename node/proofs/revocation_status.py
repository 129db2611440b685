"""Determines whether images, batches and production steps (stages, such as training) are withdrawn or disputed.

The node has validated its blocks, so it reads the facts directly instead of verifying proofs.
`consensus.audit.combine_registrations` then draws the same conclusion as in an audit.
"""

from collections import deque
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from functools import cached_property
from typing import Final, Protocol

from facechain.consensus.audit.batch_image_status import status_in_batch
from facechain.consensus.audit.combine_registrations import (
    LocalRegistration,
    Outcome,
    Result,
    author_label,
    outcome_of,
    result_of,
)
from facechain.consensus.audit.counting_statements import disputed_since
from facechain.consensus.audit.extract_provenance import StageFact, retractions_of, stage_facts
from facechain.consensus.audit.proof_file_format import MAX_STATEMENTS
from facechain.consensus.audit.revocation import Reason, RevocationFacts, reasons_of, reasons_of_statement
from facechain.consensus.enums_and_permissions import PERMISSIONS, Kind, StageType
from facechain.consensus.payloads import Stage
from facechain.consensus.state import StateView
from facechain.consensus.statement import ABSENT, BatchHeader, Statement
from facechain.node.index.chain_index import ChainReader, Place, RecordPlace, batch_references
from facechain.node.index.errors import RowDamaged

from .key_names import names_of
from .related_statements import PlacedStatement, RelatedStatements

REGISTRATIONS_MAX: Final = 16
"""If an image was registered many times, only this many of the registrations, the oldest, decide its status.

Audits have the same limit.
"""

type Withdrawals = tuple[tuple[bytes, str], ...]
"""The author and the reason of each withdrawal."""


class TextFilter(Protocol):
    """Removes the text that a node does not show."""

    def withdrawals(self, target: bytes, record: int | None, found: Withdrawals) -> Withdrawals:
        """Return the withdrawals of a statement, or of its image `record`, as they are shown."""

    def fact(self, fact: StageFact) -> StageFact:
        """Return a stage and its withdrawals as they are shown."""


@dataclass(frozen=True, slots=True)
class _BatchFacts:
    """What is known about a batch for deciding whether its images are withdrawn or disputed.

    `facts` has what concerns all its images alike, such as the status of its author's key. `withdrawals` is
    keyed by an image's index, or by None for the whole batch.
    """

    id: bytes
    facts: RevocationFacts
    withdrawals: Mapping[int | None, tuple[PlacedStatement, ...]]


class RevocationReader:
    """Finds out whether registrations are withdrawn or disputed, in one snapshot of the chain.

    Facts that apply to all images of a batch are read only once.
    """

    def __init__(self, chain: ChainReader, state: StateView, text: TextFilter | None = None) -> None:
        """`state` is the state at the tip of `chain`. The store snapshot that `chain` reads must stay open.

        Without `text`, reasons and stages are as they were signed, and must not be shown.
        """
        self._text = text
        self._chain = chain
        self._state = state
        self._mentions = RelatedStatements(chain)
        self._batches: dict[Place, _BatchFacts | None] = {}
        self._stage_facts: dict[tuple[tuple[bytes, ...], bytes], tuple[StageFact, ...]] = {}

    def of_pixels(self, pixel_hash: bytes) -> Outcome | None:
        """Return the verdict on the image with this pixel hash, combining the verdicts on its oldest registrations.

        Returns None if the image is not registered, or if its first registration was pruned.
        """
        places = self._chain.claims_of_pixels(pixel_hash, limit=REGISTRATIONS_MAX)
        names = self._names if len(places) > 1 else {}
        found = []
        for place in places:
            reasons, batch = self.of_record(place), self._batches[place.place]
            if reasons is not None and batch is not None:
                author = author_label(batch.facts.author, names.get(batch.facts.author))
                found.append(LocalRegistration(reasons=reasons, author=author))
            elif not found:
                break
        return outcome_of(found) if found else None

    @cached_property
    def _names(self) -> dict[bytes, str]:
        return names_of(self._chain, self._state)

    def in_list(self, place: RecordPlace, pixel_hash: bytes) -> Result:
        """Return whether the image at `place` is verified, withdrawn or disputed as an image of its batch."""
        outcome = self.of_pixels(pixel_hash) if self._is_shared(pixel_hash) else None
        return status_in_batch(self.of_record(place) or (), () if outcome is None else outcome.reasons)

    def _is_shared(self, pixel_hash: bytes) -> bool:
        return len(self._chain.claims_of_pixels(pixel_hash, limit=2)) > 1

    def _batch(self, place: Place) -> _BatchFacts | None:
        if place not in self._batches:
            self._batches[place] = self._read_batch(place)
        return self._batches[place]

    def of_record(self, place: RecordPlace) -> tuple[Reason, ...] | None:
        """Return the reasons why a registration is revoked (empty if it is valid), or None if its batch was pruned."""
        batch = self._batch(place.place)
        if batch is None:
            return None
        mine = self._shown(
            (item for _, item in batch.withdrawals.get(place.record, ())), batch.id, place.record
        )
        reinstated = self._state.reinstated_height(batch.id, place.record)
        return reasons_of(replace(batch.facts, record_retractions=mine, record_reinstated_height=reinstated))

    def of_statement(self, statement: bytes) -> tuple[Reason, ...]:
        """Return the reasons why a batch or a production step (such as training) is revoked.

        Other kinds of statement have none. `statement` is the id.
        """
        entry = self._state.stage(statement)
        if entry is None:
            return ()
        found = self._statement(statement)
        stages: tuple[StageFact, ...] = ()
        stage_type = None
        if entry.kind is Kind.STAGE:
            stage_type = StageType(entry.stage_type)
            payload = None if found is None else found.decode_payload()
            if isinstance(payload, Stage):
                stages = self._stages(payload.inputs, statement)
        elif found is not None:
            stages = self._stages_of_batch(found)
        return reasons_of_statement(self._facts(statement, stages), stage_type)

    def of_batch(self, batch: bytes, header: BatchHeader, *, measurements: bool) -> tuple[Reason, ...]:
        """Return the reasons why a batch is revoked, even if it was pruned.

        With `measurements`, they include notes on withdrawn measurements of its model. Those cannot change the
        result.
        """
        stages = self._stages(batch_references(header), header.model if measurements else ABSENT)
        return reasons_of_statement(self._facts(batch, stages), None)

    def result_of_batch(self, batch: bytes, header: BatchHeader) -> Result:
        """Return whether a batch is verified, withdrawn or disputed."""
        return result_of(self.of_batch(batch, header, measurements=False))

    def sources_of(self, header: BatchHeader, *, measurements: bool = False) -> tuple[StageFact, ...]:
        """Return the stages that a batch refers to, directly or through other stages.

        With `measurements`, the stages that measure the batch's model are included.
        """
        return self._stages(batch_references(header), header.model if measurements else ABSENT)

    def _read_batch(self, place: Place) -> _BatchFacts | None:
        statement = self._chain.brief_statement_at(place)
        if statement is None or statement.header.batch is None:
            return None
        facts = self._facts(statement.id, self._stages_of_batch(statement))
        return _BatchFacts(statement.id, facts, self._mentions.placed_withdrawals(statement.id))

    def _facts(self, statement: bytes, stages: tuple[StageFact, ...]) -> RevocationFacts:
        entry = self._state.stage(statement)
        if entry is None:
            raise RowDamaged(f"state of statement {statement.hex()}")
        roles = (self._state.role(role, entry.author) for role in sorted(PERMISSIONS[entry.kind]))
        return RevocationFacts(
            author=entry.author,
            batch_retractions=self._retractions(statement) if entry.retracted_height else (),
            retracted_height=entry.retracted_height,
            stages=stages,
            disputed_since=disputed_since(roles, entry.height),
            batch_reinstated_height=entry.heights.reinstated,
        )

    def _retractions(self, statement: bytes) -> Withdrawals:
        return self._shown((item for _, item in self._mentions.retractions(statement)), statement, None)

    def _shown(self, statements: Iterable[Statement], target: bytes, record: int | None) -> Withdrawals:
        found = retractions_of(statements, target, record)
        return found if self._text is None else self._text.withdrawals(target, record, found)

    def _stages_of_batch(self, statement: Statement) -> tuple[StageFact, ...]:
        batch = statement.header.batch
        return (
            () if batch is None else self._stages((batch.model, batch.clustering, batch.filter), batch.model)
        )

    def _stages(self, named: tuple[bytes, ...], model: bytes) -> tuple[StageFact, ...]:
        """Describe the production steps (such as training) with the ids `named`, including any withdrawals of them.

        The result also covers the earlier steps that they build on, directly or indirectly, and the steps
        that evaluate the generator `model`.
        """
        if (named, model) not in self._stage_facts:
            found = self._inputs(named)
            entry = self._state.stage(model)
            if entry is not None:
                own, others = self._mentions.measurements(model, entry.author)
                found |= {item.id: item for _, item in (*own, *others)}
            related = [*found.values(), *self._withdrawals_of(found)]
            facts = stage_facts(related, named, model, self._state.reinstated_height)
            self._stage_facts[named, model] = (
                facts if self._text is None else tuple(map(self._text.fact, facts))
            )
        return self._stage_facts[named, model]

    def _inputs(self, named: Iterable[bytes]) -> dict[bytes, Statement]:
        found: dict[bytes, Statement] = {}
        waiting = deque(item for item in named if item != ABSENT)
        while waiting and len(found) < MAX_STATEMENTS:
            wanted = waiting.popleft()
            statement = None if wanted in found else self._statement(wanted)
            payload = None if statement is None else statement.decode_payload()
            if statement is not None and isinstance(payload, Stage):
                found[wanted] = statement
                waiting.extend(payload.inputs)
        return found

    def _withdrawals_of(self, stages: Iterable[bytes]) -> Iterable[Statement]:
        for stage in stages:
            entry = self._state.stage(stage)
            if entry is not None and entry.retracted_height:
                yield from (item for _, item in self._mentions.retractions(stage))

    def _statement(self, statement: bytes) -> Statement | None:
        """Return a statement that is known to be on the chain, or None if it was pruned. A batch may lack its payload."""
        place = self._chain.place_of(statement)
        if place is None:
            raise RowDamaged(f"index entry of statement {statement.hex()}")
        return self._chain.brief_statement_at(place)
