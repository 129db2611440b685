"""Encrypts a signing key under an API token, so that the node can sign on behalf of the token's holder.

Only a request that carries the token can decrypt the key. Neither the data directory nor the running node is
enough to sign with it.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final, Self

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import ChaCha20Poly1305
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.kdf.hkdf import HKDF

from ....consensus.base.signing import LedgerKey

PURPOSE: Final = b"facechain/token-signer/v1"
KEY_BYTES: Final = 32
NONCE: Final = bytes(12)
"""A fixed nonce is safe here, because each token is random and encrypts exactly one key, once."""


@dataclass(frozen=True, slots=True, kw_only=True)
class EncryptedSigner:
    """A private signing key, encrypted with an API token.

    `public` is the matching public key, and `box` is the encrypted private key.
    """

    public: bytes
    box: bytes

    @classmethod
    def seal(cls, key: LedgerKey, token: bytes) -> Self:
        """Encrypt a signing key under a newly created token."""
        seed = key.private_key.private_bytes_raw()
        return cls(public=key.public, box=_cipher(token).encrypt(NONCE, seed, key.public))

    def open(self, token: bytes) -> LedgerKey:
        """Decrypt the signing key. Raises `ValueError` if the token is wrong or the ciphertext was altered."""
        try:
            return LedgerKey.from_seed(_cipher(token).decrypt(NONCE, self.box, self.public))
        except InvalidTag as error:
            raise ValueError("the encrypted signing key does not belong to this token") from error


def _cipher(token: bytes) -> ChaCha20Poly1305:
    return ChaCha20Poly1305(HKDF(algorithm=SHA256(), length=KEY_BYTES, salt=None, info=PURPOSE).derive(token))
