"""Names the marker with which an operator accepts that a batch's attached files are lost."""

from facechain.consensus.base.hashing import sha256


def given_up_marker(batch: bytes) -> bytes:
    """Return the hash that an operator hides so that a batch's missing labels are no longer reported.

    It is not the hash of the labels, because their author could state that of somebody else's image or batch.
    """
    return sha256(b"facechain-given-up-1" + batch)
