"""The plain field that says how a picture was made, for readers that know no C2PA.

Owns the adding of IPTC's Digital Source Type to what an XMP packet says already. Where a packet lies in a file is for
`packets`.
"""

from __future__ import annotations

import re
from typing import Final

from ..errors import MarkError
from .packets import put_packet
from .source_type import SOURCES, read_packet, read_source

TRAINED: Final = f"{SOURCES}trainedAlgorithmicMedia"
"""Made by a model that was trained on samples."""

_DESCRIPTION: Final = (
    '<rdf:Description xmlns:rdf="http://www.w3.org/1999/02/22-rdf-syntax-ns#" rdf:about="" '
    'xmlns:Iptc4xmpExt="http://iptc.org/std/Iptc4xmpExt/2008-02-29/" '
    f'Iptc4xmpExt:DigitalSourceType="{TRAINED}"/>'
).encode()
_PACKET: Final = (
    b'<?xpacket begin="\xef\xbb\xbf" id="W5M0MpCehiHzreSzNTczkc9d"?><x:xmpmeta xmlns:x="adobe:ns:meta/">'
    b'<rdf:RDF xmlns:rdf="http://www.w3.org/1999/02/22-rdf-syntax-ns#">%s</rdf:RDF></x:xmpmeta><?xpacket end="w"?>'
)
_END: Final = re.compile(rb"</[\w.-]+:RDF\s*>")


def add_source(data: bytes) -> bytes:
    """Return a picture whose packet says `TRAINED`; its pixels and what the packet says beside that stay.

    AVIF files, and packets that cannot be read, stay as they are.

    Raises:
        MarkError: the picture says that it was made otherwise.
    """
    told = read_source(data)
    if told is not None and told != TRAINED:
        raise MarkError(
            "the picture's own metadata",
            expected="a synthetic picture (trainedAlgorithmicMedia)",
            got=told.removeprefix(SOURCES),
            hint="a mark would contradict it: remove the field Digital Source Type if it is wrong",
        )
    earlier = read_packet(data)
    end = _END.search(earlier)
    if told is not None or (earlier and end is None):
        return data
    packet = (
        _PACKET % _DESCRIPTION
        if end is None
        else earlier[: end.start()] + _DESCRIPTION + earlier[end.start() :]
    )
    return put_packet(data, packet)
