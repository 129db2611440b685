"""Summarises an image's manifests, metadata labels and watermarks as JSON, for `facechain read`.

The summary covers any signer's marks. The manifests are also included in full, as the C2PA library describes
them.
"""

from typing import Any

from facechain.media.errors import MarkError
from facechain.media.formats.identification import format_of
from facechain.media.marks.facts.fact_types import Certificate, ManifestFacts, Presence
from facechain.media.marks.facts.reader import read_facts
from facechain.media.marks.facts.trust_lists import NO_TRUST, TrustLists
from facechain.media.pixels.pixel_hashing import ImageRejected, decode_as_displayed, decode_image
from facechain.media.watermark.reading import read_in_file
from facechain.media.watermark.trustmark_reader import TrustMarkReader

from .c2pa_reader import C2paStore, open_context, read_store
from .manifest_parser import ACTIONS, REGISTRATION, SOFT_BINDING, maps_in
from .source_images import read_newest_watermark


def read_marks(data: bytes, *, roots: bytes = b"", trust: TrustLists = NO_TRUST) -> dict[str, Any] | None:
    """Return a summary of the metadata that says how an image was made, as JSON; None if there is no such metadata.

    In the result, `manifest` summarises the signed C2PA manifest, and `source_field` is the unsigned XMP
    field for how the image was made; either may be None. `labels` names the generators that left unsigned
    metadata.

    `roots` holds certificate authorities (PEM) to trust in addition to those in `trust`.

    Raises:
        MarkError: the file is not an image, or its manifest is too damaged to read.
    """
    facts = read_facts(data, trust=TrustLists(signers=roots + trust.signers, time_stamps=trust.time_stamps))
    presence = facts.manifest.presence
    if presence is Presence.DAMAGED:
        raise MarkError(facts.manifest.reason or "the image's manifest is damaged")
    store = C2paStore(content={})
    if presence is Presence.PRESENT or format_of(data) is None:  # for a non-image, this raises the error
        with open_context() as context:
            store = read_store(data, context) or store
    if presence is Presence.NONE and facts.source_field is None and not facts.labels:
        return None
    return facts.as_json() | {
        "manifest": None if presence is Presence.NONE else _summary(facts.manifest, store),
        "manifests": store.content.get("manifests", {}),
    }


def read_watermarks(data: bytes, trustmarks: TrustMarkReader) -> dict[str, str | None]:
    """Read an image's watermark, and return a dict with three keys, of which at most one is not None.

    `watermark` is facechain's code in hex, and `trustmark` is the code in an Adobe TrustMark.
    `watermark_not_checked` says why the image could not be decoded.
    """
    result: dict[str, str | None] = dict.fromkeys(("watermark", "trustmark", "watermark_not_checked"))
    try:
        pixels = decode_image(data)
    except ImageRejected as error:
        preview = decode_as_displayed(data)
        if preview is None:
            return result | {"watermark_not_checked": error.message}
        pixels = preview
    if (watermark := read_newest_watermark(data, pixels)) is not None:
        return result | {"watermark": watermark.code.hex()}
    trustmark = read_in_file(data, pixels, trustmarks.read)
    return result | {"trustmark": None if trustmark is None else trustmark.hex()}


def _summary(facts: ManifestFacts, store: C2paStore) -> dict[str, Any]:
    active, step = store.active, facts.active
    signature = active.get("signature_info", {})
    checks = facts.as_json()
    return {
        "state": _state(facts),
        "problems": checks["problems"],
        "elsewhere": facts.address,
        "signer": signature.get("common_name"),
        "organisation": signature.get("issuer"),
        "time": signature.get("time"),
        "made_by": [str(item.get("name")) for item in active.get("claim_generator_info") or ()],
        "sources": list(dict.fromkeys((*facts.sources, *(step.sources if step else ())))),
        "actions": [
            str(item.get("action"))
            for assertion in store.says(ACTIONS)
            for item in maps_in(assertion, "actions")
        ],
        "registration": next(store.says(REGISTRATION), None),
        "fingerprints": [item.get("alg") for item in store.says(SOFT_BINDING)],
        "earlier": [
            {"title": item.get("title"), "has_manifest": "active_manifest" in item}
            for item in active.get("ingredients") or ()
        ],
        **{
            key: checks[key]
            for key in ("image_unchanged", "origin", "origin_step", "origin_trusted", "steps")
        },
        **{
            key: getattr(step, key, None)
            for key in ("signature_valid", "certificate", "signer_trusted", "time_stamp")
        },
    }


def _state(facts: ManifestFacts) -> str:
    """Sum up the checks of a C2PA manifest in one word.

    The word is `trusted`, `valid` (intact, but the signer is not trusted), `invalid`, or `elsewhere` (the
    image only links to a manifest on the web).
    """
    step = facts.active
    if step is None:
        return "elsewhere"
    if facts.is_broken or not facts.is_well_formed or step.certificate is Certificate.REVOKED:
        return "invalid"
    return "trusted" if step.signer_trusted else "valid"
