"""Verifies C2PA manifests (signed provenance metadata in an image) with the C2PA library.

It reports four results separately: whether the image is unchanged, and whether the signature, the certificate
and the time stamp are valid.

The library alone gives the same verdict for a changed image and an expired certificate. It also trusts a
signer under any root that it is given, and accepts a time-stamping certificate as a signer's. This module
distinguishes those cases.

Source: C2PA technical specification 2.2, section "Validation".
"""

import hashlib
import re
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Final

from facechain.media.errors import MarkError
from facechain.media.marks.c2pa_reader import C2paStore, open_context, read_bare_store, read_store
from facechain.media.marks.certificates import is_for_claims, is_issued_under
from facechain.media.marks.manifest_parser import maps_in, read_assertions, store_of

from .fact_types import Certificate, ManifestFacts, Step, TimeStamp
from .origin_from_history import facts_of, follow_chain, shorten_name
from .trust_lists import TrustLists
from .unverified_manifest import read_signer_chain

_HARD_BINDING: Final = re.compile(r"assertion\.(?:data|boxes|bmff|collection)Hash\.(\w+)")
_CHANGED: Final = frozenset(
    {
        "claimSignature.mismatch",
        "claimSignature.missing",
        "assertion.hashedURI.mismatch",
        "assertion.missing",
        "assertion.undeclared",
        "hashedURI.mismatch",
        "ingredient.hashedURI.mismatch",
        "ingredient.manifest.mismatch",
        "ingredient.claimSignature.mismatch",
    }
)
"""The C2PA failure codes which show that a manifest was changed after it was signed."""

_CERTIFICATES: Final = {
    "signingCredential.ocsp.revoked": Certificate.REVOKED,
    "signingCredential.invalid": Certificate.UNSUITABLE,
    "signingCredential.expired": Certificate.EXPIRED,
    "claimSignature.outsideValidity": Certificate.EXPIRED,
}
_TIME_STAMPS: Final = {
    "timeStamp.mismatch": TimeStamp.INVALID,
    "timeStamp.malformed": TimeStamp.INVALID,
    "timeStamp.outsideValidity": TimeStamp.INVALID,
    "timeStamp.untrusted": TimeStamp.UNTRUSTED,
    "timeStamp.trusted": TimeStamp.TRUSTED,
    "timeStamp.validated": TimeStamp.UNTRUSTED,
}
"""Maps C2PA status codes to the state of a time stamp. If several codes were reported, the first listed wins."""


def validate(data: bytes, store: bytes, manifests: Mapping[str, bytes], trust: TrustLists) -> ManifestFacts:
    """Verify the C2PA manifests of the image file `data`, and return what they claim and which checks passed.

    `store` is the raw block of all manifests embedded in the file. `manifests` maps the label of each
    manifest in that block to its bytes.

    Raises:
        MarkError: the C2PA library cannot read the file.
        DecodeError: the chain of manifests exceeds a limit.
    """
    with open_context(roots=trust.signers + trust.time_stamps) as context:
        whole = read_store(data, context)
        if whole is None or not whole.active:
            raise MarkError("C2PA's library finds no manifest in the file's manifest store")
        reader = _ManifestVerifier(
            whole=whole, store=store, manifests=manifests, trust=trust, context=context
        )
        steps = follow_chain(whole.content["active_manifest"], reader.read)
    problems = tuple(dict.fromkeys(whole.problems))
    return facts_of(steps, image_unchanged=_is_unchanged(data, whole, manifests), problems=problems)


@dataclass(frozen=True, slots=True, kw_only=True)
class _ManifestVerifier:
    whole: C2paStore
    store: bytes
    manifests: Mapping[str, bytes]
    trust: TrustLists
    context: Any

    def read(self, label: str) -> tuple[Mapping[str, Any], Step] | None:
        """Verify the C2PA manifest with this label. Return its JSON and the results; None for an unknown label.

        A file can hold one manifest for each time that it was signed. Every manifest but the newest is
        verified again by itself. The C2PA library's check of the whole file is not enough: for an older
        manifest, it reports only the results that differ from those that a later signer recorded, and that
        signer may have lied.
        """
        if label == self.whole.content["active_manifest"]:
            return self.whole.active, self._step(label, self.whole, set(self.whole.problems))
        described = self.whole.content["manifests"]
        if label not in described or label not in self.manifests:
            return None
        try:
            alone = read_bare_store(store_of(self.store, self.manifests[label]), self.context)
        except MarkError:
            return described[label], Step(id=shorten_name(label))
        redacted = {url for item in described.values() for url in item.get("redactions") or ()}
        failures = {item["code"] for item in _statuses(alone, "failure") if item.get("url") not in redacted}
        return alone.active, self._step(label, alone, failures)

    def _step(self, label: str, checked: C2paStore, failures: set[str]) -> Step:
        codes = _codes(checked)
        signature = checked.active.get("signature_info") or {}
        chain = read_signer_chain(self.manifests.get(label, b""))
        certificate = next(
            (state for code, state in _CERTIFICATES.items() if code in codes), Certificate.VALID
        )
        if chain and certificate is Certificate.VALID and not is_for_claims(chain[0]):
            certificate = Certificate.UNSUITABLE
        is_valid = "claimSignature.validated" in codes and failures.isdisjoint(_CHANGED)
        stamp = next((state for code, state in _TIME_STAMPS.items() if code in codes), TimeStamp.NONE)
        if stamp is TimeStamp.TRUSTED and checked.active.get("claim_version") == 1:
            stamp = TimeStamp.UNCHECKED  # the library trusts any time stamp authority in a version 1 claim
        return Step(
            id=shorten_name(label),
            signer=shorten_name(signature.get("common_name")),
            organisation=shorten_name(signature.get("issuer")),
            signature_valid=is_valid,
            certificate=certificate,
            signer_trusted="signingCredential.trusted" in codes
            and certificate is Certificate.VALID
            and is_issued_under(chain, self.trust.signers)
            and str(chain[0].serial_number) == signature.get("cert_serial_number"),
            time_stamp=stamp,
            time=shorten_name(signature.get("time")),
        )


def _statuses(checked: C2paStore, kind: str) -> list[dict[str, Any]]:
    return maps_in(checked.content.get("validation_results", {}).get("activeManifest", {}), kind)


def _codes(checked: C2paStore) -> set[str]:
    """Return the codes of all passed and failed checks that the C2PA library reports for the newest manifest alone."""
    return {
        item["code"] for kind in ("success", "informational", "failure") for item in _statuses(checked, kind)
    }


def _is_unchanged(data: bytes, whole: C2paStore, manifests: Mapping[str, bytes]) -> bool | None:
    outcomes = {
        found[1] for code in (*_codes(whole), *whole.problems) if (found := _HARD_BINDING.fullmatch(code))
    }
    if outcomes & {"mismatch", "unknownBox"}:
        # The library also reports a mismatch if the hash is correct but excludes more than the manifest, as
        # Truepic's camera excludes the EXIF. Then it is unknown whether the file was changed.
        return None if _has_signed_hash(data, manifests.get(whole.content["active_manifest"], b"")) else False
    return True if "match" in outcomes else None


def _has_signed_hash(data: bytes, manifest: bytes) -> bool:
    """Return whether a file matches the SHA-256 in its C2PA manifest.

    That hash leaves out the part of the file in which the manifest is stored. Only a hash that leaves out
    exactly one range of bytes is supported; any other gives False.
    """
    match [item for _, item in read_assertions(manifest, ("c2pa.hash.data",))]:
        case [{"exclusions": [{"start": int(start), "length": int(length)}], "hash": bytes(signed)}]:
            digest = hashlib.sha256(memoryview(data)[:start])
            digest.update(memoryview(data)[start + length :])
            return digest.digest() == signed
    return False
