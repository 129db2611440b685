"""Verifies a proof that an image's pixels are not registered, and decides what it shows.

Anyone can create an empty chain on which nothing is registered. The proof therefore counts only if the
auditor can confirm that its newest block is on the real chain, for example from its own block headers
(:class:`.chain_choice.TrustAnchors`).

Source: ``docs/formats.md``, section "Proof of absence".
"""

from collections.abc import Callable
from dataclasses import dataclass, replace
from functools import cached_property
from typing import Final

from facechain.consensus.base.errors import ProofError
from facechain.consensus.base.short_repr import short_repr
from facechain.consensus.params import Genesis, read_known_genesis
from facechain.consensus.state_transition import genesis_block
from facechain.consensus.upgrade import has_v2_rules

from .absence_file import AbsenceFile
from .chain_choice import Placement, TrustAnchorKind, TrustAnchors, headers_to_check, place_evidence
from .checkpoint_chain import SeenLink
from .combine_registrations import Result
from .evidence_verification import CheckOutcome, Status, Verdict, walk_layers
from .judgement import OtherNetwork, other_network
from .proof_part_checks import (
    check_after_genesis,
    check_bits,
    check_linked,
    check_producer,
    check_proof_of_work,
    check_signed_header,
    count_confirmations,
)
from .revocation import Cause, Reason, Severity
from .state_proof import INDEX_ROOT, check_ancestor, check_sub_roots

PIXEL_HASH_ONLY: Final = Reason(
    cause=Cause.PIXEL_HASH_ONLY,
    severity=Severity.CAUTION,
    text="a proof of absence covers only pixel hashes, so if this is the SHA-256 of a file, its image may still be registered",
    remedy="pass the image file instead of its hash",
)


@short_repr("result", "pixel_hash", "height")
@dataclass(frozen=True, slots=True, kw_only=True)
class JudgedAbsence:
    """The result of verifying a proof that an image is not registered."""

    result: Result
    """The outcome of verifying a proof that an image is not registered.

    NOT_FOUND means that the proof is valid and comes from the real chain. UNVOUCHED means that it is valid,
    but the auditor cannot confirm the chain. FAILED means that it is invalid.
    """
    headline: str
    """The result as one sentence for the user."""
    verdict: Verdict
    pixel_hash: bytes
    height: int
    """Height of the block up to which the pixels are not registered."""
    block_hash: bytes
    time_ms: int
    """Timestamp of the block up to which the pixels are not registered."""
    voucher: TrustAnchorKind | None
    seen: SeenLink | None
    """The newest checkpoint that the auditor now trusts, for the caller to store. None if there is none yet."""
    reasons: tuple[Reason, ...] = ()
    """The reasons why the chain could not be confirmed or, if it was confirmed, any caveats."""
    other_network: OtherNetwork | None = None
    """Set if the proof failed only because the auditor trusts another network."""

    def for_bare_hash(self) -> JudgedAbsence:
        """Return the result as it applies when the user supplied a hash instead of an image.

        The chain indexes only pixel hashes, so even a registered file's SHA-256 is absent from the index, and
        there is no way to tell which kind of hash the user supplied.
        """
        headline = self.headline
        if self.result is Result.NOT_FOUND:
            headline = f"no image with this pixel hash is registered up to block {self.height}"
        return replace(self, headline=headline, reasons=(*self.reasons, PIXEL_HASH_ONLY))


def judge_absence(file: AbsenceFile, own: TrustAnchors, *, pixel_hash: bytes | None = None) -> JudgedAbsence:
    """Verify a proof that an image is not registered, and return the audit result.

    `own` is what the auditor already trusts about the chain, such as its own block headers. If ``pixel_hash``
    is given, the proof must be about that hash. A bad proof gives FAILED, not an exception.
    """

    def passes_on(network_id: bytes) -> bool:
        checks = _AbsenceChecks(file, TrustAnchors(network_id=network_id), pixel_hash)
        return walk_layers(checks, _LAYERS).is_verified

    anchor, headers = file.anchor, headers_to_check(file, own)
    verdict = walk_layers(_AbsenceChecks(file, replace(own, headers=headers), pixel_hash), _LAYERS)
    failure = verdict.failure
    placed = place_evidence(file, own) if failure is None else Placement(voucher=None, seen=own.seen)
    until = f"up to block {anchor.height}"
    if failure is not None:
        result, headline = (
            Result.FAILED,
            f"the proof is not valid: the {failure.name} check failed: {failure.detail}",
        )
    elif placed.voucher is None:
        result = Result.UNVOUCHED
        headline = f"not registered {until}, but you have no trust anchor for this chain"
    else:
        result, headline = Result.NOT_FOUND, f"proven: these pixels are not registered {until}"
    return JudgedAbsence(
        result=result,
        headline=headline,
        verdict=verdict,
        pixel_hash=file.pixel_hash,
        height=anchor.height,
        block_hash=anchor.hash,
        time_ms=anchor.header.time_ms,
        voucher=placed.voucher,
        seen=placed.seen,
        reasons=placed.reasons,
        other_network=other_network(file.genesis, own.network_id, passes_on),
    )


class _AbsenceChecks:
    """The steps of verifying a proof that an image is not registered.

    Each `check_` method returns a status and a description, or raises ConsensusError.
    """

    def __init__(self, file: AbsenceFile, own: TrustAnchors, pixel_hash: bytes | None) -> None:
        self.file = file
        self.own = own
        self.given = pixel_hash
        self.anchor = file.anchor

    @cached_property
    def genesis(self) -> Genesis:
        """The decoded genesis, with its signatures verified."""
        return read_known_genesis(self.file.genesis)

    def check_pixels(self) -> CheckOutcome:
        if self.given is not None and self.given != self.file.pixel_hash:
            raise ProofError("pixel hash", expected=self.given.hex(), got=self.file.pixel_hash.hex())
        return Status.PASSED, f"pixel hash {self.file.pixel_hash.hex()}"

    def check_header(self) -> CheckOutcome:
        check_after_genesis(self.anchor.header, self.genesis)
        check_signed_header(self.anchor, self.genesis.network_id)
        check_producer(self.file.sub_roots, self.anchor, self.file.anchor_role)
        sealer = self.anchor.header.producer.hex()
        return Status.PASSED, f"block {self.anchor.height} {self.anchor.hash.hex()}, mined by {sealer}"

    def check_work(self) -> CheckOutcome:
        check_bits(self.anchor.header, self.genesis.params)
        check_proof_of_work(self.anchor.header)
        return Status.PASSED, "the block's hash is below its target"

    def check_chain(self) -> CheckOutcome:
        genesis, anchor, links = self.genesis, self.anchor, self.file.links
        if self.own.network_id is not None and genesis.network_id != self.own.network_id:
            raise ProofError("network", expected=self.own.network_id.hex(), got=genesis.network_id.hex())
        check_sub_roots(anchor.header.state_root, self.file.sub_roots)
        check_ancestor(
            self.file.sub_roots,
            below=anchor.height,
            height=0,
            block_hash=genesis_block(genesis)[0].hash,
            path=self.file.genesis_path,
        )
        check_linked(genesis, links, anchor, None)
        if self.own.headers is not None:
            count_confirmations(self.own.headers, genesis, anchor)
        return (
            Status.PASSED,
            f"network {genesis.network_id.hex()}, checkpoints from the genesis: {len(links)}",
        )

    def check_index(self) -> CheckOutcome:
        """Check that the pixel hash is absent from the chain's index of registered images.

        This fails under protocol version 1, where the index is always empty and so proves nothing.
        """
        version = self.anchor.header.version
        if not has_v2_rules(version):
            raise ProofError("header version", expected="2 or later, which commits to records", got=version)
        self.file.proof.check(self.file.sub_roots[INDEX_ROOT], self.file.pixel_hash)
        return Status.PASSED, f"{self.file.proof.records} records, none with these pixels"


_LAYERS: Final[tuple[tuple[str, Callable[[_AbsenceChecks], CheckOutcome]], ...]] = (
    ("pixels", _AbsenceChecks.check_pixels),
    ("header", _AbsenceChecks.check_header),
    ("work", _AbsenceChecks.check_work),
    ("chain", _AbsenceChecks.check_chain),
    ("record index", _AbsenceChecks.check_index),
)
