"""Names the marker with which an operator accepts that a batch's attached files are lost."""

from facechain.consensus.base.hashing import sha256


def given_up_marker(batch: bytes) -> bytes:
    """Return the hash that an operator hides to stop reports about a batch's missing labels.

    The hash of the labels is not used for this. The batch's author chooses that value, and could set it to
    the hash of somebody else's image or batch.
    """
    return sha256(b"facechain-given-up-1" + batch)
