"""Defines the marker by which an operator records that a batch's attachments are permanently lost."""

from facechain.consensus.base.hashing import sha256


def given_up_marker(batch: bytes) -> bytes:
    """Return the marker hash for a batch whose labels are lost.

    An operator adds this hash to the node's hidden list, which stops the reports about the missing labels.
    The hash of the labels cannot serve as the marker. The batch's author chooses that value, and could set it
    to the hash of somebody else's image or batch.
    """
    return sha256(b"facechain-given-up-1" + batch)
