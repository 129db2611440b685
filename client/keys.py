"""Loads private keys from files: signing keys, and the view keys that decrypt private images.

The commands `facechain key` and `facechain view key` write these files.
"""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import TYPE_CHECKING

from facechain.client.base.errors import NotFoundError, RefusedError, UsageError
from facechain.consensus.base.exit_codes import advice_of

if TYPE_CHECKING:
    from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey

    from facechain.consensus.base.signing import LedgerKey


def read_key(path: Path | str, passphrase: str | None = None) -> LedgerKey:
    """Load a signing key from a file, such as `keys/alice.pem` in the data directory.

    A key from `facechain key link` runs its signing command for each signature, and raises RefusedError if
    the command fails.

    Raises:
        NotFoundError: the file does not exist.
        UsageError: the file is not a key file, or needs a passphrase and none was given.
        RefusedError: the passphrase is wrong, the key is a node's identity key, or other users can read the
            file.
    """
    from facechain.consensus.base.signing import LedgerKey
    from facechain.node.keys.external_signer_key import CommandPrivateKey
    from facechain.node.keys.keystore import read_key_file

    key = _load_key(lambda ask: read_key_file(Path(path), LedgerKey, ask), passphrase)
    if isinstance(key.private_key, CommandPrivateKey):
        return LedgerKey(CommandPrivateKey(key.public, key.private_key.command, error=RefusedError))
    return key


def read_view_key(path: Path | str, passphrase: str | None = None) -> X25519PrivateKey:
    """Load a view key, which decrypts private images, from a file written by `facechain view key`.

    Raises the same errors as `read_key`.
    """
    from facechain.node.keys import view_keys

    try:
        return _load_key(lambda ask: view_keys.read_view_key(Path(path), ask), passphrase)
    except FileNotFoundError as error:
        raise NotFoundError(f"the view key {path} does not exist", advice="check the path") from error


def _load_key[KeyT](read: Callable[[Callable[[str], bytes]], KeyT], passphrase: str | None) -> KeyT:
    """Load a key by calling `read`, and convert any error about the key file to a `ClientError`.

    `read` is given a function that supplies `passphrase` if the file turns out to be encrypted.
    """
    from facechain.node.keys.keystore import KeyFileInvalid, KeyNotFound, KeystoreError
    from facechain.node.keys.owner_only_files import UnsafePermissions

    def given(name: str) -> bytes:
        if passphrase is None:
            raise UsageError(f"key {name!r} is encrypted", advice="pass its passphrase")
        return passphrase.encode()

    try:
        return read(given)
    except UnsafePermissions as error:
        raise RefusedError(error.diagnostics()) from error
    except KeystoreError as error:
        kinds = {KeyNotFound: NotFoundError, KeyFileInvalid: UsageError}
        kind = kinds.get(type(error), RefusedError)
        raise kind(error.what, advice=advice_of(error)).with_values_of(error) from error
