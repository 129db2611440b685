"""The X25519 keys of viewers, the people who may be granted access to encrypted images.

This module reads and writes a viewer's key file. It also encrypts (*wraps*) a batch's symmetric key for a
viewer with HPKE (RFC 9180), so that it can be put on the chain. The images themselves are encrypted in the
module `image_encryption`.

Source: ``docs/protocol.md``, section "Payloads".
"""

from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey, X25519PublicKey
from cryptography.hazmat.primitives.hpke import AEAD, KDF, KEM, Suite

from facechain.consensus.base.exit_codes import ExitCode, ReportedError

from . import pkcs8
from .keystore import KeyFileInvalid, KeyRefused
from .owner_only_files import create_private_file, read_private_file

CONTENT_KEY_BYTES: Final = 32
WRAPPED_BYTES: Final = 80
"""Size of a private batch's key after HPKE encryption for a viewer.

It consists of 32 bytes of encapsulated key, 32 of ciphertext and 16 of authentication tag.
"""

MAX_FILE_BYTES: Final = 4_096
_INFO_TAG: Final = b"facechain/view-key/v1"
_SUITE: Final = Suite(KEM.X25519, KDF.HKDF_SHA256, AEAD.CHACHA20_POLY1305)

Ask = Callable[[str], bytes]
"""A callback that returns the passphrase for the key file with the given name."""


@dataclass(frozen=True, slots=True, kw_only=True)
class KeyWrapContext:
    """The network, batch and viewer for which a private batch's key is encrypted. Decryption needs the same three."""

    network_id: bytes
    batch: bytes
    """The id of the statement that registers the batch of encrypted images."""
    viewer: bytes
    """The public key with which the viewer signs on the chain; not the viewer's encryption key."""

    @property
    def info(self) -> bytes:
        """The HPKE `info` string, which binds the ciphertext to this network, batch and viewer."""
        return _INFO_TAG + self.network_id + self.batch + self.viewer


class WrappedKeyInvalid(ReportedError):
    """A private batch's encrypted key was made for another viewer key, batch or network, or was modified."""

    exit_code = ExitCode.FAILED
    advice = "check that this view key matches the viewer's public key on the chain"

    def __str__(self) -> str:
        return f"cannot decrypt the batch's key: it was not encrypted for this viewer, batch and network; {self.advice}"


def public_bytes(key: X25519PrivateKey) -> bytes:
    """Return the 32-byte public half of a viewer's X25519 key. It is put on the chain when the viewer role is granted."""
    return key.public_key().public_bytes_raw()


def write_view_key(path: Path, key: X25519PrivateKey, passphrase: bytes | None) -> None:
    """Write a viewer's private X25519 key to a new file with mode 0600, encrypted unless `passphrase` is None.

    Raises KeyRefused if `path` already exists.
    """
    try:
        create_private_file(path, pkcs8.encode_pem(key, passphrase).encode())
    except FileExistsError as error:
        raise KeyRefused(f"{path} already exists", advice="choose another name") from error


def read_view_key(path: Path, ask: Ask) -> X25519PrivateKey:
    """Load a viewer's private X25519 key, calling `ask` for the passphrase if the file is encrypted.

    Raises:
        KeyFileInvalid: the file is not a view key.
        KeyRefused: the passphrase is wrong.
        UnsafePermissions: other users can access the file.
    """
    data = read_private_file(path, max_bytes=MAX_FILE_BYTES)
    text = data.decode("utf-8", errors="replace")
    try:
        passphrase = ask(path.name) if pkcs8.is_encrypted(text) else None
        return pkcs8.decode_view_pem(text, passphrase)
    except pkcs8.WrongPassphrase as error:
        raise KeyRefused(f"wrong passphrase for {path}", advice="try again") from error
    except pkcs8.NotPkcs8 as error:
        raise KeyFileInvalid(f"{path} is not a view key file: {error}") from error


def wrap(content_key: bytes, encryption_key: bytes, grant: KeyWrapContext) -> bytes:
    """Encrypt a private batch's 32-byte symmetric key, so that only one viewer can decrypt it.

    `encryption_key` is that viewer's public X25519 key. Raises ValueError if it is a weak key.
    """
    return _SUITE.encrypt(content_key, X25519PublicKey.from_public_bytes(encryption_key), grant.info)


def unwrap(wrapped: bytes, key: X25519PrivateKey, grant: KeyWrapContext) -> bytes:
    """Decrypt and return a private batch's key, using the viewer's private `key`.

    Raises WrappedKeyInvalid unless it was encrypted for that key and for the network, batch and viewer in
    `grant`.
    """
    if len(wrapped) != WRAPPED_BYTES:
        raise WrappedKeyInvalid
    try:
        return _SUITE.decrypt(wrapped, key, grant.info)
    except (InvalidTag, ValueError) as error:
        raise WrappedKeyInvalid from error
