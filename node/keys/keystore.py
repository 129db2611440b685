"""The format of key files, and the keystore: the folder of ledger keys at `<data-dir>/keys/<name>.pem`.

Each file has one private key in PEM form, preceded by two readable lines with its kind and public key. The
kind prevents a node key from being used as a ledger key, or the reverse. This module never prompts for a
passphrase; the caller passes a function that supplies it.

    Facechain-Key: ledger
    Facechain-Public: 6f1c…
    -----BEGIN ENCRYPTED PRIVATE KEY-----

The file of a key that stays in an HSM or a KMS has a third line, `Facechain-Signer`, in place of the private
key. It names the command that signs; see `external_signer_key`.
"""

import re
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from enum import StrEnum
from pathlib import Path
from types import MappingProxyType
from typing import Final

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from facechain.consensus.base.ed25519 import PUBLIC_KEY_BYTES
from facechain.consensus.base.exit_codes import ErrorWithValues, ExitCode, ReportedError
from facechain.consensus.base.signing import LedgerKey, NodeKey
from facechain.consensus.base.steps import Command, Step
from facechain.node.repair_advice import damaged_key
from facechain.system.users import real_uid

from . import pkcs8
from .external_signer_key import CommandPrivateKey, parse_public_key
from .owner_only_files import create_private_file, make_private_directory, read_private_file
from .passphrase_text import spellings

SUFFIX: Final = ".pem"
MAX_FILE_BYTES: Final = 8_192
SHOWN_CHARACTERS: Final = 80
"""Maximum number of characters of an invalid name or line that an error message quotes."""
NAME: Final = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]{0,63}")

type Ask = Callable[[str], bytes]
"""A callback that returns the passphrase for the key with the given name."""


class KeyKind(StrEnum):
    """Whether a key signs for the ledger or identifies a node. The kind is recorded in the key's file."""

    LEDGER = "ledger"
    NODE = "node"


_KINDS: Final = MappingProxyType({LedgerKey: KeyKind.LEDGER, NodeKey: KeyKind.NODE})
_IMPORT_ADVICE: Final = Step(
    "if another program made this key, import it with ", Command("facechain key import NAME FILE")
)
_KIND_LINE: Final = re.compile(r"^Facechain-Key: (.*)$", re.MULTILINE)
_SIGNER_LINE: Final = re.compile(r"^Facechain-Signer: (.*)$", re.MULTILINE)
_PUBLIC_LINE: Final = re.compile(r"^Facechain-Public: (.*)$", re.MULTILINE)


class KeystoreError(ErrorWithValues):
    """A problem with a key file. `diagnostics()` says what is wrong and what to do."""

    def __init__(
        self, what: str, *, expected: str | None = None, got: str | None = None, advice: str = ""
    ) -> None:
        """Describe a problem with a key file. `advice` says what the user can do.

        Usually `what` is the whole message. If `expected` and `got` are given, `what` only names the file or
        key, and the message is built from all three.
        """
        super().__init__(what, expected, got, advice)
        self.what = what
        self.expected = expected
        self.got = got
        self.advice = advice

    def __str__(self) -> str:
        return self._format(self.what, self.advice)


class KeyNotFound(KeystoreError):
    """The requested key file does not exist."""

    exit_code = ExitCode.NOT_FOUND


class KeyFileInvalid(KeystoreError):
    """A key's name or the content of its file is invalid."""

    exit_code = ExitCode.USAGE


class KeyRefused(KeystoreError):
    """A key operation was refused: the passphrase or the kind of key is wrong, or the name is already taken."""


@dataclass(frozen=True, slots=True, kw_only=True)
class KeyInfo:
    """The facts about a key file that can be read without its passphrase."""

    name: str
    path: Path
    kind: KeyKind
    public: bytes
    """Ed25519 public key, 32 bytes."""
    encrypted: bool
    external: bool = False
    """Whether the private key is kept elsewhere, such as in an HSM, and the file only names a command that signs."""


def write_key_file(path: Path, key: LedgerKey | NodeKey, passphrase: bytes | None) -> None:
    """Create a key file with mode 0600. Raises KeyRefused if `path` already exists."""
    private = key.private_key
    text = f"Facechain-Key: {_KINDS[type(key)]}\nFacechain-Public: {key.public.hex()}\n" + (
        f"Facechain-Signer: {private.encode()}\n"
        if isinstance(private, CommandPrivateKey)
        else pkcs8.encode_pem(private, passphrase)
    )
    if len(text) > MAX_FILE_BYTES:
        raise KeyFileInvalid(
            "the signing command is too long for a key file", advice="put the command in a script"
        )
    _create(path, text.encode())


def inspect_key_file(path: Path) -> KeyInfo:
    """Read a key file's kind and public key without decrypting it.

    Raises KeyNotFound, KeyFileInvalid or UnsafePermissions.
    """
    return _inspect(path, _read(path))


def read_key_file[AnyKey: (LedgerKey, NodeKey)](path: Path, key_type: type[AnyKey], ask: Ask) -> AnyKey:
    """Load a private key of type `key_type`, calling `ask` for the passphrase if the file is encrypted.

    Raises:
        KeyNotFound, KeyFileInvalid: the file is missing, or is not a valid key file.
        KeyRefused: the key is of another kind, or the passphrase is wrong.
        UnsafePermissions: other users can access the file.
    """
    text = _read(path)
    info = _inspect(path, text)
    if info.kind is not _KINDS[key_type]:
        raise KeyRefused(
            f"{path} is a {info.kind} key, but a {_KINDS[key_type]} key is needed",
            advice="specify a different key",
        )
    key = key_type(_command_key(path, text, info.public) if info.external else _decrypt(path, text, ask))
    if key.public != info.public:
        raise KeyFileInvalid(
            f"{path} lists public key {info.public.hex()}, but contains the private key of "
            f"{key.public.hex()}",
            advice=damaged_key(path),
        )
    return key


class Keystore:
    """A folder of named private keys that sign statements and blocks ("ledger keys")."""

    def __init__(self, folder: Path) -> None:
        """Use `folder`, which is neither read nor created until it is needed."""
        self.folder = folder

    def path(self, name: str) -> Path:
        """Return the path of the file for key `name`. Raises KeyFileInvalid if the name is not allowed."""
        if not NAME.fullmatch(name) or name.endswith(SUFFIX):
            raise KeyFileInvalid(
                f"{name[:SHOWN_CHARACTERS]!r} is not a valid key name",
                advice="use 1 to 64 letters, digits, '.', '_' or '-', starting with a letter or digit",
            )
        return self.folder / f"{name}{SUFFIX}"

    def new(self, name: str, passphrase: bytes | None) -> KeyInfo:
        """Generate and store a new ledger key. Raises KeyRefused if the name is taken."""
        return self.add(name, LedgerKey(Ed25519PrivateKey.generate()), passphrase)

    def add(self, name: str, key: LedgerKey, passphrase: bytes | None) -> KeyInfo:
        """Store an existing key under a new name. Raises KeyRefused if the name is taken."""
        path = self.path(name)
        make_private_directory(self.folder)
        write_key_file(path, key, passphrase)
        return inspect_key_file(path)

    def link(self, name: str, public_file: Path, command: Sequence[str]) -> KeyInfo:
        """Store a key that stays in an HSM or a KMS, after testing the `command` that signs with it.

        `public_file` has its public key in PEM or DER. Raises KeyFileInvalid, KeyRefused or KeySigningError.
        """
        self.check_free(name)
        try:
            with public_file.open("rb") as file:
                public = parse_public_key(file.read(MAX_FILE_BYTES))
        except ValueError:
            raise KeyFileInvalid(
                f"{public_file} is not an Ed25519 public key in PEM or DER",
                advice="export the public key from the HSM or KMS",
            ) from None
        key = CommandPrivateKey(public, command)
        key.check()
        return self.add(name, LedgerKey(key), None)

    def check_free(self, name: str) -> None:
        """Raise KeyRefused if the name is taken. Call this before prompting the user for a passphrase."""
        if self.path(name).exists():
            raise _taken(self.path(name))

    def names(self) -> tuple[str, ...]:
        """Return the names of all keys, sorted."""
        if not self.folder.is_dir():
            return ()
        files = self.folder.glob(f"*{SUFFIX}")
        return tuple(sorted(file.stem for file in files if NAME.fullmatch(file.stem)))

    def names_by_key(self) -> dict[bytes, str]:
        """Return the name of each public key whose file can be read."""
        found = {}
        with suppress(OSError):
            for name in self.names():
                with suppress(ReportedError, OSError):
                    found[self.info(name).public] = name
        return found

    def info(self, name: str) -> KeyInfo:
        """Return a key's kind, public key and path, without needing its passphrase."""
        return inspect_key_file(self.path(name))

    def open(self, name: str, ask: Ask) -> LedgerKey:
        """Load the private key called `name`. `ask` is called for its passphrase if it is encrypted.

        Raises the same errors as `read_key_file`.
        """
        return read_key_file(self.path(name), LedgerKey, ask)

    def export(self, name: str, target: Path) -> None:
        """Copy a key file unchanged, keeping its passphrase. Raises KeyRefused if `target` exists."""
        content = _read(self.path(name))
        _create(target, content.encode())

    def import_file(self, name: str, source: Path, *, ask: Ask, passphrase: Ask | None) -> KeyInfo:
        """Copy an Ed25519 private key from a PEM file (PKCS#8) into the keystore. Any program may have written it.

        If the file is encrypted, `ask` is called for its passphrase, and the stored key keeps that
        passphrase. If it is not, `passphrase` is called for a new one; without that callback, the key is
        stored unencrypted.
        """
        self.check_free(name)
        text = _read(source)
        kind = _kind(source, text)
        if kind is KeyKind.NODE:
            raise KeyRefused(
                f"{source} is a node key, but a ledger key is needed", advice="specify a different file"
            )
        used: list[bytes] = []

        def remember(what: str) -> bytes:
            used.append(ask(what))
            return used[-1]

        key = LedgerKey(_decrypt(source, text, remember))
        if used:
            return self.add(name, key, spellings(used[-1])[0])
        return self.add(name, key, None if passphrase is None else passphrase(name))


def _if_damaged(path: Path) -> str:
    """Return the advice for a key of a data directory, or nothing for any other file that the user has named."""
    is_own = path.parent.name == "keys" or path.name == "node-key.pem"
    return Step("if the file is damaged, ", damaged_key(path)) if is_own else ""


def _read(path: Path) -> str:
    try:
        content = read_private_file(path, max_bytes=MAX_FILE_BYTES)
    except FileNotFoundError:
        raise KeyNotFound(
            f"key {path.stem!r} not found: there is no file {path}",
            advice=Step("list the keys with ", Command("facechain key list")),
        ) from None
    if len(content) > MAX_FILE_BYTES:
        raise KeyFileInvalid(
            f"{path} is not a key file: it is larger than {MAX_FILE_BYTES} bytes", advice=_if_damaged(path)
        )
    try:
        return content.decode("utf-8")
    except UnicodeDecodeError:
        raise KeyFileInvalid(
            f"{path} is not a key file: it contains binary data, not PEM text", advice=_if_damaged(path)
        ) from None


def _kind(path: Path, text: str) -> KeyKind | None:
    line = _KIND_LINE.search(text)
    if line is None:
        return None
    known = KeyKind.__members__.values()
    if line[1].strip() not in known:
        raise KeyFileInvalid(
            f"{path} says Facechain-Key: {line[1][:SHOWN_CHARACTERS]!r}, but the kind must be {' or '.join(known)}",
            advice=_if_damaged(path),
        )
    return KeyKind(line[1].strip())


def _inspect(path: Path, text: str) -> KeyInfo:
    kind, line = _kind(path, text), _PUBLIC_LINE.search(text)
    if kind is None or line is None:
        raise KeyFileInvalid(
            f"{path} is missing the Facechain-Key and Facechain-Public lines",
            advice="; ".join(filter(None, (_if_damaged(path), _IMPORT_ADVICE))),
        )
    external = kind is KeyKind.LEDGER and _SIGNER_LINE.search(text) is not None
    try:
        public, encrypted = _public(line[1].strip()), not external and pkcs8.is_encrypted(text)
    except (ValueError, pkcs8.NotPkcs8) as error:
        raise KeyFileInvalid(
            f"{path} is not a complete key file: {error}", advice=damaged_key(path)
        ) from None
    return KeyInfo(
        name=path.stem, path=path, kind=kind, public=public, encrypted=encrypted, external=external
    )


def _command_key(path: Path, text: str, public: bytes) -> CommandPrivateKey:
    """Return a private key that signs by running the external command named in the key file at `path`.

    Raise KeyRefused if the file belongs to a user other than root or the current one, since the command could
    do anything.
    """
    if path.stat().st_uid not in {0, real_uid()}:  # the real id, since root may be acting as the owner
        raise KeyRefused(
            f"{path} contains a signing command, but belongs to another user",
            advice="run facechain as that user",
        )
    try:
        return CommandPrivateKey.decode(public, _SIGNER_LINE.findall(text)[0])
    except ValueError as error:
        raise KeyFileInvalid(
            f"{path} is not a complete key file: {error}",
            advice=Step("create it again with ", Command("facechain key link")),
        ) from None


def _public(text: str) -> bytes:
    """Parse a hex public key, or raise ValueError.

    The lengths of both the text and the decoded bytes are checked, because `bytes.fromhex` skips spaces.
    """
    public = bytes.fromhex(text)
    if len(text) != 2 * PUBLIC_KEY_BYTES or len(public) != PUBLIC_KEY_BYTES:
        raise ValueError(f"public key {text[:SHOWN_CHARACTERS]!r} is not {2 * PUBLIC_KEY_BYTES} hex digits")
    return public


def _decrypt(path: Path, text: str, ask: Ask) -> Ed25519PrivateKey:
    try:
        passphrase = ask(path.stem) if pkcs8.is_encrypted(text) else None
        return pkcs8.decode_pem(text, passphrase)
    except pkcs8.WrongPassphrase:
        raise KeyRefused(f"wrong passphrase for key {path.stem!r}", advice="try again") from None
    except pkcs8.NotPkcs8 as error:
        raise KeyFileInvalid(
            f"cannot read {path} as an Ed25519 private key in PEM form (PKCS#8): {error}",
            advice=_if_damaged(path),
        ) from None


def _create(path: Path, content: bytes) -> None:
    try:
        create_private_file(path, content)
    except FileExistsError:
        raise _taken(path) from None


def _taken(path: Path) -> KeyRefused:
    return KeyRefused(f"{path} already exists", advice="choose another name")
