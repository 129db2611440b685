"""The signed request body of `POST /v1/references`.

A *reference* is a reduced copy of a registered image. A node uses it to confirm that another image looks the
same. The body consists of the author's public key, the author's signature, and the references. Each reference
is preceded by the file hash of its original image.
"""

from collections.abc import Mapping
from typing import Final

from facechain.consensus.base.errors import DecodeError
from facechain.consensus.base.hashing import HASH_BYTES, tagged_hash
from facechain.consensus.base.signing import LedgerKey, Purpose, verify_signature

from .length_prefixed_files import join_objects, split_objects

REFERENCES_MAX: Final = 64
"""Maximum number of reference images (reduced copies of registered images) in one upload request."""

_TAG: Final = "facechain/references/v1"
_KEY_BYTES: Final = 32
_HEAD_BYTES: Final = _KEY_BYTES + 64


def sign_references(key: LedgerKey, network_id: bytes, references: Mapping[bytes, bytes]) -> bytes:
    """Return a signed request body that uploads reference images, which are reduced copies of registered images.

    `references` maps the file hash of each registered image to its reduced copy.
    """
    frames = join_objects(digest + data for digest, data in references.items())
    return key.public + key.sign(Purpose.API, network_id, tagged_hash(_TAG, frames)) + frames


def read_references(body: bytes, network_id: bytes, *, max_bytes: int) -> tuple[bytes, dict[bytes, bytes]]:
    """Verify an upload of reference images (reduced copies of registered images).

    Return the signer's public key, and the reference images keyed by the file hash of their originals.

    Raises:
        DecodeError: the signature is not valid, or a limit is exceeded.
    """
    author, signature, frames = body[:_KEY_BYTES], body[_KEY_BYTES:_HEAD_BYTES], body[_HEAD_BYTES:]
    if not frames or not verify_signature(
        author, signature, Purpose.API, network_id, tagged_hash(_TAG, frames)
    ):
        raise DecodeError(
            "upload of reference images",
            expected="a public key, a valid signature and at least one image",
            got="an invalid signature" if frames else "no image",
        )
    items = split_objects(frames, max_objects=REFERENCES_MAX, max_bytes=HASH_BYTES + max_bytes)
    if any(len(item) <= HASH_BYTES for item in items):
        raise DecodeError("reference image", expected="a file hash followed by an image", got="no image")
    return author, {item[:HASH_BYTES]: item[HASH_BYTES:] for item in items}
