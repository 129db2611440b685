"""Ledger keys that sign for the holder of a token, sealed so that only the token opens them.

Owns the sealing. Neither the data directory nor the running node can sign with such a key by itself.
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
"""Constant: a token is random and seals one key, once."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SealedSigner:
    """A ledger key as it lies beside the hash of its token."""

    public: bytes
    box: bytes

    @classmethod
    def seal(cls, key: LedgerKey, token: bytes) -> Self:
        """Lock a key with a new token."""
        seed = key.private_key.private_bytes_raw()
        return cls(public=key.public, box=_cipher(token).encrypt(NONCE, seed, key.public))

    def open(self, token: bytes) -> LedgerKey:
        """Return the key; ValueError when this is not its token, or the box was changed."""
        try:
            return LedgerKey.from_seed(_cipher(token).decrypt(NONCE, self.box, self.public))
        except InvalidTag as error:
            raise ValueError("the encrypted signing key does not belong to this token") from error


def _cipher(token: bytes) -> ChaCha20Poly1305:
    return ChaCha20Poly1305(HKDF(algorithm=SHA256(), length=KEY_BYTES, salt=None, info=PURPOSE).derive(token))
