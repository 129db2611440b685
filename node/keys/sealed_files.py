"""Encrypted image files of private batches: their bytes, and the key of a batch.

Owns the format, and knows neither records nor nodes. A file is sealed with C2SP's agead (ChaCha20-Poly1305 in chunks of 64 KiB):
a chunk that was changed, moved, left out or added does not open. The nonce is a keyed hash of the image, so the same image
under the same key gives the same bytes: a submission that broke off goes on with the files that it registered, and no nonce
serves two images.

Source: ``docs/private.md``, section "The format".
"""

from __future__ import annotations

import hmac
from collections.abc import Iterator
from typing import Final

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import ChaCha20Poly1305
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.kdf.hkdf import HKDF

from ...consensus.base.signing import LedgerKey, Purpose

MAGIC: Final = b"FCSEALED"
VERSION: Final = 1
KEY_BYTES: Final = 32
NONCE_BYTES: Final = 16
CHUNK_BYTES: Final = 65_536
TAG_BYTES: Final = 16
_PREFIX: Final = MAGIC + VERSION.to_bytes(2, "big")
_HEAD_BYTES: Final = len(_PREFIX) + NONCE_BYTES
_NO_NETWORK: Final = bytes(32)


class SealedFileInvalid(Exception):
    """The bytes are no sealed image, or not one that this key opens."""

    def __init__(self, *, expected: str, got: str) -> None:
        self.expected = expected
        self.got = got
        super().__init__(f"expected {expected}, got {got}")


def is_sealed(data: bytes) -> bool:
    """Tell whether bytes claim to be a sealed image, of whichever version."""
    return data.startswith(MAGIC)


def sealed_size(size_bytes: int) -> int:
    """Return how large an image of this size is once it is sealed."""
    return _HEAD_BYTES + size_bytes + TAG_BYTES * max(1, -(-size_bytes // CHUNK_BYTES))


def content_key(author: LedgerKey, manifest_hash: bytes) -> bytes:
    """Return the key of the batch with this manifest hash; its author can always make it again.

    It follows from a signature that is never shown to anybody. Nothing about the author's key follows from it.
    """
    secret = author.sign(Purpose.VIEW_KEY, _NO_NETWORK, manifest_hash)
    return _derive(secret, salt=None, info=b"facechain/content-key/v1")


def seal(image: bytes, key: bytes) -> bytes:
    """Return the sealed file of an image."""
    nonce_key = _derive(key, salt=None, info=b"facechain/sealed-nonce/v1")
    nonce = hmac.digest(nonce_key, image, "sha256")[:NONCE_BYTES]
    cipher = _cipher(key, nonce)
    starts = range(0, max(len(image), 1), CHUNK_BYTES)
    chunks = (
        cipher.encrypt(
            _counter(number, is_last=start == starts[-1]), image[start : start + CHUNK_BYTES], None
        )
        for number, start in enumerate(starts)
    )
    return b"".join((_PREFIX, nonce, *chunks))


def unseal(data: bytes, key: bytes) -> bytes:
    """Return the image in a sealed file.

    Raises:
        SealedFileInvalid: another format or version, another key, or not the bytes that were sealed.
    """
    if not is_sealed(data):
        raise SealedFileInvalid(expected="an encrypted image", got="other bytes")
    if not data.startswith(_PREFIX):
        found = int.from_bytes(data[len(MAGIC) : len(_PREFIX)], "big")
        raise SealedFileInvalid(expected=f"version {VERSION}", got=f"{found}; a newer release may read it")
    return b"".join(_opened(data, _cipher(key, data[len(_PREFIX) : _HEAD_BYTES])))


def _opened(data: bytes, cipher: ChaCha20Poly1305) -> Iterator[bytes]:
    starts = range(_HEAD_BYTES, max(len(data), _HEAD_BYTES + 1), CHUNK_BYTES + TAG_BYTES)
    for number, start in enumerate(starts):
        chunk = data[start : start + CHUNK_BYTES + TAG_BYTES]
        try:
            yield cipher.decrypt(_counter(number, is_last=start == starts[-1]), chunk, None)
        except (InvalidTag, ValueError) as error:
            raise SealedFileInvalid(
                expected="data that this key decrypts",
                got=f"other data in chunk {number + 1} of {len(starts)}",
            ) from error


def _cipher(key: bytes, nonce: bytes) -> ChaCha20Poly1305:
    return ChaCha20Poly1305(_derive(key, salt=nonce, info=b"payload"))


def _counter(number: int, *, is_last: bool) -> bytes:
    return number.to_bytes(11, "big") + bytes([is_last])


def _derive(secret: bytes, *, salt: bytes | None, info: bytes) -> bytes:
    return HKDF(algorithm=SHA256(), length=KEY_BYTES, salt=salt, info=info).derive(secret)
