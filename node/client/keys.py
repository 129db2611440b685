"""The key that a program signs with, from a file that `facechain key` made."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING

from .base.errors import NotFoundError, RefusedError, UsageError

if TYPE_CHECKING:
    from ...consensus.base.signing import LedgerKey


def read_key(path: Path, passphrase: str | None = None) -> LedgerKey:
    """Open a key file, such as `keys/alice.pem` in the data directory.

    Raises:
        NotFoundError: there is no such file.
        UsageError: it is no key file, or has a passphrase and none was given.
        RefusedError: another passphrase, a node's key, or a file that others may read.
    """
    from ...consensus.base.signing import LedgerKey
    from ..keys.keystore import KeyFileInvalid, KeyNotFound, KeystoreError, read_key_file
    from ..keys.private_files import TooOpen

    def given(name: str) -> bytes:
        if passphrase is None:
            raise UsageError(f"key {name!r}", expected="its passphrase", got="none")
        return passphrase.encode()

    try:
        return read_key_file(path, LedgerKey, given)
    except TooOpen as error:
        raise RefusedError(error.diagnostics()) from error
    except KeystoreError as error:
        kinds = {KeyNotFound: NotFoundError, KeyFileInvalid: UsageError}
        kind = kinds.get(type(error), RefusedError)
        raise kind(error.what, expected=error.expected, got=error.got, advice=error.advice or None) from error
