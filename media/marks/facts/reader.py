"""The one function that reads what an image file says about its origin.

It decodes no pixel and fetches nothing that the file names. Without the extra `c2pa` manifests are read all the same, and
their signatures stay unchecked.
"""

from __future__ import annotations

from collections.abc import Mapping
from importlib.util import find_spec
from typing import Final

from ....consensus.base.errors import DecodeError
from ...errors import MarkError
from ...metadata.blocks import find_packets
from ...metadata.xmp import read_property
from ..manifest_store import embedded_stores, split_store
from ..source_type import read_source, term_of
from .chain import find_origin, follow_chain, shorten
from .generator_labels import read_labels
from .trust import NO_TRUST, TrustLists
from .unchecked import read_unchecked
from .validation import validate
from .values import FileFacts, ManifestFacts, Presence

ADDRESS_CHARACTERS_MAX: Final = 2000


def read_facts(data: bytes, *, trust: TrustLists = NO_TRUST) -> FileFacts:
    """Return what the manifests and unsigned labels of a file say; bytes that are no image say nothing."""
    source = read_source(data)
    return FileFacts(
        manifest=read_manifest_facts(data, trust=trust),
        source_field=None if source is None else shorten(term_of(source)),
        labels=read_labels(data),
    )


def read_manifest_facts(data: bytes, *, trust: TrustLists = NO_TRUST) -> ManifestFacts:
    """Return the part of `read_facts` that is about C2PA manifests."""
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
    origin, index, sources = find_origin(steps)
    return ManifestFacts(
        presence=Presence.PRESENT, steps=steps, origin=origin, origin_index=index, sources=sources
    )


def _without_store(data: bytes) -> ManifestFacts:
    """Look for the address of a manifest, which C2PA puts into the XMP property `dcterms:provenance`."""
    for packet in find_packets(data):
        for address in read_property(packet, "provenance"):
            if address.lower().startswith(("http://", "https://")):
                return ManifestFacts(presence=Presence.ELSEWHERE, address=address[:ADDRESS_CHARACTERS_MAX])
    return ManifestFacts(presence=Presence.NONE)
