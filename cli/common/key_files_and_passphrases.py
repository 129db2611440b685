"""Resolves key arguments to key files, and obtains their passphrases.

A passphrase comes from the passphrase file, else from FACECHAIN_PASSPHRASE, else from a prompt on the
terminal. It is never an argument, because other users of the machine could read it there.
"""

from __future__ import annotations

import os
import sys
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Final

import click

from ..errors import UsageError

if TYPE_CHECKING:
    from ...consensus.base.signing import LedgerKey
    from ...node.keys.keystore import KeyInfo
    from ...node.settings.data_dir import DataDir

PASSPHRASE: Final = "FACECHAIN_PASSPHRASE"  # noqa: S105 - the name of a variable
NEW_PASSPHRASE: Final = "FACECHAIN_NEW_PASSPHRASE"  # noqa: S105 - the name of a variable
MAX_PASSPHRASE_BYTES: Final = 1_023
PUBLIC_KEY_DIGITS: Final = 64


@dataclass(frozen=True, slots=True, kw_only=True)
class Passphrases:
    """Reads passphrases from `file`, else from the environment variable `variable`, else from a prompt."""

    file: Path | None
    variable: str = PASSPHRASE

    def existing(self, name: str) -> bytes:
        """Return the passphrase of the existing key `name`."""
        return self._given() or _prompt(f"Passphrase of key {name}", self.variable, twice=False)

    def new(self, name: str) -> bytes:
        """Return the passphrase for a new key file. A prompt asks for it twice."""
        return self._given() or _prompt(f"New passphrase for key {name}", self.variable, twice=True)

    def _given(self) -> bytes | None:
        if self.file is not None:
            with self.file.open("rb") as file:
                content = file.read(MAX_PASSPHRASE_BYTES + 3)
            return _checked(content.removesuffix(b"\n").removesuffix(b"\r"), str(self.file))
        value = os.environ.get(self.variable)
        return None if value is None else _checked(os.fsencode(value), self.variable)


def _prompt(text: str, variable: str, *, twice: bool) -> bytes:
    if not sys.stdin.isatty():
        raise UsageError(
            f"the {text[0].lower() + text[1:]} is needed, and there is no terminal to ask for it",
            advice=(
                f"set {variable}, or name a file with "
                f"--{variable.removeprefix('FACECHAIN_').lower().replace('_', '-')}-file"
            ),
        )
    answer: str = click.prompt(text, hide_input=True, confirmation_prompt=twice, err=True)
    return _checked(answer.encode(), "the terminal")


def _checked(passphrase: bytes, source: str) -> bytes:
    if not 1 <= len(passphrase) <= MAX_PASSPHRASE_BYTES:
        raise UsageError(f"the passphrase from {source} must have 1 to {MAX_PASSPHRASE_BYTES} bytes")
    return passphrase


def key_path(data_dir: DataDir, key: str) -> Path:
    """Return the path of a key file. `key` is a path if it has a slash or ends in .pem, otherwise a key's name."""
    from ...node.keys.keystore import SUFFIX, Keystore

    if "/" in key or key.endswith(SUFFIX):
        return Path(key).expanduser()
    return Keystore(data_dir.keys).path(key)


def open_key(data_dir: DataDir, key: str, passphrases: Passphrases) -> LedgerKey:
    """Load and decrypt the signing key with the given name or path.

    Raises KeystoreError if the key cannot be loaded, and UnsafePermissions if other users can read its file.
    """
    from ...consensus.base.signing import LedgerKey
    from ...node.keys.keystore import read_key_file

    return read_key_file(key_path(data_dir, key), LedgerKey, passphrases.existing)


def ledger_key_info(data_dir: DataDir, key: str) -> KeyInfo:
    """Return the name, path and public key of a key that signs for the ledger, without asking for its passphrase.

    Raises KeyRefused if the file holds another kind of key, such as a node's.
    """
    from ...node.keys.keystore import KeyKind, KeyRefused, inspect_key_file

    info = inspect_key_file(key_path(data_dir, key))
    if info.kind is not KeyKind.LEDGER:
        raise KeyRefused(
            f"{info.path} is a {info.kind} key, but a ledger key is needed", advice="name another key"
        )
    return info


def public_key(data_dir: DataDir, text: str) -> bytes:
    """Return the public key for `text`, which is 64 hex digits, a key's name or the path of a key file."""
    if len(text) == PUBLIC_KEY_DIGITS:
        from ...consensus.base.ed25519 import check_public_key
        from ...consensus.base.errors import DecodeError

        try:
            public = bytes.fromhex(text)
            check_public_key(public)
        except ValueError:
            return ledger_key_info(data_dir, text).public
        except DecodeError as error:
            raise UsageError(f"public key {text} is invalid: it must be {error.expected}") from error
        return public
    return ledger_key_info(data_dir, text).public
