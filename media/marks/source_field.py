"""Which Digital Source Type a mark states, and the plain XMP field that repeats it for readers that know no C2PA.

Owns the refusal of images that say that they were made otherwise, and the rule that a more exact type stays.
"""

from __future__ import annotations

from enum import StrEnum
from typing import Final

from ..errors import MarkError
from ..metadata import xmp
from ..metadata.blocks import Kind, PacketTooLarge, edit_blocks
from ..reencoding.written import Written
from .facts.chain import ORIGINS
from .facts.reader import read_manifest_facts
from .facts.values import Origin
from .packets import main_packet, put_packet
from .source_type import FIELD, SOURCES, read_sources, term_of

TRAINED: Final = f"{SOURCES}trainedAlgorithmicMedia"
"""Made by a model that was trained on samples."""
COMPOSITE: Final = f"{SOURCES}compositeWithTrainedAlgorithmicMedia"
"""Edited with such a model, as by inpainting."""

NAMESPACE: Final = "http://iptc.org/std/Iptc4xmpExt/2008-02-29/"

_SYNTHETIC: Final = frozenset({Origin.GENERATED, Origin.COMPOSITE})


class SourceType(StrEnum):
    """What a user declares about an image."""

    GENERATED = "generated"
    COMPOSITE = "composite"
    """A photograph or other image with generated parts."""


def choose_source(data: bytes, declared: SourceType | None = None) -> str:
    """Return the address of the most exact type among those that the file and the user state; `TRAINED` without one.

    Raises:
        MarkError: the file says that a camera took it and it is not declared a composite, or it names another origin and
            nothing is declared.
    """
    facts = read_manifest_facts(data)
    fields = [term_of(address) for address in read_sources(data)]
    named = [
        term for term in facts.sources if term.isalnum()
    ]  # C2PA's own types, such as "empty", state no origin
    if facts.origin is Origin.CAMERA or (facts.origin is Origin.OTHER and named):
        _check_declared(
            "C2PA manifest", facts.origin, named[0] if named else "a camera's signature", declared
        )
    for term in fields:
        _check_declared("XMP", ORIGINS.get(term, Origin.OTHER), term, declared)
    stated = [SOURCES + term for term in (*fields, *named) if ORIGINS.get(term) in _SYNTHETIC]
    if declared == SourceType.COMPOSITE or facts.origin is Origin.COMPOSITE:
        stated.append(COMPOSITE)
    return max(
        stated,
        default=TRAINED,
        key=lambda item: (ORIGINS[term_of(item)] is Origin.COMPOSITE, item != TRAINED),
    )


def with_source(data: bytes, source: str) -> Written:
    """Return an image whose XMP has this type and no other; its pixels and the rest of its XMP stay."""
    term, stated = term_of(source), [term_of(address) for address in read_sources(data)]
    others = [item for item in stated if item != term]
    changed = (
        edit_blocks(data, Kind.XMP, lambda block: _without_others(block.content, term)) if others else data
    )
    notes = tuple(f"Its Digital Source Type {item[:60]!a} became {term!a}." for item in others)
    if term in stated:
        return Written(data=changed, notes=notes)
    earlier = main_packet(changed)
    packet = xmp.EMPTY_PACKET if earlier is None else _without_others(earlier.content, term)
    added = xmp.with_property(packet, NAMESPACE, f"Iptc4xmpExt:{FIELD}", source)
    reason = "is damaged"
    if added is not None and (earlier is None or earlier.is_complete):
        try:
            return Written(data=put_packet(changed, added), notes=notes)
        except PacketTooLarge:
            reason = "has no room"
    return Written(
        data=changed, notes=(*notes, f"Its XMP {reason}, so only the manifest states the source type.")
    )


def add_source(data: bytes) -> bytes:
    """Return an image whose XMP says that it is synthetic. An AVIF file without XMP stays as it is.

    Raises:
        MarkError: the image says that it was made otherwise.
    """
    return with_source(data, choose_source(data)).data


def _check_declared(place: str, origin: Origin, term: str, declared: SourceType | None) -> None:
    if origin is Origin.CAMERA and declared != SourceType.COMPOSITE:
        raise MarkError(
            f"its {place} says that a camera took it",
            expected="a synthetic image",
            got=term,
            hint="if the photograph was edited with a generator, add --source-type composite",
        )
    if origin is Origin.OTHER and declared is None:
        raise MarkError(
            f"its {place} says that it was made in another way",
            expected="a synthetic image",
            got=term,
            hint="if that is wrong or incomplete, add --source-type generated or --source-type composite",
        )


def _without_others(packet: bytes, term: str) -> bytes:
    """Return a packet without the fields that are empty or name another type."""
    fields = (item for item in xmp.properties(packet) if item.name == FIELD)
    return xmp.without(packet, (item for item in fields if set(map(term_of, item.values)) != {term}))
