"""Encrypts a signing key under an API token, so that the node can sign on behalf of the token's holder.

Only a request that carries the token can decrypt the key. Neither the data directory nor the running node is
enough to sign with it.
"""

from dataclasses import dataclass
from typing import Final, Self

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import ChaCha20Poly1305
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.kdf.hkdf import HKDF

from facechain.consensus.base.signing import SEED_BYTES, LedgerKey
from facechain.node.keys.external_signer_key import CommandPrivateKey

PURPOSE: Final = b"facechain/token-signer/v1"
KEY_BYTES: Final = 32
NONCE: Final = bytes(12)
"""The all-zero nonce with which a signing key is encrypted under an API token.

A fixed nonce is safe here, because each token is random and encrypts exactly one key, once.
"""


@dataclass(frozen=True, slots=True, kw_only=True)
class EncryptedSigner:
    """A private signing key, encrypted with an API token.

    `public` is the matching public key, and `box` is the encrypted private key. For a key in an HSM or a
    KMS, `box` is its encrypted signing command, which is always longer than a key.
    """

    public: bytes
    box: bytes

    @classmethod
    def encrypt(cls, key: LedgerKey, token: bytes) -> Self:
        """Encrypt a signing key under a newly created token."""
        private = key.private_key
        secret = (
            private.encode().encode()
            if isinstance(private, CommandPrivateKey)
            else private.private_bytes_raw()
        )
        return cls(public=key.public, box=_cipher(token).encrypt(NONCE, secret, key.public))

    def open(self, token: bytes) -> LedgerKey:
        """Decrypt the signing key. Raises `ValueError` if the token is wrong or the ciphertext was altered."""
        try:
            secret = _cipher(token).decrypt(NONCE, self.box, self.public)
        except InvalidTag as error:
            raise ValueError("the encrypted signing key does not belong to this token") from error
        if len(secret) == SEED_BYTES:
            return LedgerKey.from_seed(secret)
        return LedgerKey(CommandPrivateKey.decode(self.public, secret))


def _cipher(token: bytes) -> ChaCha20Poly1305:
    return ChaCha20Poly1305(HKDF(algorithm=SHA256(), length=KEY_BYTES, salt=None, info=PURPOSE).derive(token))
