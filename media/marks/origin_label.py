"""Writes and reads the label by which a crop, an anonymised photograph or an unfiltered face says what it is.

The label is one unsigned XMP property. Unlike the record in a command's output folder, it travels with a copy of the
file, and marking keeps it. It guards against the owner's mistakes, and is no evidence for anyone else.

Source: ``docs/formats.md``, section "Origin of files".
"""

from collections.abc import Iterable
from enum import StrEnum
from typing import Final

from facechain.media.metadata import xmp
from facechain.media.metadata.blocks import find_packets

from .xmp_writer import put_packet

NAMESPACE: Final = "urn:facechain:origin:1"
PROPERTY: Final = "FacechainOrigin"


class OriginLabel(StrEnum):
    """What an image that facechain made shows."""

    REAL_FACES = "real-faces"
    REPLACED_FACES = "replaced-faces"
    COVERED_FACES = "covered-faces"
    UNFILTERED = "unfiltered"
    """Generated faces that may be copies of their generator's training faces."""

    @property
    def is_anonymized(self) -> bool:
        return self in {OriginLabel.REPLACED_FACES, OriginLabel.COVERED_FACES}

    def added_to(self, packet: bytes | None) -> bytes:
        """Return an XMP packet with this label, and with the properties of `packet`."""
        packet = packet or xmp.EMPTY_PACKET
        return xmp.with_property(packet, NAMESPACE, f"facechain:{PROPERTY}", self) or packet

    def written_into(self, data: bytes) -> bytes:
        """Return an image file with this label. The file must not have XMP yet."""
        return put_packet(data, self.added_to(None))


def read_origin_label(data: bytes) -> OriginLabel | None:
    """Return the label of an image file, if it has one."""
    return label_in(find_packets(data))


def label_in(packets: Iterable[bytes]) -> OriginLabel | None:
    """Return the label in an image's XMP packets, if they have one."""
    values = {value for packet in packets for value in xmp.read_property(packet, PROPERTY)}
    return next((label for label in OriginLabel if label in values), None)
