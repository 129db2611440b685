"""Resolves key arguments to key files, and obtains their passphrases.

A passphrase comes from the passphrase file, else from FACECHAIN_PASSPHRASE, else from a prompt on the
terminal. It is never an argument, because other users of the machine could read it there.
"""

import os
import string
import sys
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, Final

import click

from facechain.cli.errors import UsageError, changed_command
from facechain.client.base.hash_parsing import parse_hash
from facechain.consensus.base.steps import Command, Step
from facechain.node.base.trial_advice import TRIAL_KEY, TRIAL_NETWORK
from facechain.system.systemd import unit_of_credential

from .hexadecimal import read_hash
from .output import say_detail, say_warning

if TYPE_CHECKING:
    from facechain.consensus.base.signing import LedgerKey
    from facechain.node.keys.keystore import KeyInfo
    from facechain.system.data_dir import DataDir

PASSPHRASE: Final = "FACECHAIN_PASSPHRASE"  # noqa: S105 - the name of a variable
NEW_PASSPHRASE: Final = "FACECHAIN_NEW_PASSPHRASE"  # noqa: S105 - the name of a variable
MAX_PASSPHRASE_BYTES: Final = 1_023
_MISTYPED_DIGITS_MIN: Final = 32
"""A word with this many hex digits that names no key was meant as a public key."""


class NoKeyError(UsageError):
    """A command has to sign, but no key was named and none is the obvious one."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Passphrases:
    """Reads passphrases from `file`, else from the environment variable `variable`, else from a prompt."""

    file: Path | None
    variable: str = PASSPHRASE
    typed: list[bytes] | None = field(default=None, repr=False, compare=False)
    """If this is a list, it collects what was typed at a prompt, and `open_key` tries that on further keys."""

    @property
    def source(self) -> str | None:
        """The name of the file or variable that gives the passphrase, or None if it has to be asked for."""
        if self.file is not None:
            return str(self.file)
        return self.variable if self.variable in os.environ else None

    def existing(self, name: str) -> bytes:
        """Return the passphrase of the existing key `name` as it is given. Opening the key tries its spellings."""
        if given := self._given():
            return given
        answer = _prompt(f"Passphrase for key {name}", self.variable, twice=False)
        if self.typed is not None:
            self.typed.append(answer)
        return answer

    def new(self, name: str) -> bytes:
        """Return the passphrase for a new key file, as a person would type it. A prompt asks for it twice."""
        from facechain.node.keys.passphrase_text import is_unicode, typed_form, without_line_end

        given = self._given()
        if given is None:
            return _prompt(f"New passphrase for key {name}", self.variable, twice=True)
        typed = typed_form(given)
        if typed is None:
            say_warning(
                f"the passphrase from {self.source} is not a single line of UTF-8 text, so you cannot type it; "
                f"keep an exact copy, or you will lose access to key {name}"
            )
            return _checked(without_line_end(given), str(self.source))
        if not is_unicode(given):
            say_warning(
                f"the passphrase from {self.source} is not UTF-8, so its encoding was guessed; keep the original "
                "until you have checked that typing the passphrase unlocks the key"
            )
        return _checked(typed, str(self.source))

    def _given(self) -> bytes | None:
        from facechain.node.keys.passphrase_text import spellings, without_line_end

        if self.file is None:
            value = os.environ.get(self.variable)
            return None if value is None else _checked(os.fsencode(value), self.variable)
        with self.file.open("rb") as file:
            content = file.read(MAX_PASSPHRASE_BYTES + 3)
        line = _checked(without_line_end(content), str(self.file))
        # In UTF-16, the last byte is only half of a character. Otherwise the line end is not needed.
        return line if spellings(line)[:1] == spellings(content)[:1] else content


def _prompt(text: str, variable: str, *, twice: bool) -> bytes:
    if not sys.stdin.isatty():
        what, context = text[0].lower() + text[1:], click.get_current_context(silent=True)
        option = f"--{variable.removeprefix('FACECHAIN_').lower().replace('_', '-')}-file"
        if twice and context is not None and "no_passphrase" in context.params:
            raise UsageError(
                f"cannot ask for the {what}: there is no terminal, and neither {variable} nor {option} is set",
                advice=Step("for a key without a passphrase, ", changed_command({"--no-passphrase": None})),
            )
        raise UsageError(
            f"cannot ask for the {what}: there is no terminal",
            advice=f"set {variable}, or pass a file with {option}",
        )
    answer: str = click.prompt(text, hide_input=True, confirmation_prompt=twice, err=True)
    return _checked(answer.encode(), "the terminal")


def _checked(passphrase: bytes, source: str) -> bytes:
    if not 1 <= len(passphrase) <= MAX_PASSPHRASE_BYTES:
        raise UsageError(f"the passphrase from {source} must be 1 to {MAX_PASSPHRASE_BYTES} bytes long")
    return passphrase


def key_path(data_dir: DataDir, key: str) -> Path:
    """Return the path of a key file. `key` is a path if it has a slash or ends in .pem, otherwise a key's name."""
    from facechain.node.keys.keystore import SUFFIX, Keystore

    if "/" in key or key.endswith(SUFFIX):
        return Path(key).expanduser()
    return Keystore(data_dir.keys).path(key)


def open_key(data_dir: DataDir, key: str, passphrases: Passphrases) -> LedgerKey:
    """Load and decrypt the signing key with the given name or path.

    Raises KeystoreError if the key cannot be loaded, and UnsafePermissions if other users can read its file.
    Raises UsageError if a systemd credential contains the wrong passphrase, so that systemd does not restart
    the unit.
    """
    from facechain.consensus.base.signing import LedgerKey
    from facechain.node.keys.keystore import KeyRefused, read_key_file

    path = _private_key_path(data_dir, key)
    if typed := passphrases.typed:
        with suppress(KeyRefused):
            return read_key_file(path, LedgerKey, lambda _: typed[-1])
    try:
        return read_key_file(path, LedgerKey, passphrases.existing)
    except (KeyRefused, UsageError) as error:
        _blame_passphrase_file(error, passphrases.file, path.stem)
        raise


def open_new_key(data_dir: DataDir, key: str, *, new: Passphrases, usual: Passphrases) -> LedgerKey:
    """Open the key that is to replace another, with the `new` passphrase or else with the `usual` one.

    The usual passphrase is always tried, because the variable for the new one may have been set for `key export`.
    """
    from facechain.node.keys.keystore import KeyRefused

    if not ledger_key_info(data_dir, key).encrypted:
        return open_key(data_dir, key, usual)
    if new.source is None:
        try:
            return open_key(data_dir, key, usual)
        except KeyRefused as error:
            if usual.source is not None:
                error.advice = (
                    f"if key {key} has its own passphrase, set {NEW_PASSPHRASE} or pass --new-passphrase-file"
                )
            raise
    try:
        return open_key(data_dir, key, new)
    except KeyRefused, UsageError:
        with suppress(KeyRefused, UsageError):
            return open_key(data_dir, key, usual)
        raise


def _blame_passphrase_file(error: Exception, file: Path | None, key: str) -> None:
    """Raise an error that names the passphrase file, if the key failed to load because of that file."""
    from facechain.node.keys.keystore import KeyRefused
    from facechain.node.keys.pkcs8 import WrongPassphrase
    from facechain.node.settings.shipped_units import explain_passphrase

    is_wrong = isinstance(error.__context__, WrongPassphrase)
    if file is None or not (is_wrong or isinstance(error, UsageError)):
        return
    if unit := unit_of_credential(file):
        cause, step = explain_passphrase(unit, file, key)
        raise UsageError(cause, advice=step) from error
    if is_wrong:
        raise KeyRefused(
            f"wrong passphrase for key {key!r} in {file}",
            advice="pass a file that contains this key's passphrase",
        ) from error


def ledger_key_info(data_dir: DataDir, key: str) -> KeyInfo:
    """Return the name, path and public key of a key that signs for the ledger, without asking for its passphrase.

    Raises KeyRefused if the file holds another kind of key, such as a node's.
    """
    from facechain.node.keys.keystore import KeyKind, KeyRefused, inspect_key_file

    info = inspect_key_file(_private_key_path(data_dir, key))
    if info.kind is not KeyKind.LEDGER:
        raise KeyRefused(
            f"{info.path} is a {info.kind} key, but a ledger key is needed", advice="use a different key"
        )
    return info


def default_key(data_dir: DataDir, *, other_way: str = "") -> str:
    """Return the key that signs a batch without --key.

    If there is no `usual_key`, the UsageError also names the option `other_way`, which needs none.
    """
    key = usual_key(data_dir)
    if key is None:
        raise NoKeyError(
            "a key is needed to sign the batch" + (f", unless you pass {other_way}" if other_way else ""),
            advice="specify one with --key",
        )
    say_detail(f"signing with the key {key} in {data_dir.root}")
    return key


def usual_key(data_dir: DataDir) -> str | None:
    """Return the key that the settings publish with, or else the only key, or else a test network's producer."""
    from facechain.node.keys.keystore import Keystore
    from facechain.node.settings.config import SettingsError, publishing_key
    from facechain.node.settings.genesis_file import read_genesis

    names = Keystore(data_dir.keys).names()
    try:
        if key := publishing_key(data_dir):
            return key
    except SettingsError:
        if len(names) != 1:  # with a single key, the node's settings do not matter
            raise
    if len(names) == 1:
        return names[0]
    if TRIAL_KEY not in names or not data_dir.genesis_file.exists():
        return None
    return TRIAL_KEY if read_genesis(data_dir.genesis_file).name == TRIAL_NETWORK else None


def public_key(data_dir: DataDir, text: str) -> bytes:
    """Return the public key for `text`: 64 hex digits, a file with a public key, or a key's name or file."""
    from facechain.consensus.base.ed25519 import check_public_key
    from facechain.consensus.base.errors import DecodeError

    public = bare_public_key(data_dir, text)
    if public is None:
        if _is_mostly_hex(text.strip()) and not _is_key_name(data_dir, text):
            return read_hash("a public key", text)
        return ledger_key_info(data_dir, text).public
    try:
        check_public_key(public)
    except DecodeError as error:
        raise UsageError(f"public key {public.hex()} is invalid: it must be {error.expected}") from error
    return public


def bare_public_key(data_dir: DataDir, text: str) -> bytes | None:
    """Return the public key that `text` gives in hex or names as a file, or None if it may name a private key."""
    return parse_hash(text) or (None if _is_key_name(data_dir, text) else _public_key_in(text))


def _is_mostly_hex(word: str) -> bool:
    return word.isalnum() and sum(digit in string.hexdigits for digit in word) >= _MISTYPED_DIGITS_MIN


def _is_key_name(data_dir: DataDir, text: str) -> bool:
    from facechain.node.keys.keystore import NAME, SUFFIX

    return bool(NAME.fullmatch(text)) and os.access(data_dir.keys / f"{text}{SUFFIX}", os.F_OK)


def _public_key_in(name: str) -> bytes | None:
    """Read a public key in hex, PEM or DER from the file `name`. Return None if there is no such file or key."""
    from facechain.node.keys.external_signer_key import parse_public_key
    from facechain.node.keys.keystore import MAX_FILE_BYTES
    from facechain.system.files.text_decoding import decode_text

    content = b""
    with suppress(OSError, RuntimeError):
        path = Path(name).expanduser()
        if path.is_file():
            with path.open("rb") as file:
                content = file.read(MAX_FILE_BYTES)
    if b"PRIVATE KEY" in content:
        return None
    with suppress(ValueError):
        return parse_public_key(content)
    with suppress(UnicodeDecodeError):
        text = decode_text(content).strip()
        return read_hash(f"the public key in {name}", text) if _is_mostly_hex(text) else parse_hash(text)
    return None


def _private_key_path(data_dir: DataDir, key: str) -> Path:
    """Return the path of a private key's file. Raises UsageError if `key` gives only a public key."""
    if not _is_key_name(data_dir, key) and bare_public_key(data_dir, key) is not None:
        raise UsageError(
            f"{key.strip()} is a public key, but one of your own keys is needed",
            advice=Step("choose one of the keys that ", Command("facechain key list"), " shows"),
        )
    return key_path(data_dir, key)
