"""Reads everything that an image file's metadata claims about its origin.

Pixels are decoded only to look for a label that is hidden in them, and no URL in the file is fetched.
If the optional C2PA library is not installed, C2PA manifests are still parsed, but their signatures are not
verified.
"""

from collections.abc import Mapping
from importlib.util import find_spec
from typing import Final

from facechain.consensus.base.errors import DecodeError
from facechain.media.errors import MarkError
from facechain.media.marks.manifest_parser import embedded_stores, split_store
from facechain.media.marks.source_type_reader import read_source, term_of
from facechain.media.metadata.blocks import find_packets
from facechain.media.metadata.xmp import read_property

from .fact_types import FileFacts, Label, ManifestFacts, Presence
from .generator_labels import STEALTH, read_labels, tool_of
from .origin_from_history import facts_of, follow_chain, shorten_name
from .trust_lists import NO_TRUST, TrustLists
from .unverified_manifest import read_unchecked
from .verify_manifest import validate

ADDRESS_CHARACTERS_MAX: Final = 2000


def read_facts(data: bytes, *, trust: TrustLists = NO_TRUST) -> FileFacts:
    """Return what an image file's metadata claims about its origin.

    That covers signed C2PA manifests, the XMP field for how the image was made, and metadata left by
    generators such as ComfyUI. For a file that is not an image, the result says that none of these was found.
    """
    source = read_source(data)
    return FileFacts(
        manifest=read_manifest_facts(data, trust=trust),
        source_field=None if source is None else shorten_name(term_of(source)),
        labels=read_labels(data) or _hidden_label(data),
    )


def _hidden_label(data: bytes) -> tuple[Label, ...]:
    """Return the generator that hid its settings in the lowest bits of the image's pixels, if one did."""
    from .prompts_hidden_in_pixels import read_hidden_text

    text = read_hidden_text(data)
    if text is None:
        return ()
    return (Label(tool=tool_of("parameters", text) or STEALTH, field="pixel values"),)


def read_manifest_facts(data: bytes, *, trust: TrustLists = NO_TRUST) -> ManifestFacts:
    """Read a file's C2PA manifests, and verify them if the C2PA library is installed."""
    try:
        store = next(embedded_stores(data), None)
        if store is None:
            return _without_store(data)
        manifests = split_store(store)
        if find_spec("c2pa") is None:
            return _unchecked(manifests)
        return validate(data, store, manifests, trust)
    except (DecodeError, MarkError) as error:
        return ManifestFacts(presence=Presence.DAMAGED, reason=str(error))


def _unchecked(manifests: Mapping[str, bytes]) -> ManifestFacts:
    steps = follow_chain(
        list(manifests)[-1], lambda label: read_unchecked(manifests[label]) if label in manifests else None
    )
    return facts_of(steps)


def _without_store(data: bytes) -> ManifestFacts:
    """Handle a file that has no embedded C2PA manifest: report its link to one on the web, or that it has none.

    C2PA stores such a link in the XMP property `dcterms:provenance`.
    """
    for packet in find_packets(data):
        for address in read_property(packet, "provenance"):
            if address.lower().startswith(("http://", "https://")):
                return ManifestFacts(presence=Presence.ELSEWHERE, address=address[:ADDRESS_CHARACTERS_MAX])
    return ManifestFacts(presence=Presence.NONE)
