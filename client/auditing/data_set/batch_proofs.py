"""Reads and verifies the proof files of batches, and chooses the one for a batch folder."""

import posixpath
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

from facechain.client.auditing.image.bulk_audit import ImageProblem
from facechain.client.auditing.image.proof_files import NoProof, Proof
from facechain.client.auditing.image.registration_evidence import genesis_of
from facechain.client.auditing.trust.header_chain import read_trusted_headers
from facechain.client.auditing.trust.untrusted_chain import other_network_error
from facechain.client.base.errors import CheckFailedError, ClientError, UsageError
from facechain.client.batch.batch_rejection import BatchRejected
from facechain.consensus.audit.batch_evidence import (
    MAX_BATCH_PROOF_BYTES,
    BatchEvidence,
    BatchPart,
    PartEvidence,
    RegisteredBatch,
    verify_batch,
)
from facechain.consensus.audit.batch_versions import FILE_LIST_DETAIL, version_key
from facechain.consensus.audit.combine_registrations import Result, result_of
from facechain.consensus.audit.judgement import TrustAnchors, other_network
from facechain.consensus.base.errors import ConsensusError, DecodeError
from facechain.consensus.base.steps import Command, Step
from facechain.consensus.payloads import Stage
from facechain.media.dataset.forms import holds_many
from facechain.media.dataset.reader import Contents, DataSet, open_data_set
from facechain.media.files.listed_paths import OWN_LIST, OWN_PROOF, listed_folders
from facechain.system.errors import FileRejected
from facechain.system.files.file_sources import read_path
from facechain.system.files.unreadable_forms import why_unreadable

from .batch_download import portable_batch
from .claimed_batch import is_fetched_part, named_in, own_proof_in, packed_records, records_in
from .results import BatchAudit, DataSetAudit

if TYPE_CHECKING:
    from facechain.client.auditing.trust.node_and_network import NodeAndNetwork
    from facechain.client.base.low_level_client import NodeApi

_SAVE_IT = Step("save a proof file with ", Command("facechain audit FOLDER --proof FILE"))


@dataclass(frozen=True, slots=True, kw_only=True)
class ProofReader:
    """Verifies proof files against what the auditor trusts."""

    trust: NodeAndNetwork
    given: Sequence[Path | bytes] = ()
    """The files that the user named, or their bytes."""
    headers: Path | None = None
    on_proof: Callable[[RegisteredBatch, str], object] = lambda _batch, _name: None
    """Called with each verified batch, and the name of its file."""
    remembers: bool = True
    """Whether a proof's newer checkpoint is saved in the trust store."""

    def read(self, data_set: DataSet) -> list[RegisteredBatch]:
        """Return the batches of the given proofs or, if there are none, of those inside a data set.

        Several proofs of one batch are merged. A valid proof inside the data set also adds to a given one.

        Raises:
            UsageError: there is no proof, or a file is malformed.
            CheckFailedError: a proof is invalid.
        """
        contents = data_set.divide(())[1]
        given, inside = [self.read_one(proof) for proof in self.given], []
        for name in contents.proof_files():
            try:
                inside.append(
                    self._verify(contents.subject_prefix + name, contents.read(name, MAX_BATCH_PROOF_BYTES))
                )
            except ClientError:
                if not given:
                    raise
        if not (given or inside):
            raise UsageError(f"{data_set.path} contains no proof file, and none was given", advice=_SAVE_IT)
        return merge_proofs(given or inside, inside if given else ())

    def read_one(self, proof: Path | bytes) -> RegisteredBatch:
        """Verify one proof file, and return its batch. Raises the same errors as `read`."""
        if isinstance(proof, bytes):
            return self._verify("proof", proof)
        return self._verify(str(proof), read_path(str(proof), MAX_BATCH_PROOF_BYTES, BatchRejected))

    def read_only_batch(self, proof: Path | bytes) -> RegisteredBatch:
        """Return the single batch that a proof file or an archive proves. Raises the same errors as `read`."""
        if isinstance(proof, bytes) or not holds_many(Path(proof)):
            return self.read_one(proof)
        with open_data_set(Path(proof), error=BatchRejected) as data_set:
            first, *others = self.read(data_set)
        if others:
            raise UsageError(
                f"{proof} holds the proofs of several batches", advice="unpack it and pass one of the proofs"
            )
        return first

    def _verify(self, name: str, data: bytes) -> RegisteredBatch:
        if (cause := why_unreadable(data)) is not None:
            raise UsageError(f"{name}: {cause}")
        try:
            evidence = BatchEvidence.decode(data)
        except DecodeError as error:
            raise UsageError(f"{name}: {error.what}", expected=error.expected, got=error.got) from error
        named = named_by(evidence)
        trust = self.trust if named is None else self.trust.of_proof(*named)
        trust_store, trusted = trust.trust_store, trust.trusted
        own = (
            TrustAnchors(network_id=trusted)
            if trust_store is None
            else trust_store.own(genesis_of(evidence.parts[0].evidence))
        )
        if self.headers is not None:
            chain = read_trusted_headers(
                self.headers, trusted, check_alone=partial(_verified, name, evidence, own)
            )
            own = own if chain is None else replace(own, headers=chain.client)
        batch = _verified(name, evidence, own)
        if trust_store is not None and self.remembers:
            trust_store.remember(batch.seen)
        self.on_proof(batch, name)
        return batch


def _verified(name: str, evidence: BatchEvidence, own: TrustAnchors) -> RegisteredBatch:
    try:
        return verify_batch(evidence, own)
    except ConsensusError as error:
        networks = other_network(
            evidence.parts[0].evidence.genesis,
            own.network_id,
            lambda named: bool(verify_batch(evidence, TrustAnchors(network_id=named))),
        )
        if networks is not None:
            raise other_network_error(name, networks) from error
        raise CheckFailedError(f"{name} is not valid: {error.message}") from error


def named_by(evidence: BatchEvidence) -> tuple[bytes, bytes] | None:
    """Return the ids of the batch and the network that a proof claims to be about. `verify_batch` confirms both."""
    first = evidence.parts[0].evidence
    genesis, statement = genesis_of(first), first.batch.statement
    if genesis is None or statement.header.batch is None:
        return None
    is_version = bool(version_key(claimed_details(evidence)))
    return statement.id if len(
        evidence.parts
    ) == 1 or is_version else statement.header.batch.group, genesis.network_id


def claimed_ids(folder: Contents) -> tuple[bytes, bytes] | None:
    """Return the batch id and the network id that a folder claims, or None.

    The ids come from the folder's registration file, or else from its own proof file.
    """
    if (named := named_in(folder)) is not None:
        return named.batch, named.network_id
    evidence = own_proof_in(folder)
    return None if evidence is None else named_by(evidence)


def claimed_details(evidence: BatchEvidence) -> tuple[tuple[str, str], ...]:
    """Return the details of the clustering stage in a proof that is not verified yet."""
    first = evidence.parts[0].evidence
    header = first.batch.statement.header.batch
    for stage in (proof.statement for proof in first.statements):
        if header is not None and stage.id == header.clustering:
            with suppress(DecodeError):
                return Stage.decode(stage.payload).details
    return ()


def lacks_own_list(contents: Contents) -> bool:
    """Return whether the file list was removed from files that `fetch` wrote.

    Call this for files that were not compared with a file list. It looks for a `facechain.fcproof` of a batch
    that has a file list. `fetch` writes that proof only together with the list.

    A folder that still has its list is skipped. Such a folder is among the loose files only if the node lacks
    its batch, which the audit reports separately.
    """
    for name in contents.proof_files():
        beside = posixpath.join(posixpath.dirname(name), OWN_LIST)
        if contents.location is None and beside in contents.names and listed_folders([beside]):
            continue
        with suppress(FileRejected, DecodeError):
            if posixpath.basename(name) == OWN_PROOF:
                evidence = BatchEvidence.decode(contents.read(name, MAX_BATCH_PROOF_BYTES))
                if FILE_LIST_DETAIL in dict(claimed_details(evidence)):
                    return True
    return False


def merge_proofs(
    proofs: Sequence[RegisteredBatch], further: Sequence[RegisteredBatch] = ()
) -> list[RegisteredBatch]:
    """Return each batch of `proofs` once, oldest first, with every withdrawal that these or `further` proofs know.

    No proof can undo what another shows, so the result does not depend on their order.
    """
    known: dict[tuple[bytes, bytes], list[tuple[BatchPart, PartEvidence]]] = {}
    for batch in (*proofs, *further):
        for part, evidence in zip(batch.parts, batch.evidence.parts, strict=True):
            known.setdefault((part.provenance.network_id, part.id), []).append((part, evidence))
    merged = {}
    for batch in proofs:
        network = batch.provenance.network_id
        parts, evidences = zip(*(_merge_part(known[network, part.id]) for part in batch.parts), strict=True)
        order = (batch.provenance.height, network, -len(parts), tuple(part.id for part in parts))
        merged[order] = RegisteredBatch(evidence=BatchEvidence(parts=evidences), parts=parts)
    return [merged[order] for order in sorted(merged)]


def _merge_part(proofs: Sequence[tuple[BatchPart, PartEvidence]]) -> tuple[BatchPart, PartEvidence]:
    """Merge the proofs of one part: keep the most serious result, and combine their withdrawn and erased images."""

    def rank(proof: tuple[BatchPart, PartEvidence]) -> tuple[bool, bool, bool, int, bytes]:
        claim, evidence = proof[0].claim, proof[1].evidence
        result = result_of(claim.reasons)
        is_trusted = claim.voucher is not None
        return (
            result is Result.WITHDRAWN,
            result is Result.DISPUTED,
            is_trusted,
            evidence.anchor.height,
            evidence.encode(),
        )

    if len(proofs) == 1:
        return proofs[0]
    part, evidence = max(proofs, key=rank)
    withdrawn = frozenset[int]().union(*(other.withdrawn for other, _ in proofs))
    erased = frozenset[int]().union(*(other.erased for other, _ in proofs))
    return replace(part, withdrawn=withdrawn, erased=erased), replace(
        evidence, withdrawn=withdrawn, erased=erased
    )


def choose_proof(folder: Contents, proofs: Sequence[RegisteredBatch], *, is_only: bool) -> RegisteredBatch:
    """Return the batch among `proofs` that a folder claims to be.

    If there is only one folder (`is_only`) and one proof, return that batch even if it does not match.

    Raises:
        UsageError: no proof matches the folder, or the proof lacks parts of its batch.
    """
    named, records = named_in(folder), records_in(folder)
    fitting = [
        batch for batch in proofs if named is not None and named.parts[0] in {part.id for part in batch.parts}
    ]
    fitting.sort(
        key=lambda batch: (
            named is not None and (batch.id, batch.provenance.network_id) != (named.batch, named.network_id)
        )
    )
    fitting += [batch for batch in proofs if records and packed_records(batch) == records]
    if not fitting and not (is_only and len(proofs) == 1):
        raise UsageError(f"none of the proof files matches the batch in {folder.path}", advice=_SAVE_IT)
    batch = (fitting or proofs)[0]
    count = batch.provenance.header.part_count
    if len(batch.parts) != count and not is_fetched_part(folder, batch.id):
        raise UsageError(
            f"the proof for {folder.path} covers only one of the batch's {count} parts", advice=_SAVE_IT
        )
    return batch


async def fetch_batch_proof(client: NodeApi, found: BatchAudit | DataSetAudit) -> Proof:
    """Fetch the proof file of the audited batch.

    Raises:
        NoProof: the audit did not cover exactly one batch, or found a fault that a proof file cannot show.
    """
    audits, loose = ((found,), None) if isinstance(found, BatchAudit) else (found.batches, found.loose)
    batches = [
        *(audit.batch for audit in audits),
        *(() if loose is None else (share.batch for share in loose.shares)),
    ]
    if len(batches) != 1 or (loose is not None and loose.unnamed_parts):
        raise NoProof(
            "a proof file can hold only one registered batch; save a separate proof for each batch, using its id"
        )
    problems = {
        *(name for audit in audits for name in audit.problems),
        *(() if loose is None else loose.failures),
    }
    if unseen := problems & {ImageProblem.NOT_REPRODUCED, ImageProblem.INVALID, ImageProblem.UNPROVEN}:
        results = " or ".join(repr(problem.value) for problem in sorted(unseen))
        raise NoProof(
            f"the audit did not pass, because some images have the result {results}. A proof file cannot "
            "record that, and would make the batch appear to have passed"
        )
    if not all(audit.is_list_true for audit in audits):
        raise NoProof(
            "the node's list of withdrawn and erased images does not match its proofs. The list may be wrong or may have "
            "changed during the audit, or the node may have pruned a proof; try again, or ask a node that keeps all blocks"
        )
    if batches[0].result is Result.UNVOUCHED and batches[0].seen is not None:
        raise NoProof(
            "the node's chain does not include the checkpoint that you saw earlier; ask another node"
        )
    evidence = (await portable_batch(client, batches[0])).evidence
    return Proof(content=evidence.encode(), awaits_checkpoint=not evidence.is_final)
