"""Verifies the proofs of further images of a batch, once that of one image has passed all checks.

Such proofs have the same bytes, except for the record and its counts, so only those need to be checked again. This
shortcut never rejects: anything unusual is left to `judgement.judge`, which stays the definition.
"""

from dataclasses import dataclass, replace
from functools import lru_cache
from typing import Final, NamedTuple, Self

from facechain.consensus.base import merkle
from facechain.consensus.base.encoding import unpack
from facechain.consensus.base.errors import ConsensusError
from facechain.consensus.enums_and_permissions import Kind
from facechain.consensus.image_records import Record
from facechain.consensus.state import attested_key, withdrawn_key

from .evidence_verification import Status, Subject, Verdict
from .extract_provenance import Provenance
from .judgement import JudgedClaim, Result
from .proof_file_format import MAX_EVIDENCE_BYTES, Counts, Evidence, RecordProof
from .state_proof import check_count

_SHARED_KINDS: Final = frozenset({Kind.STAGE, Kind.ROLE_PROPOSAL, Kind.ROLE_APPROVAL})
"""The kinds of statement that mean the same for every image of a batch."""

_SOUGHT_BYTES: Final = 16
"""A search for so few bytes is several times as fast as one for all that follows the record."""

_RUN_LEVELS: Final = 3
_RUN: Final = 2**_RUN_LEVELS


@dataclass(frozen=True, slots=True, kw_only=True)
class SharedProof:
    """A verified proof that says nothing about its own image but the record."""

    evidence: Evidence
    claim: JudgedClaim
    provenance: Provenance
    around_record: tuple[bytes, bytes]

    @classmethod
    def of(cls, evidence: Evidence, claim: JudgedClaim) -> Self | None:
        """Keep a proof with its result `claim`. Return None if that result may not hold for other images."""
        if claim.provenance is None or claim.result is not Result.VERIFIED or claim.reasons or evidence.later:
            return None
        if _has_counts(evidence.counts) or any(
            item.statement.kind not in _SHARED_KINDS for item in evidence.statements
        ):
            return None
        return cls(
            evidence=evidence,
            claim=claim,
            provenance=claim.provenance,
            around_record=evidence.around_record(),
        )

    def check(self, proof: bytes, pixel_hash: bytes | None) -> Sibling | None:
        """Verify the proof file of another image of the batch, which has `pixel_hash`. Return None if in doubt."""
        before, after = self.around_record
        if len(proof) > MAX_EVIDENCE_BYTES or not proof.startswith(before):
            return None
        end = proof.find(after[:_SOUGHT_BYTES], len(before))
        own, counts = proof[len(before) : end], proof[end + len(after) :]
        if not proof.startswith(after, end) or bool(counts) != (self.evidence.counts is not None):
            return None
        header = self.provenance.header
        try:
            item = RecordProof.of(unpack(own, max_bytes=MAX_EVIDENCE_BYTES))
            record = Record.decode(item.record)
            if pixel_hash != record.pixel_hash or (
                counts and not self._are_absent(counts, item.index, record)
            ):
                return None
            _check_inclusion(item, header.record_count, header.records_root)
        except ConsensusError:
            return None
        return Sibling(self, record, item.index, proof)

    def _are_absent(self, encoded: bytes, index: int, record: Record) -> bool:
        counts = _read_counts(encoded)
        roots, batch = self.evidence.sub_roots, self.provenance.batch
        check_count(roots, withdrawn_key(batch, index), counts.withdrawn)
        check_count(roots, attested_key(batch, index, record.pixel_hash), counts.attested)
        return not _has_counts(counts)


class Sibling(NamedTuple):
    """A verified proof of an image that nobody has withdrawn or attested, in a batch that has no problem."""

    shared: SharedProof
    record: Record
    record_index: int
    proof: bytes

    def claim(self, subject: Subject) -> JudgedClaim:
        """Return what `judge_claim` gives for this proof under the same trust anchors."""
        first = self.shared.claim
        provenance = replace(self.shared.provenance, record=self.record, record_index=self.record_index)
        return replace(
            first, provenance=provenance, verdict=restate_checks(first.verdict, provenance, subject)
        )


def _check_inclusion(item: RecordProof, size: int, root: bytes) -> None:
    """Do what `merkle.check_inclusion` does, but check the path above each run of eight records only once."""
    computed, index, path = merkle.leaf_hash(item.record), item.index, item.path
    if index | (_RUN - 1) >= size or len(path) < _RUN_LEVELS:  # the last run may be incomplete
        merkle.check_inclusion(leaf=computed, index=index, size=size, proof=path, root=root)
        return
    for level, sibling in enumerate(path[:_RUN_LEVELS]):
        pair = (sibling, computed) if index >> level & 1 else (computed, sibling)
        computed = merkle.node_hash(*pair)
    _check_run(leaf=computed, index=index // _RUN, size=-(-size // _RUN), proof=path[_RUN_LEVELS:], root=root)


_check_run = lru_cache(maxsize=4_096)(merkle.check_inclusion)
"""The roots of the runs are the leaves of a tree with the same root. Only checks that passed are remembered."""


@lru_cache(maxsize=1024)
def _read_counts(encoded: bytes) -> Counts:
    """Decode the proofs of an image's counts. Where a chain has few counts, many images have the same proofs."""
    return Counts.of(unpack(encoded, max_bytes=MAX_EVIDENCE_BYTES))


def _has_counts(counts: Counts | None) -> bool:
    return counts is not None and (counts.withdrawn.value, counts.attested.value) != (None, None)


def restate_checks(verdict: Verdict, provenance: Provenance, subject: Subject) -> Verdict:
    """Return the checks of a valid proof for another image of its batch, whose record the caller has verified.

    `subject` must have that record's pixel hash or file hash.
    """
    file, pixels, position, *others = verdict.layers
    record = provenance.record
    if subject.file_hash is None:
        file = replace(file, status=Status.SKIPPED, detail="no file given")
    elif subject.file_hash == record.file_hash:
        file = replace(file, status=Status.PASSED, detail=f"SHA-256 {record.file_hash.hex()}")
    else:
        detail = f"another file: registered {record.file_hash.hex()}, got {subject.file_hash.hex()}"
        file = replace(file, status=Status.DIFFERS, detail=detail)
    if subject.pixel_hash == record.pixel_hash:
        pixels = replace(pixels, status=Status.PASSED, detail=f"pixel hash {record.pixel_hash.hex()}")
    else:
        pixels = replace(pixels, status=Status.SKIPPED, detail="no pixels given")
    position = replace(
        position, detail=f"record {provenance.record_index} of {provenance.header.record_count}"
    )
    return replace(verdict, layers=(file, pixels, position, *others))
