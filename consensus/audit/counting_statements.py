"""Decides which withdrawals and attestations in a proof file still count.

A withdrawal stops counting when administrators reinstate its target, and an attestation when they dispute its
key. Since protocol version 3, a proof file has the state entries that show both. A node can therefore neither
invent a reinstatement nor leave out a withdrawal that followed one.

Source: ``docs/formats.md``, section "Proof of registration".
"""

from collections.abc import Callable, Iterable, Iterator
from typing import Final

from facechain.consensus.base.encoding import as_bytes
from facechain.consensus.base.errors import ProofError
from facechain.consensus.base.kv import Bucket
from facechain.consensus.enums_and_permissions import Kind, Role
from facechain.consensus.payloads import Retract, Stage
from facechain.consensus.reinstatement import ImageWithdrawals
from facechain.consensus.state import RoleEntry, StageEntry
from facechain.consensus.statement import ABSENT, Statement
from facechain.consensus.upgrade import has_v3_rules

from .proof_file_format import Evidence
from .state_proof import EntryProof, check_entry, check_role_entry

LINEAGE_PROVEN_MAX: Final = 12
"""How many of the stages behind a batch a proof file must show, nearest first, so that a node cannot hide them.

That many fit into a file with one withdrawal each, beside the withdrawals of the image and the batch.
"""


def disputed_since(roles: Iterable[RoleEntry], height: int) -> int | None:
    """Return the block height from which a key counts as compromised, if that affects block ``height``.

    `roles` are the chain state's entries for the key's roles, in which administrators record a compromise.
    Return None if the key is not compromised, or only from a later block.
    """
    earliest = min((role.suspect_since for role in roles if role.suspect_since is not None), default=None)
    return earliest if earliest is not None and earliest <= height else None


def role_entries_in(proofs: Iterable[EntryProof]) -> list[RoleEntry]:
    """Decode the role entries that `proofs` show to exist."""
    return [RoleEntry.decode(proof.value) for proof in proofs if proof.value is not None]


def lineage(batch: Statement, find_stage: Callable[[bytes], Statement | None]) -> list[bytes]:
    """Return the ids of the nearest statements that a batch was made from, breadth first.

    `find_stage` returns the stage with an id, or None if there is none, as for an input that is a batch.
    """
    header = batch.header.batch
    waiting = [] if header is None else [header.model, header.clustering, header.filter]
    found: list[bytes] = []
    while waiting and len(found) < LINEAGE_PROVEN_MAX:
        reference = waiting.pop(0)
        if reference != ABSENT and reference not in found:
            found.append(reference)
            if (stage := find_stage(reference)) is not None:
                waiting += Stage.decode(stage.payload).inputs
    return found


def stage_ids(evidence: Evidence) -> list[bytes]:
    """Return the keys of the entries in `RelatedEntries.stages`: the batch's lineage, and every stage in the file."""
    shown = {statement.id: statement for statement in _of_kind(evidence, Kind.STAGE)}
    return sorted({*shown, *lineage(evidence.batch.statement, shown.get)})


def attesting_keys(evidence: Evidence) -> list[bytes]:
    """Return the keys whose roles are in `RelatedEntries.attesters`."""
    return sorted({statement.author for statement in _of_kind(evidence, Kind.ATTESTATION)})


def check_related_entries(evidence: Evidence) -> None:
    """Raise ProofError unless the evidence proves the status of its stages and attesting keys, if its version can."""
    entries, roots, version = evidence.entries, evidence.sub_roots, evidence.anchor.header.version
    if has_v3_rules(version) != (entries is not None):
        wanted = "some" if entries is None else "none"
        raise ProofError("related entries", expected=f"{wanted} under version {version}", got="the opposite")
    if entries is None:
        return
    ids, keys = stage_ids(evidence), attesting_keys(evidence)
    if (len(entries.stages), len(entries.attesters)) != (len(ids), len(keys)):
        raise ProofError(
            "related entries",
            expected=f"those of {len(ids)} stages and {len(keys)} keys",
            got=f"{len(entries.stages)} and {len(entries.attesters)}",
        )
    for reference, proof in zip(ids, entries.stages, strict=True):
        check_entry(roots, Bucket.STAGES, reference, proof)
    for key, proofs in zip(keys, entries.attesters, strict=True):
        for role, proof in zip(Role, proofs, strict=True):
            check_role_entry(roots, role, key, proof)
    _check_stages_shown(evidence)


def _check_stages_shown(evidence: Evidence) -> None:
    """Raise ProofError if the file lacks a stage of the lineage, or the withdrawal of a stage that is withdrawn."""
    shown = {statement.id for statement in _of_kind(evidence, Kind.STAGE)}
    withdrawn = {
        Retract.decode(item.payload).target
        for item in counting_statements(evidence)
        if item.kind is Kind.RETRACT
    }
    for reference, entry in _stage_entries(evidence).items():
        if entry.kind is not Kind.STAGE:
            continue
        if reference not in shown:
            raise ProofError("provenance", expected=f"stage {reference.hex()}", got="nothing")
        if entry.retracted_height and reference not in withdrawn:
            raise ProofError(
                "provenance", expected=f"the withdrawal of stage {reference.hex()}", got="nothing"
            )


def reinstated_heights(evidence: Evidence) -> dict[tuple[bytes, int | None], int]:
    """Return when the image, its batch and its stages were last reinstated, by (statement id, record number).

    Targets that were never reinstated are left out.
    """
    if evidence.entries is None or evidence.counts is None:
        return {}
    batch = evidence.batch.statement.id
    whole = {**_stage_entries(evidence), batch: _stage_entry(evidence.batch_entry)}
    image = ImageWithdrawals.decode(evidence.counts.withdrawn.value)
    found: dict[tuple[bytes, int | None], int] = {(batch, evidence.record.index): image.heights.reinstated}
    found |= {(reference, None): entry.heights.reinstated for reference, entry in whole.items()}
    return {target: height for target, height in found.items() if height}


def counting_statements(evidence: Evidence) -> Iterator[Statement]:
    """Yield the file's related statements, except for undone withdrawals and attestations by disputed keys."""
    for proof in evidence.statements:
        if _counts(evidence, proof.statement, evidence.blocks[proof.block].sealed.height):
            yield proof.statement


def _counts(evidence: Evidence, statement: Statement, height: int) -> bool:
    if statement.kind is Kind.RETRACT:
        payload = Retract.decode(statement.payload)
        return height >= reinstated_heights(evidence).get((payload.target, payload.record), 0)
    if statement.kind is Kind.ATTESTATION and evidence.entries is not None:
        proofs = dict(zip(attesting_keys(evidence), evidence.entries.attesters, strict=True))
        return disputed_since(role_entries_in(proofs[statement.author]), height) is None
    return True


def later_signers(evidence: Evidence, author: bytes, administrators: Iterable[bytes]) -> set[bytes]:
    """Return the keys whose withdrawal of a statement by `author` a file may carry without the block that has it.

    Nothing dates such a withdrawal. Since protocol version 3 it therefore needs a checkpoint to come after,
    and the batch's author must still have a role there. Otherwise a node could pass off a thief's undone
    withdrawal as a new one.
    """
    if evidence.entries is None:
        return {author, *administrators}
    if not evidence.links:
        return set()
    has_role = any(entry.is_open for entry in role_entries_in(evidence.author_roles))
    is_revoked = author == evidence.batch.statement.author and not has_role
    return {*administrators} if is_revoked else {author, *administrators}


def _of_kind(evidence: Evidence, kind: Kind) -> Iterator[Statement]:
    return (proof.statement for proof in evidence.statements if proof.statement.kind is kind)


def _stage_entries(evidence: Evidence) -> dict[bytes, StageEntry]:
    proofs = () if evidence.entries is None else evidence.entries.stages
    return dict(zip(stage_ids(evidence), map(_stage_entry, proofs), strict=True))


def _stage_entry(proof: EntryProof) -> StageEntry:
    return StageEntry.decode(as_bytes(proof.value, "stage entry"))
