"""Manages named API tokens, so that each client program can have its own scope and be revoked separately.

The data directory's `tokens/` folder has one file per token, which stores only the token's hash. Changes take
effect at the next request.

A token can also carry an encrypted signing key, so that the node can sign on behalf of the token's holder. Only a
request that carries the token can decrypt the key. Neither the data directory nor the running node is enough to
sign with it.
"""

import json
import logging
import re
import secrets
from collections.abc import Iterator
from dataclasses import dataclass
from enum import StrEnum
from pathlib import Path
from typing import Any, Final, Self

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import ChaCha20Poly1305
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.kdf.hkdf import HKDF

from facechain.consensus.base.bounded_json import parse_json
from facechain.consensus.base.hashing import sha256
from facechain.consensus.base.signing import SEED_BYTES, LedgerKey
from facechain.node.keys.external_signer_key import CommandPrivateKey
from facechain.node.keys.owner_only_files import (
    UnsafePermissions,
    create_private_file,
    make_private_directory,
    read_private_file,
)
from facechain.system.file_access import sync_folder

from .token_file import TOKEN_BYTES, TokenFileError, given_token

PURPOSE: Final = b"facechain/token-signer/v1"
KEY_BYTES: Final = 32
NONCE: Final = bytes(12)
"""The all-zero nonce with which a signing key is encrypted under an API token.

A fixed nonce is safe here, because each token is random and encrypts exactly one key, once.
"""


NAME: Final = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]{0,63}")
SUFFIX: Final = ".json"
FORMAT: Final = "facechain-token-1"
RECORD_BYTES_MAX: Final = 2**15
"""Size limit of the file that stores one API token.

The file may include an encrypted command line that signs for the token's holder. The limit allows for the
longest such command, in hex.
"""

_log = logging.getLogger(__name__)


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


class Scope(StrEnum):
    """The set of API routes that a named token may call."""

    READ = "read"
    """Allows reading, on a node that requires a token for reads."""
    SUBMIT = "submit"
    """The scope of an API token that may both read and write, like the node's main token."""
    ADMIN = "admin"
    """The scope of an API token that may only call the admin routes, which add, remove and ban peers.

    As with the node's main admin token, requests must come from this machine or from an address that the
    operator allows.
    """


_SUFFICIENT_SCOPES: Final = {
    Scope.READ: {Scope.READ, Scope.SUBMIT},
    Scope.SUBMIT: {Scope.SUBMIT},
    Scope.ADMIN: {Scope.ADMIN},
}
"""For each level of access that a request may need, the scopes of the API tokens that grant it."""


@dataclass(frozen=True, slots=True, kw_only=True)
class NamedToken:
    """The stored record of a named API token. It contains the token's hash, not the token."""

    name: str
    scope: Scope
    digest: bytes
    """SHA-256 of the token. A fast hash is enough, because the token is random and cannot be guessed."""
    signer: EncryptedSigner | None = None
    """The private key with which the node signs the images that a client registers using this token, if any.

    The key is stored encrypted, and only the token can decrypt it.
    """


class Tokens:
    """The API tokens that the operator has created by name, each stored as one file in a folder."""

    def __init__(self, folder: Path | None = None) -> None:
        """Keep named API tokens in `folder`, which need not exist yet. With None, there are no named tokens."""
        self._folder = folder
        self._seen_ns = 0
        self._known: dict[bytes, NamedToken] = {}

    def open(self, authorization: str, needed: Scope) -> bool:
        """Return whether a request's Authorization header has a stored API token that grants the access `needed`."""
        given = given_token(authorization)
        token = None if given is None else self._find(given)
        return token is not None and token.scope in _SUFFICIENT_SCOPES[needed]

    def signer(self, authorization: str) -> LedgerKey | None:
        """Return the signing key attached to the token in an Authorization header, or None if there is none."""
        given = given_token(authorization)
        token = None if given is None else self._find(given)
        if given is None or token is None or token.signer is None:
            return None
        try:
            return token.signer.open(given)
        except ValueError as error:
            _log.warning("token %s cannot sign: %s", token.name, error)
            return None

    def _find(self, given: bytes) -> NamedToken | None:
        if self._folder is None:
            return None
        try:
            changed_ns = self._folder.stat().st_mtime_ns
        except FileNotFoundError:
            return None
        if changed_ns != self._seen_ns:
            self._known = {token.digest: token for token in self._readable()}
            self._seen_ns = changed_ns
        return self._known.get(sha256(given))

    def all(self) -> list[NamedToken]:
        """Return all named tokens, sorted by name. Raises `TokenFileError` or `UnsafePermissions` for a bad token file."""
        return [_read(path) for path in self._files()]

    def _files(self) -> list[Path]:
        return [] if self._folder is None else sorted(self._folder.glob(f"*{SUFFIX}"))

    def _readable(self) -> Iterator[NamedToken]:
        """Yield the stored tokens, logging and skipping files that are damaged or readable by other users."""
        for path in self._files():
            try:
                yield _read(path)
            except (TokenFileError, UnsafePermissions, OSError) as error:
                _log.warning("ignoring a token file: %s", error)

    def add(self, name: str, scope: Scope, key: LedgerKey | None = None) -> str:
        """Create a named token and return it. Only its hash is stored, so it cannot be shown again.

        If `key` is given, the node signs with it on behalf of the token's holder. Raises `FileExistsError` if
        the name is taken.
        """
        token = secrets.token_hex(TOKEN_BYTES)
        path = self._path(name)
        make_private_directory(path.parent)
        content: dict[str, Any] = {
            "format": FORMAT,
            "scope": scope.value,
            "sha256": sha256(token.encode()).hex(),
        }
        if key is not None:
            signer = EncryptedSigner.encrypt(key, token.encode())
            content["signer"] = {"public": signer.public.hex(), "box": signer.box.hex()}
        create_private_file(path, json.dumps(content).encode() + b"\n")
        return token

    def drop(self, name: str) -> None:
        """Revoke a named token. Raises `FileNotFoundError` if there is none with that name."""
        self._path(name).unlink()
        sync_folder(self._path(name).parent)

    def _path(self, name: str) -> Path:
        if self._folder is None or not NAME.fullmatch(name):
            raise TokenFileError(
                f"{name!r} is not a valid token name", advice="use letters, digits, '-', '_' and '.'"
            )
        return self._folder / f"{name}{SUFFIX}"


def _read(path: Path) -> NamedToken:
    try:
        content = parse_json(read_private_file(path, max_bytes=RECORD_BYTES_MAX))
        if content["format"] != FORMAT:
            raise ValueError(content["format"])
        digest = bytes.fromhex(content["sha256"])
        signer = None
        if "signer" in content:
            public, box = (bytes.fromhex(content["signer"][name]) for name in ("public", "box"))
            signer = EncryptedSigner(public=public, box=box)
        name, scope = path.name.removesuffix(SUFFIX), Scope(content["scope"])
        return NamedToken(name=name, scope=scope, digest=digest, signer=signer)
    except (ValueError, TypeError, KeyError, RecursionError) as error:
        raise TokenFileError(
            f"{path} is not a token file from 'facechain node token new' ({error!r})",
            advice="remove the file",
        ) from error
