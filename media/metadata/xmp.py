"""Reads, adds and removes the properties in a block of XMP metadata (a "packet"), leaving other bytes unchanged.

XMP can write a property as an XML attribute, an element, `rdf:resource` or a list. Image generators write
packets that no XML parser accepts, such as prompts with a bare `<` or `&`, so this module scans instead of
parsing. Properties nested in a structure, such as the history of an input image, describe something else and
are not listed. Source: ISO 16684-1, section 7.
"""

import html
import re
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from itertools import islice
from typing import Final

PROPERTIES_MAX: Final = 2**14
"""Maximum number of tags and attributes scanned in one XMP packet, not counting those inside a property."""
VALUES_MAX: Final = 256

EMPTY_PACKET: Final = (
    b'<?xpacket begin="\xef\xbb\xbf" id="W5M0MpCehiHzreSzNTczkc9d"?><x:xmpmeta xmlns:x="adobe:ns:meta/">'
    b'<rdf:RDF xmlns:rdf="http://www.w3.org/1999/02/22-rdf-syntax-ns#"></rdf:RDF></x:xmpmeta><?xpacket end="w"?>'
)

# Closing quotes and brackets are optional, so that a match consumes all that it scans and the time stays linear.
_TAG_REST: Final = rb"""(?:[^<>"']++|"[^"]*+"?|'[^']*+'?)*+"""
_TAG: Final = re.compile(rb"<!--.*?(?:-->|\Z)|<([\w.:-]++)(%s)>?" % _TAG_REST, re.DOTALL)
_ATTRIBUTE: Final = re.compile(rb"""([\w.:-]++)(?:\s*+=\s*+(?:"([^"]*+)"?|'([^']*+)'?))?""")
_VALUE: Final = re.compile(
    rb"<!\[CDATA\[(.*?)(?:\]\]>|\Z)|<!--.*?(?:-->|\Z)|<(%s)>?|([^<]++)" % _TAG_REST, re.DOTALL
)
_RDF: Final = re.compile(rb"<([\w.-]++):RDF\b")
_RDF_END: Final = re.compile(rb"</[\w.-]++:RDF\s*+>")
_QUOTES: Final = {"&quot;": '"', "&#34;": '"', "&apos;": "'", "&#39;": "'"}
_ENTITIES: Final = _QUOTES | {"&#xA;": "\n", "&#10;": "\n", "&lt;": "<", "&gt;": ">", "&amp;": "&"}
"""The XML entities that are decoded in XMP values. `&amp;` comes last, so that nothing is decoded twice."""
_PADDING: Final = re.compile(rb"\s++(<\?xpacket end)?")


@dataclass(frozen=True, slots=True, kw_only=True)
class Property:
    """One top-level XMP property. `packet[start:end]` is its complete markup."""

    name: str
    """The property's name without its namespace prefix."""
    values: tuple[str, ...]
    """The property's text, or the texts inside it if it is a list or structure."""
    start: int
    end: int


def properties(packet: bytes) -> Iterator[Property]:
    """Yield the top-level properties of a UTF-8 XMP packet."""
    return filter(None, islice(_scan(packet), PROPERTIES_MAX))


def read_property(packet: bytes, name: str) -> list[str]:
    """Return the values of the properties of this name, in any namespace."""
    if name.encode() not in packet:
        return []
    return [value for item in properties(packet) if item.name == name for value in item.values]


def without(packet: bytes, removed: Iterable[Property]) -> bytes:
    """Return the XMP metadata `packet` without the properties in `removed`, which must be in document order."""
    kept, at = [], 0
    for item in removed:
        kept.append(packet[at : item.start])
        at = item.end
    return b"".join((*kept, packet[at:]))


def has_stray_text(packet: bytes) -> bool:
    """Return whether the XMP metadata `packet` has text or comments outside of its properties."""
    rest = without(packet, properties(packet))
    return b"<!" in rest or bool(re.sub(rb"<[^<>]*+>|\xef\xbb\xbf", b"", rest).strip())


def with_property(packet: bytes, namespace: str, name: str, value: str) -> bytes | None:
    """Return the XMP metadata `packet` with one property added, or None if the packet is damaged.

    `name` includes the XML namespace prefix, as in `dcterms:provenance`.
    """
    if b"Description" not in packet and _RDF_END.search(packet) is None and not any(properties(packet)):
        packet = EMPTY_PACKET
    ends = [found.start() for found in _RDF_END.finditer(packet)]
    if not ends:
        return None
    about = re.search(rb"""\s[\w.-]++:about\s*+=\s*+("[^"<]*+"|'[^'<]*+')""", packet)
    description = b'<rdf:Description xmlns:rdf="%s" rdf:about=%s xmlns:%s="%s" %s="%s"/>' % (
        b"http://www.w3.org/1999/02/22-rdf-syntax-ns#",
        b'""' if about is None else about[1],  # XMP requires the same rdf:about on all descriptions
        name.partition(":")[0].encode(),
        namespace.encode(),
        name.encode(),
        html.escape(value).encode(),
    )
    return packet[: ends[-1]] + description + packet[ends[-1] :]


def without_padding(packet: bytes) -> bytes:
    """Strip the white space that writers leave at the end of an XMP packet for later edits."""
    return _PADDING.sub(lambda found: found[1] or found[0], packet)


def as_utf8(packet: bytes) -> bytes:
    """Convert an XMP packet from UTF-16 to UTF-8 if necessary, and strip the zeros that some writers append."""
    if packet[:2] in {b"\xfe\xff", b"\0<"}:
        packet = packet.decode("utf-16-be", "replace").removeprefix("\ufeff").encode()
    elif packet[:2] in {b"\xff\xfe", b"<\0"}:
        packet = packet.decode("utf-16-le", "replace").removeprefix("\ufeff").encode()
    return packet.rstrip(b"\0")


def _scan(packet: bytes) -> Iterator[Property | None]:
    """Scan XMP metadata and yield its top-level properties.

    For each other XML tag or attribute, None is yielded. The caller can thus limit the work on a malicious
    file by counting the results.
    """
    root = _RDF.search(packet)
    rdf, at = (b"rdf", 0) if root is None else (root[1], root.start())
    while (tag := _TAG.search(packet, at)) is not None:
        name, at = tag[1], tag.end()
        yield None
        is_wrapper = root is None and name is not None and b":" not in name  # XML that is not RDF
        if is_wrapper or name in {rdf + b":Description", b"rdf:Description"}:
            for found in _ATTRIBUTE.finditer(packet, *tag.span(2)):
                is_syntax = found[1].partition(b":")[0] in {b"xmlns", b"xml", b"rdf", rdf}
                yield None if is_syntax else _property(found[1], (_text(found),), *found.span())
        elif name is not None and not name.endswith((b":RDF", b":xmpmeta", b":xapmeta")):
            if not tag[2].endswith(b"/"):
                closing = re.compile(rb"</%s\s*+>" % re.escape(name)).search(packet, at)
                at = len(packet) if closing is None else closing.end()
            yield _property(name, _values(packet, tag.start(), at), tag.start(), at)


def _property(name: bytes, values: Iterable[str], start: int, end: int) -> Property:
    local = name.rpartition(b":")[2].decode()
    return Property(name=local, values=tuple(filter(None, values)), start=start, end=end)


def _values(packet: bytes, start: int, end: int) -> Iterator[str]:
    for found in islice(_VALUE.finditer(packet, start, end), VALUES_MAX):
        if found[1] is not None:
            yield found[1].decode(errors="replace").strip()
        elif found[3] is not None:
            yield _unescaped(found[3])
        elif found[2] is not None:
            attributes = islice(_ATTRIBUTE.finditer(found[2]), VALUES_MAX)
            yield from (_text(item) for item in attributes if item[1].endswith((b":resource", b":value")))


def _text(attribute: re.Match[bytes]) -> str:
    return _unescaped(attribute[2] or attribute[3] or b"")


def _unescaped(text: bytes) -> str:
    plain = text.decode(errors="replace").strip()
    for entity, character in _ENTITIES.items():
        plain = plain.replace(entity, character)
    return plain
