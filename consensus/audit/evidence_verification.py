"""Verifies the evidence for a registered image offline, in a series of checks from the file to the chain.

The code and the JSON output call each check a *layer*. Nothing in the evidence is trusted: every part is
recomputed or checked against a hash or a signature. The evidence contains only a few headers, so passing all
checks does not show that this is the real chain. :mod:`.judgement` decides that from what the auditor already
trusts, such as its own block headers.

Source: ``docs/trust.md``, section "The checks".
"""

import itertools
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from enum import StrEnum
from functools import cached_property, lru_cache
from typing import Final

from facechain.consensus.base import merkle
from facechain.consensus.base.encoding import as_bytes
from facechain.consensus.base.errors import ConsensusError, ProofError
from facechain.consensus.base.kv import Bucket
from facechain.consensus.block import Header
from facechain.consensus.enums_and_permissions import PERMISSIONS, Kind, Role
from facechain.consensus.image_records import Record
from facechain.consensus.params import MEDIAN_TIME_SPAN, Genesis, read_known_genesis
from facechain.consensus.payloads import Retract
from facechain.consensus.proof_of_work import block_work
from facechain.consensus.state import CHECKPOINT_KEY, RoleEntry, StageEntry, attested_key, withdrawn_key
from facechain.consensus.state_transition import genesis_block
from facechain.consensus.statement import ABSENT, BatchHeader
from facechain.consensus.upgrade import has_v2_rules

from .checkpoint_chain import SeenLink
from .counting_statements import check_related_entries, counting_statements, later_signers
from .light_client import LightClient
from .proof_file_format import BlockProof, Evidence
from .proof_part_checks import (
    check_after_genesis,
    check_bits,
    check_in_body,
    check_linked,
    check_producer,
    check_proof_of_work,
    check_signed,
    check_signed_header,
    count_confirmations,
    read_checkpoint,
)
from .state_proof import (
    EntryProof,
    check_ancestor,
    check_count,
    check_entry,
    check_role_entry,
    check_sub_roots,
)

FILE_CHECK: Final = "file bytes"
"""Name of the check that compares the hash of the audited file with the registered one."""
PIXELS_CHECK: Final = "pixels"
"""Name of the check that compares the hash of the audited pixels with the registered one."""

WITHDRAWALS_SHOWN_MAX: Final = 4
"""Maximum number of withdrawals that a proof file has to show for one image, batch or provenance stage.

Several keys can withdraw the same registration. If more than this many did, the proof may leave out the rest.
The withdrawals that it shows must be signed by different keys.
"""


class Status(StrEnum):
    """The outcome of one check of the evidence."""

    PASSED = "passed"
    DIFFERS = "differs"
    """The file differs from the registered one. This is not a failure as long as the pixels are the same."""
    FAILED = "failed"
    SKIPPED = "skipped"
    """The check was not run, because its input was not given or an earlier check failed."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Layer:
    """The name and outcome of one check of the evidence."""

    name: str
    status: Status
    detail: str
    """A description of what the check verified. If it failed, this gives the expected and the actual value."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Subject:
    """The hashes of the image being audited. A hash that is None is not compared with the evidence."""

    pixel_hash: bytes | None = None
    file_hash: bytes | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class Verdict:
    """The outcomes of all checks of one proof, in the order in which they ran."""

    layers: tuple[Layer, ...]

    @property
    def failure(self) -> Layer | None:
        """The check that failed, or None if none did."""
        return next((layer for layer in self.layers if layer.status is Status.FAILED), None)

    @property
    def is_verified(self) -> bool:
        """Whether the proof passed every check that was run.

        A proof from an attacker's own chain can pass too, so the caller must still confirm that the chain is
        real.
        """
        return self.failure is None

    @property
    def is_recoded(self) -> bool:
        """Whether the image has the registered pixels but a different file, as after lossless re-encoding."""
        return self.is_verified and any(layer.status is Status.DIFFERS for layer in self.layers)

    def has_passed(self, name: str) -> bool:
        """Return whether the check with this name was run and passed."""
        return any(layer.name == name and layer.status is Status.PASSED for layer in self.layers)


def verify_evidence(
    evidence: Evidence,
    *,
    network_id: bytes | None = None,
    subject: Subject | None = None,
    headers: LightClient | None = None,
    seen: SeenLink | None = None,
) -> Verdict:
    """Run all checks on the evidence that an image is registered, stopping at the first failure.

    ``network_id`` is the network that the caller trusts. Without it, the network named in the evidence is
    used, and the result says so. ``headers`` is the caller's own chain of block headers; if it is given, the
    evidence's newest block must be on it. Bad evidence gives a failed check, not an exception.
    """
    return walk_layers(_EvidenceChecks(evidence, network_id, subject or Subject(), headers, seen), _LAYERS)


CheckOutcome = tuple[Status, str]
"""The return value of one check of a proof: its status (such as passed or failed) and a description."""


def walk_layers[ChecksT](
    walk: ChecksT, checks: Sequence[tuple[str, Callable[[ChecksT], CheckOutcome]]]
) -> Verdict:
    """Run the checks of a proof in order, and return their outcomes.

    `checks` are (name, function) pairs. Each function is called with `walk`, the object that holds the proof.
    Once a check returns FAILED or raises ConsensusError, the remaining ones are reported as skipped.
    """
    layers = []
    failed = False
    for name, check in checks:
        if failed:
            layers.append(Layer(name=name, status=Status.SKIPPED, detail="an earlier check failed"))
            continue
        try:
            status, detail = check(walk)
        except ConsensusError as error:
            status, detail = Status.FAILED, error.message
        failed = status is Status.FAILED
        layers.append(Layer(name=name, status=status, detail=detail))
    return Verdict(layers=tuple(layers))


class _EvidenceChecks:
    """The checks of one image's evidence. Each returns a status and a detail, or raises ConsensusError."""

    def __init__(
        self,
        evidence: Evidence,
        network_id: bytes | None,
        subject: Subject,
        headers: LightClient | None,
        seen: SeenLink | None,
    ) -> None:
        self.evidence = evidence
        self.trusted = network_id
        self.subject = subject
        self.headers = headers
        self.seen = seen
        self.block = evidence.blocks[0].sealed

    @cached_property
    def genesis(self) -> Genesis:
        """The decoded genesis, with its signatures verified."""
        return read_known_genesis(self.evidence.genesis)

    @property
    def batch(self) -> BatchHeader:
        """The batch fields from the signed header of the statement that registered the image."""
        batch = self.evidence.batch.statement.header.batch
        if batch is None:
            raise ProofError("batch", expected="an image-batch statement", got="another kind")
        return batch

    def record(self) -> Record:
        return Record.decode(self.evidence.record.record)

    def check_file(self) -> CheckOutcome:
        given, known = self.subject.file_hash, self.record().file_hash
        if given is None:
            return Status.SKIPPED, "no file given"
        if given == known:
            return Status.PASSED, f"SHA-256 {known.hex()}"
        if self.subject.pixel_hash is None:
            raise ProofError("file", expected=known.hex(), got=given.hex())
        # The pixel check decides: the same pixels in another file are a re-encoded copy.
        return Status.DIFFERS, f"another file: registered {known.hex()}, got {given.hex()}"

    def check_pixels(self) -> CheckOutcome:
        given, known = self.subject.pixel_hash, self.record().pixel_hash
        if given is None:
            return Status.SKIPPED, "no pixels given"
        if given != known:
            raise ProofError("pixel hash", expected=known.hex(), got=given.hex())
        return Status.PASSED, f"pixel hash {known.hex()}"

    def check_record(self) -> CheckOutcome:
        index, count = self.evidence.record.index, self.batch.record_count
        if index >= count:
            raise ProofError("record index", expected=f"below {count}", got=index)
        return Status.PASSED, f"record {index} of {count}"

    def check_batch_root(self) -> CheckOutcome:
        proof, batch = self.evidence.record, self.batch
        merkle.check_inclusion(
            leaf=merkle.leaf_hash(proof.record),
            index=proof.index,
            size=batch.record_count,
            proof=proof.path,
            root=batch.records_root,
        )
        return Status.PASSED, f"records root {batch.records_root.hex()}"

    def check_signature(self) -> CheckOutcome:
        statement = self.evidence.batch.statement
        if statement.payload:
            raise ProofError("batch", expected="the signed header alone", got="a payload with it")
        if not statement.has_valid_signature(self.genesis.network_id):
            raise ProofError("signature", expected=f"one by {statement.author.hex()}", got="another")
        return Status.PASSED, f"signed by {statement.author.hex()}"

    def check_authority(self) -> CheckOutcome:
        """Check that the image's author was allowed to register images, and that the chain recorded its batch."""
        header = self.evidence.batch.statement.header
        roles = sorted(PERMISSIONS[header.kind])
        entries = self.evidence.author_roles
        if len(entries) != len(roles):
            raise ProofError("author roles", expected=f"{len(roles)} entries", got=len(entries))
        height = self.block.height
        held = [
            role.label
            for role, proof in zip(roles, entries, strict=True)
            if self._role(role, header.author, proof).holds_at(height)
        ]
        if not held:
            wanted = " or ".join(role.label for role in roles)
            raise ProofError("authority", expected=f"role {wanted} at height {height}", got="none")
        entry = self._entry(Bucket.STAGES, self.evidence.batch.statement.id, self.evidence.batch_entry)
        stage = StageEntry.decode(as_bytes(entry, "batch entry"))
        if (stage.kind, stage.height, stage.author) != (Kind.IMAGE_BATCH, height, header.author):
            raise ProofError("batch entry", expected=f"this batch at height {height}", got=stage)
        return Status.PASSED, f"{', '.join(held)} at height {height}"

    def check_body(self) -> CheckOutcome:
        if self.evidence.batch.block != 0:
            raise ProofError("batch block", expected=0, got=self.evidence.batch.block)
        check_in_body(self.evidence.batch, self.block.header)
        return Status.PASSED, f"statement {self.evidence.batch.index} of {self.evidence.batch.count}"

    def check_header(self) -> CheckOutcome:
        """Check the block headers in the proof.

        All must be newer than the genesis. The block that registered the image and the proof's newest block
        must be signed by keys that may mine. The proof also has the headers just before the registering
        block; they must form an unbroken chain to it.
        """
        height, network_id = self.block.height, self.genesis.network_id
        for header in self._headers():
            check_after_genesis(header, self.genesis)
        for block in (*(proof.sealed for proof in self.evidence.blocks), self.evidence.anchor):
            check_signed_header(block, network_id)
        roots, anchor = self.evidence.sub_roots, self.evidence.anchor
        check_producer(roots, self.block, self.evidence.sealer_role)
        check_producer(roots, anchor, self.evidence.anchor_role, "seal of the anchor")
        line = (*self.evidence.ancestors, self.block.header)
        if len(line) - 1 != min(height, MEDIAN_TIME_SPAN):
            raise ProofError("ancestors", expected=min(height, MEDIAN_TIME_SPAN), got=len(line) - 1)
        for parent, child in itertools.pairwise(line):
            if child.previous != parent.hash or child.height != parent.height + 1:
                raise ProofError("ancestors", expected=child.previous.hex(), got=parent.hash.hex())
        sealer = self.block.header.producer.hex()
        return Status.PASSED, f"block {height} {self.block.hash.hex()}, mined by {sealer}"

    def check_work(self) -> CheckOutcome:
        """Check the proof of work of each header against the target that the header itself states.

        Whether that is exactly the right target cannot be checked without the whole chain.
        """
        params = self.genesis.params
        headers = {header.hash: header for header in self._headers() if header.height > 0}
        for header in headers.values():
            check_bits(header, params)
            check_proof_of_work(header)
        work = block_work(self.block.header.bits)
        return Status.PASSED, f"{work} hashes expected for the block, {len(headers)} headers checked"

    def _headers(self) -> tuple[Header, ...]:
        sealed = (*self.evidence.blocks, BlockProof(sealed=self.evidence.anchor, path=()))
        return (*self.evidence.ancestors, *(proof.sealed.header for proof in sealed))

    def check_chain(self) -> CheckOutcome:
        """Check that all blocks in the proof belong to one chain, on the network that the caller trusts.

        This includes verifying the checkpoints with which administrators declared blocks final.
        """
        genesis, anchor = self.genesis, self.evidence.anchor
        if self.trusted is not None and genesis.network_id != self.trusted:
            raise ProofError("network", expected=self.trusted.hex(), got=genesis.network_id.hex())
        check_sub_roots(anchor.header.state_root, self.evidence.sub_roots)
        self._check_ancestor(0, _first_hash(self.evidence.genesis), self.evidence.genesis_path)
        for proof in self.evidence.blocks:
            if proof.sealed.hash == anchor.hash and not proof.path:
                continue
            self._check_ancestor(proof.sealed.height, proof.sealed.hash, proof.path)
        check_linked(genesis, self.evidence.links, anchor, self.seen)
        checkpoint = self._checkpoint()
        above = anchor.height - self.block.height + 1
        named = "no trusted network given" if self.trusted is None else "the trusted network"
        finality = "no checkpoint" if checkpoint is None else f"checkpoint at height {checkpoint[0]}"
        if self.evidence.links:
            finality = f"signed by administrators, checkpoints from the genesis: {len(self.evidence.links)}"
        tip = f"confirmations {above}, tip {anchor.height} {anchor.hash.hex()}, {finality}"
        if self.headers is not None:
            tip += f", confirmations of that tip in your headers: {count_confirmations(self.headers, genesis, anchor)}"
        return Status.PASSED, f"{tip}; network {genesis.network_id.hex()} ({named})"

    def _check_ancestor(self, height: int, block_hash: bytes, path: tuple[bytes, ...]) -> None:
        check_ancestor(
            self.evidence.sub_roots,
            below=self.evidence.anchor.height,
            height=height,
            block_hash=block_hash,
            path=path,
        )

    def _checkpoint(self) -> tuple[int, bytes] | None:
        proof = self.evidence.checkpoint
        value = self._entry(Bucket.PARAMETERS, CHECKPOINT_KEY, proof.entry)
        if value is None:
            if proof.path:
                raise ProofError("checkpoint path", expected="none", got=f"{len(proof.path)} hashes")
            return None
        height, block_hash = read_checkpoint(value)
        self._check_ancestor(height, block_hash, proof.path)
        return height, block_hash

    def check_provenance(self) -> CheckOutcome:
        """Check the statements that tell the image's history, such as its model's training or a withdrawal.

        They must be validly signed and belong to the same chain as the image's registration.
        """
        network_id = self.genesis.network_id
        for proof in self.evidence.statements:
            if proof.block >= len(self.evidence.blocks):
                raise ProofError(
                    "statement block", expected=f"below {len(self.evidence.blocks)}", got=proof.block
                )
            check_signed(proof.statement, network_id)
            proof.statement.decode_payload()
            check_in_body(proof, self.evidence.blocks[proof.block].sealed.header)
        known = {proof.statement.id for proof in self.evidence.statements}
        named = {self.batch.model, self.batch.clustering, self.batch.filter} - {ABSENT}
        if named - known:
            missing = min(named - known).hex()
            raise ProofError("provenance", expected=f"stage {missing}", got="nothing")
        check_related_entries(self.evidence)
        self._check_counts()
        self._check_later()
        return Status.PASSED, f"related statements: {len(known)}"

    def _check_counts(self) -> None:
        """Check that the evidence does not leave out withdrawals of the image.

        Since protocol version 2, the chain state counts the keys that have withdrawn each image. The evidence
        must show that many withdrawals, up to `WITHDRAWALS_SHOWN_MAX`. Undone withdrawals do not count.
        """
        counts, version = self.evidence.counts, self.evidence.anchor.header.version
        is_counted = has_v2_rules(version)
        if is_counted != (counts is not None):
            raise ProofError(
                "counts of the image",
                expected=f"{'some' if is_counted else 'none'} under version {version}",
                got="the opposite",
            )
        if counts is None:
            return
        batch, index, roots = (
            self.evidence.batch.statement.id,
            self.evidence.record.index,
            self.evidence.sub_roots,
        )
        shown = {
            statement.author
            for statement in counting_statements(self.evidence)
            if isinstance(payload := statement.decode_payload(), Retract)
            and (payload.target, payload.record) == (batch, index)
        }
        withdrawn = check_count(roots, withdrawn_key(batch, index), counts.withdrawn)
        if len(shown) < min(withdrawn, WITHDRAWALS_SHOWN_MAX):
            raise ProofError(
                "withdrawals of the image",
                expected=f"those of {withdrawn} keys",
                got=f"those of {len(shown)}",
            )
        check_count(roots, attested_key(batch, index, self.record().pixel_hash), counts.attested)

    def _check_later(self) -> None:
        """Check the withdrawals that are newer than the proof's last block.

        Each must be signed by an administrator or by the author of the statement that it withdraws. The
        administrators are those after the proof's last checkpoint or, if it has none, those of the genesis.
        """
        batch, links = self.evidence.batch.statement, self.evidence.links
        authors = {proof.statement.id: proof.statement.author for proof in self.evidence.statements}
        authors[batch.id] = batch.author
        administrators = links[-1].administrators_after if links else self.genesis.administrators
        for statement in self.evidence.later:
            payload = statement.decode_payload()
            if (
                not isinstance(payload, Retract)
                or payload.target not in authors
                or payload.record not in {None, self.evidence.record.index}
            ):
                raise ProofError(
                    "later statement",
                    expected="a withdrawal of this image, its batch or one of its stages",
                    got="another",
                )
            check_signed(statement, self.genesis.network_id)
            if statement.author not in later_signers(self.evidence, authors[payload.target], administrators):
                raise ProofError(
                    "later statement",
                    expected="one by an administrator or the author",
                    got=statement.author.hex(),
                )

    def _entry(self, bucket: Bucket, key: bytes, proof: EntryProof) -> bytes | None:
        """Verify a Merkle proof about the chain state, and return the value that it proves.

        This is the value under ``key`` in the table ``bucket``, as of the newest block in the proof file.
        Return None if ``proof`` shows that the key is absent.
        """
        return check_entry(self.evidence.sub_roots, bucket, key, proof)

    def _role(self, role: Role, key: bytes, proof: EntryProof) -> RoleEntry:
        return check_role_entry(self.evidence.sub_roots, role, key, proof)


_LAYERS: Final[tuple[tuple[str, Callable[[_EvidenceChecks], CheckOutcome]], ...]] = (
    (FILE_CHECK, _EvidenceChecks.check_file),
    (PIXELS_CHECK, _EvidenceChecks.check_pixels),
    ("record", _EvidenceChecks.check_record),
    ("batch root", _EvidenceChecks.check_batch_root),
    ("signature", _EvidenceChecks.check_signature),
    ("authority", _EvidenceChecks.check_authority),
    ("body root", _EvidenceChecks.check_body),
    ("header", _EvidenceChecks.check_header),
    ("work", _EvidenceChecks.check_work),
    ("chain", _EvidenceChecks.check_chain),
    ("provenance", _EvidenceChecks.check_provenance),
)

LAYERS: Final = tuple(name for name, _ in _LAYERS)
"""Names of the checks of the evidence, in the order in which they run."""


@lru_cache(maxsize=8)
def _first_hash(genesis: bytes) -> bytes:
    """Return the hash of block 0, computed from the encoded genesis."""
    return genesis_block(read_known_genesis(genesis))[0].hash
