"""Old functions that check whether an image's metadata declares it AI-generated.

They are kept for code written against release 0.2.0. New code uses `combine_signals.make_verdict`.
"""

from __future__ import annotations

from collections.abc import Sequence

from facechain.media.marks.facts.fact_types import Certificate, ManifestFacts, Presence, Step
from facechain.media.marks.facts.origin_from_history import facts_of
from facechain.media.marks.facts.reader import read_facts, read_manifest_facts
from facechain.media.marks.facts.trust_lists import TrustLists
from facechain.media.marks.source_type_reader import term_of

from .metadata_signals import check_manifest, check_metadata
from .results import SignalResult


def hear_marks(data: bytes, *, roots: bytes = b"") -> tuple[SignalResult, SignalResult]:
    """Check whether a file's metadata says that the image is AI-generated.

    Return two results: one for the signed C2PA manifest, and one for the unsigned metadata. `roots` are the
    PEM certificates that are trusted for the manifest's signature.
    """
    file = read_facts(data, trust=TrustLists(signers=roots))
    return check_manifest(file.manifest), check_metadata(file)


def hear_field(data: bytes) -> SignalResult:
    """Check whether a file's unsigned metadata says that the image is AI-generated."""
    return check_metadata(read_facts(data))


def hear_unchecked(data: bytes) -> SignalResult:
    """Check whether a file's C2PA manifest says that the image is AI-generated, without verifying its signature."""
    manifest = read_manifest_facts(data)
    state = "unchecked" if manifest.steps else manifest.presence.value
    return hear_manifest(state, signer="", sources=manifest.sources)


def hear_manifest(state: str, *, signer: str, sources: Sequence[str]) -> SignalResult:
    """Return what a C2PA manifest shows about whether an image is AI-generated, given only a summary of the manifest.

    `state` is `trusted`, `valid`, `invalid`, `unchecked`, `elsewhere` (only linked to) or `damaged`.
    `sources` are the manifest's IPTC terms for how the image was made.
    """
    if state not in {"trusted", "valid", "invalid", "unchecked"}:
        return check_manifest(ManifestFacts(presence=Presence(state or "none")))
    is_valid = None if state == "unchecked" else state != "invalid"
    step = Step(
        id="",
        signer=signer,
        sources=tuple(map(term_of, sources)),
        signature_valid=is_valid,
        certificate=Certificate.VALID,
        signer_trusted=state == "trusted",
    )
    return check_manifest(facts_of((step,), image_unchanged=is_valid))
