"""Decides which of the authors' text a node shows. Every page, list and search asks this module.

The chain keeps every title, name and reason, and a node serves the signed statements and proofs that contain them.
Anywhere else, it leaves out the text of:

1. A statement that the operator has hidden by its id.
2. A batch that the operator has hidden, or whose images are all erased. As for the files, an erasure stays in force
   after a reorganisation.
3. The stages that such a batch was made from, unless a batch that is still shown builds on them too. A model and its
   training data must also have the batch's author, or anyone could hide another key's model by naming it.
4. An author's own measurements of a hidden model.
5. The withdrawals and attestations of anything hidden, and those of an erased image.

Calls read the store, so make them in an executor.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from threading import Lock
from typing import Final, cast

from facechain.consensus.audit.declared_image_kind import (
    COMPOSITE_DETAIL,
    COVERED_FACES_DETAIL,
    REPLACED_FACES_DETAIL,
)
from facechain.consensus.audit.extract_provenance import MEASUREMENTS, StageFact
from facechain.consensus.audit.judgement import JudgedClaim, Judgement, judgement_of
from facechain.consensus.audit.model_terms import (
    BUILT_IN_NAMES,
    CELEBA_GENERATORS,
    DECLARED_ORIGIN,
    TRAINED_FROM,
)
from facechain.consensus.audit.revocation import reasons_of
from facechain.consensus.enums_and_permissions import Kind, StageType
from facechain.consensus.payloads import AnyPayload, Attestation, Cancel, Retract, RoleProposal, Stage
from facechain.consensus.state import StateView
from facechain.consensus.statement import BatchHeader
from facechain.consensus.withhold_or_erase_requests import UNPUBLISHED_DETAIL, Erasure
from facechain.node.index.catalogue import DataSetEntry
from facechain.node.index.chain_index import ChainReader, Place, batch_references
from facechain.node.proofs.revocation_status import Withdrawals

HIDDEN_NAME: Final = "(hidden)"
"""Stands in for the name of a stage whose text is hidden."""

_FIXED_DETAILS: Final = frozenset(
    {
        COMPOSITE_DETAIL,
        COVERED_FACES_DETAIL,
        DECLARED_ORIGIN,
        REPLACED_FACES_DETAIL,
        UNPUBLISHED_DETAIL,
        *(("checkpoint_sha256", weights) for weights in CELEBA_GENERATORS),
        *(("start_sha256", weights) for weights in BUILT_IN_NAMES),
        *((TRAINED_FROM, name) for name in BUILT_IN_NAMES.values()),
    }
)
"""Details that are not the author's own words. They stay, because verdicts and binding terms depend on them."""
_SHARED_TYPES: Final = frozenset({StageType.TRAINING, StageType.DATASET})


@dataclass(frozen=True, slots=True, kw_only=True)
class _Batch:
    record_count: int
    sources: frozenset[bytes]
    """The ids of the stages whose text may be hidden with the batch."""


@dataclass(frozen=True, slots=True, kw_only=True)
class _Hidden:
    """What is hidden at one tip."""

    by_operator: frozenset[bytes] = frozenset()
    erased: Mapping[bytes, frozenset[int | None]] = field(default_factory=dict)
    """For each batch, the positions of its erased images. None means all of them."""
    statements: frozenset[bytes] = frozenset()
    """The ids under rules 1 and 2 of the module's docstring."""
    places: frozenset[Place] = frozenset()
    """Where those statements are on the chain."""
    absent: frozenset[bytes] = frozenset()
    """The ids of those statements, and of the batches in `erased`, that are not on the chain."""
    affected: frozenset[bytes] = frozenset()
    """The ids in `statements`, and those of the stages that may be hidden with them."""
    reasons: frozenset[tuple[bytes, Retract]] = frozenset()
    """The withdrawals that the operator has hidden, with their authors. Provenance knows them only in this form."""
    is_in_use: dict[bytes, bool] = field(default_factory=dict)
    """For the affected stages that were asked about, whether a batch that is shown builds on them."""


class HiddenText:
    """Removes the hidden text from what one snapshot of the chain is about to show."""

    def __init__(self, chain: ChainReader, hidden: _Hidden) -> None:
        self._chain, self._state, self._hidden = chain, StateView(chain.reader), hidden

    @property
    def by_operator(self) -> frozenset[bytes]:
        """The ids of the statements that the operator has hidden."""
        return self._hidden.by_operator

    def hidden_ids(self) -> list[bytes]:
        """Return the ids of the batches and stages whose text is hidden, apart from measurements."""
        return list(filter(self._hides_directly, self._hidden.affected))

    def hides(self, statement: bytes) -> bool:
        """Return whether the text of the batch or stage with this id is hidden."""
        if self._hides_directly(statement):
            return True
        entry = self._state.stage(statement) if self._hidden.statements else None
        if entry is None or entry.stage_type not in MEASUREMENTS:
            return False
        stage = _stage(self._chain, statement)
        return stage is not None and self._measures_hidden(statement, stage)

    def stage(self, statement: bytes, stage: Stage) -> Stage:
        """Return the stage with the id `statement` as it is shown."""
        if not self._hides_directly(statement) and not self._measures_hidden(statement, stage):
            return stage
        details = tuple(detail for detail in stage.details if detail in _FIXED_DETAILS)
        return replace(stage, name=HIDDEN_NAME, details=details)

    def payload[PayloadT: AnyPayload](self, statement: bytes, payload: PayloadT) -> PayloadT:
        """Return the payload of any statement as it is shown."""
        return cast("PayloadT", self._payload(statement, payload))

    def _payload(self, statement: bytes, payload: AnyPayload) -> AnyPayload:
        is_named = statement in self._hidden.by_operator
        match payload:
            case Stage():
                return self.stage(statement, payload)
            case Retract() if is_named or self._hides_notes_on(payload.target, payload.record):
                return replace(payload, reason="")
            case Attestation() if is_named or self._hides_notes_on(payload.batch, payload.record):
                return replace(payload, note="")
            case RoleProposal() | Cancel() if is_named and Erasure.read(payload) is None:
                return replace(payload, note="")
            case _:
                return payload

    def withdrawals(self, target: bytes, record: int | None, found: Withdrawals) -> Withdrawals:
        """Return the withdrawals of a statement, or of its image `record`, with the reasons that are shown."""
        if found and self._hides_notes_on(target, record):
            return tuple((author, "") for author, _ in found)
        hidden = self._hidden.reasons
        return tuple(
            (author, "" if (author, Retract(target=target, record=record, reason=text)) in hidden else text)
            for author, text in found
        )

    def title(self, title: str | None, header: BatchHeader, parts: Iterable[bytes]) -> str | None:
        """Return `title`, unless its stage or all these parts of its batch are hidden. `header` is that of the first."""
        is_hidden = self._hides_directly(header.clustering) or self._hidden.statements.issuperset(parts)
        return None if is_hidden else title

    def model_name(self, model: bytes, name: str | None) -> str | None:
        """Return `name`, unless the model with this id is hidden."""
        return None if self._hides_directly(model) else name

    def data_set(self, entry: DataSetEntry) -> DataSetEntry:
        """Return a data set as it is listed and searched."""
        first, affected = entry.parts[0], self._hidden.affected
        header = first.header
        if first.id not in affected and header.clustering not in affected and header.model not in affected:
            return entry
        parts = (part.id for part in entry.parts)
        title, model = self.title(entry.title, header, parts), self.model_name(header.model, entry.model)
        return entry if (title, model) == (entry.title, entry.model) else entry.with_text(title, model)

    def judgement(self, judgement: Judgement) -> Judgement:
        """Return the result of `judge` for an exact match without the hidden text. Its verdict stays the same."""
        claims = tuple(map(self._claim, judgement.claims))
        if judgement.primary is None or claims == judgement.claims:
            return judgement
        return judgement_of(claims, claims[judgement.claims.index(judgement.primary)])

    def fact(self, fact: StageFact) -> StageFact:
        """Return a stage of an image's provenance, with its withdrawals, as it is shown."""
        withdrawals = self.withdrawals(fact.id, None, fact.retractions)
        return replace(fact, stage=self.stage(fact.id, fact.stage), retractions=withdrawals)

    def _claim(self, claim: JudgedClaim) -> JudgedClaim:
        if (provenance := claim.provenance) is None:
            return claim
        shown = replace(
            provenance,
            stages=tuple(map(self.fact, provenance.stages)),
            batch_retractions=self.withdrawals(provenance.batch, None, provenance.batch_retractions),
            record_retractions=self.withdrawals(
                provenance.batch, provenance.record_index, provenance.record_retractions
            ),
        )
        signed = reasons_of(provenance)
        others = (reason for reason in claim.reasons if reason not in signed)
        return replace(claim, provenance=shown, reasons=(*reasons_of(shown), *others))

    def _hides_notes_on(self, target: bytes, record: int | None) -> bool:
        return record in self._hidden.erased.get(target, ()) or self.hides(target)

    def _hides_directly(self, statement: bytes) -> bool:
        hidden = self._hidden
        if statement in hidden.statements:
            return True
        if statement not in hidden.affected:
            return False
        if statement not in hidden.is_in_use:
            hidden.is_in_use[statement] = self._is_in_use(statement)
        return not hidden.is_in_use[statement]

    def _is_in_use(self, stage: bytes) -> bool:
        """Return whether a batch that is shown names this stage, or one that was made from it."""
        chain, seen = self._chain, {stage}
        # The search is depth-first and lazy, because a stage may be an input of every round of a producer.
        waiting = [iter([stage])]
        while waiting:
            used = next(waiting[-1], None)
            if used is None:
                waiting.pop()
            elif not self._hidden.places.issuperset(chain.naming(used, Kind.IMAGE_BATCH)):
                return True
            else:
                seen.add(used)
                later = (chain.header_at(place)[0] for place in chain.naming(used, Kind.STAGE))
                waiting.append(item for item in later if item not in seen)
        return False

    def _measures_hidden(self, statement: bytes, stage: Stage) -> bool:
        """Return whether a stage measures its author's hidden model. While either is pending, any author counts."""
        if stage.stage_type not in MEASUREMENTS:
            return False
        own = self._state.stage(statement)
        models = map(self._state.stage, filter(self._hides_directly, stage.inputs))
        return any(own is None or model is None or model.author == own.author for model in models)


class HiddenTextIndex:
    """Keeps what is hidden until the tip or the operator's list changes. Thread-safe."""

    def __init__(self) -> None:
        self._lock = Lock()
        self._erasures_read = 0
        self._erased: dict[bytes, frozenset[int | None]] = {}
        self._batches: dict[bytes, _Batch] = {}
        """The batches that are hidden or have an erased image. An id fixes these facts, so none goes stale."""
        self._tip = b""
        self._hidden = _Hidden()

    def at(self, chain: ChainReader, by_operator: frozenset[bytes]) -> HiddenText:
        """Return the rule for one snapshot. `by_operator` has the ids of the statements that the operator has hidden."""
        with self._lock:
            if (self._tip, self._hidden.by_operator) != (chain.tip_hash(), by_operator):
                is_valid = self._hidden.by_operator == by_operator and self._is_only_longer(chain)
                self._hidden = self._extended() if is_valid else self._read(chain, by_operator)
                self._tip = chain.tip_hash()
            return HiddenText(chain, self._hidden)

    def _is_only_longer(self, chain: ChainReader) -> bool:
        """Return whether `chain` continues the last one, with no new erasure and no hidden statement newly mined."""
        last = chain.sealed_header(self._tip) if self._tip else None
        if last is None or chain.block_hash(last.height) != last.hash:
            return False
        return not chain.erasures_since(self._erasures_read) and not any(
            map(chain.place_of, self._hidden.absent)
        )

    def _extended(self) -> _Hidden:
        """Return what is hidden on a longer chain. New blocks can put a stage to use, but cannot end its use."""
        in_use = (stage for stage, is_used in self._hidden.is_in_use.copy().items() if is_used)
        return replace(self._hidden, is_in_use=dict.fromkeys(in_use, True))

    def _read(self, chain: ChainReader, by_operator: frozenset[bytes]) -> _Hidden:
        for request in chain.erasures_since(self._erasures_read):
            batch, record = request.erasure.batch, request.erasure.record
            self._erased[batch] = self._erased.get(batch, frozenset()) | {record}
            self._erasures_read += 1
        statements = by_operator | {batch for batch in self._erased if self._is_all_erased(chain, batch)}
        batches = filter(None, (self._batch(chain, statement) for statement in statements))
        places = {item: chain.place_of(item) for item in (*statements, *self._erased)}
        return _Hidden(
            by_operator=by_operator,
            erased=dict(self._erased),
            statements=statements,
            places=frozenset(filter(None, map(places.get, statements))),
            absent=frozenset(item for item, place in places.items() if place is None),
            affected=statements.union(*(batch.sources for batch in batches)),
            reasons=_withdrawals_among(chain, [item for item in by_operator if item not in self._batches]),
        )

    def _is_all_erased(self, chain: ChainReader, statement: bytes) -> bool:
        erased = self._erased[statement]
        if None in erased:
            return True
        batch = self._batch(chain, statement)
        return batch is not None and all(record in erased for record in range(batch.record_count))

    def _batch(self, chain: ChainReader, statement: bytes) -> _Batch | None:
        if statement not in self._batches and (place := chain.place_of(statement)) is not None:
            header = chain.header_at(place)[1]
            if header.batch is not None:
                sources = _sources(chain, header.batch, header.author)
                self._batches[statement] = _Batch(record_count=header.batch.record_count, sources=sources)
        return self._batches.get(statement)


def _sources(chain: ChainReader, header: BatchHeader, author: bytes) -> frozenset[bytes]:
    """Return the ids of the stages that a batch was made from, except the models and training data of other keys."""
    state, found, waiting = StateView(chain.reader), set[bytes](), list(batch_references(header))
    while waiting:
        statement = waiting.pop()
        entry = state.stage(statement)
        if entry is None or entry.kind is not Kind.STAGE or statement in found:
            continue
        if entry.stage_type in _SHARED_TYPES and entry.author != author:
            continue
        found.add(statement)
        if (stage := _stage(chain, statement)) is not None:
            waiting += stage.inputs
    return frozenset(found)


def _stage(chain: ChainReader, statement: bytes) -> Stage | None:
    stored = chain.statement(statement)
    payload = None if stored is None else stored[1].decode_payload()
    return payload if isinstance(payload, Stage) else None


def _withdrawals_among(chain: ChainReader, ids: Sequence[bytes]) -> frozenset[tuple[bytes, Retract]]:
    statements = (statement for _, statement in filter(None, map(chain.statement, ids)))
    return frozenset(
        (item.author, Retract.decode(item.payload)) for item in statements if item.kind is Kind.RETRACT
    )
