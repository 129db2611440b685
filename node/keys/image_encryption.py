"""Encrypts and decrypts the image files of private batches, and derives each batch's content key.

Files use the chunked scheme of age (C2SP): ChaCha20-Poly1305 in
chunks of 64 KiB, so decryption fails if a chunk is changed, moved, removed or added. The nonce is a keyed
hash of the image, which makes encryption deterministic. An interrupted submission can therefore recreate the
files that it registered, and no two images share a nonce.

Source: ``docs/formats.md``, section "Encrypted images".
"""

import hmac
from collections.abc import Iterator
from typing import Final

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import ChaCha20Poly1305
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.kdf.hkdf import HKDF

from facechain.consensus.base.signing import LedgerKey, Purpose

MAGIC: Final = b"FCSEALED"
VERSION: Final = 1
KEY_BYTES: Final = 32
NONCE_BYTES: Final = 16
CHUNK_BYTES: Final = 65_536
TAG_BYTES: Final = 16
_PREFIX: Final = MAGIC + VERSION.to_bytes(2, "big")
_HEAD_BYTES: Final = len(_PREFIX) + NONCE_BYTES
_NO_NETWORK: Final = bytes(32)


class EncryptedFileInvalid(Exception):
    """The data is not an encrypted image, or cannot be decrypted with this key."""

    def __init__(self, *, expected: str, got: str) -> None:
        self.expected = expected
        self.got = got
        super().__init__(f"cannot decrypt the image: {got}")


def is_encrypted_image(data: bytes) -> bool:
    """Return whether the data starts with the magic bytes of an encrypted image, of any format version."""
    return data.startswith(MAGIC)


def encrypted_image_size(size_bytes: int) -> int:
    """Return the size of the encrypted file for an image of `size_bytes`."""
    return _HEAD_BYTES + size_bytes + TAG_BYTES * max(1, -(-size_bytes // CHUNK_BYTES))


def content_key(author: LedgerKey, manifest_hash: bytes) -> bytes:
    """Derive the symmetric key that encrypts a private batch's images, from its author's signing key.

    `manifest_hash` identifies the batch: it is the hash of its list of files. The author can derive the same
    key again at any time, so it need not be stored. The key comes from a deterministic signature that is
    never published, and reveals nothing about the author's private key.
    """
    secret = author.sign(Purpose.VIEW_KEY, _NO_NETWORK, manifest_hash)
    return _derive(secret, salt=None, info=b"facechain/content-key/v1")


def encrypt_image(image: bytes, key: bytes) -> bytes:
    """Encrypt an image file with its batch's symmetric key. The same file and key always give the same bytes."""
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


def decrypt_image(data: bytes, key: bytes) -> bytes:
    """Decrypt an encrypted image file.

    Raises:
        EncryptedFileInvalid: the format or version is unknown, the key is wrong, or the data was modified.
    """
    if not is_encrypted_image(data):
        raise EncryptedFileInvalid(expected="an encrypted image", got="the file is not encrypted")
    if not data.startswith(_PREFIX):
        version = int.from_bytes(data[len(MAGIC) : len(_PREFIX)], "big")
        raise EncryptedFileInvalid(
            expected=f"version {VERSION}", got=f"its format version {version} needs a newer release"
        )
    return b"".join(_decrypt_chunks(data, _cipher(key, data[len(_PREFIX) : _HEAD_BYTES])))


def _decrypt_chunks(data: bytes, cipher: ChaCha20Poly1305) -> Iterator[bytes]:
    starts = range(_HEAD_BYTES, max(len(data), _HEAD_BYTES + 1), CHUNK_BYTES + TAG_BYTES)
    for number, start in enumerate(starts):
        chunk = data[start : start + CHUNK_BYTES + TAG_BYTES]
        try:
            yield cipher.decrypt(_counter(number, is_last=start == starts[-1]), chunk, None)
        except (InvalidTag, ValueError) as error:
            raise EncryptedFileInvalid(
                expected="data that this key decrypts",
                got=f"the key is wrong, or chunk {number + 1} of {len(starts)} is damaged",
            ) from error


def _cipher(key: bytes, nonce: bytes) -> ChaCha20Poly1305:
    return ChaCha20Poly1305(_derive(key, salt=nonce, info=b"payload"))


def _counter(number: int, *, is_last: bool) -> bytes:
    return number.to_bytes(11, "big") + bytes([is_last])


def _derive(secret: bytes, *, salt: bytes | None, info: bytes) -> bytes:
    return HKDF(algorithm=SHA256(), length=KEY_BYTES, salt=salt, info=info).derive(secret)
