"""Supports signing keys that stay in a hardware security module (HSM) or a key management service (KMS).

An external command makes the signatures. It reads the bytes to sign from standard input, and writes their
64-byte Ed25519 signature to standard output. Every signature is verified before it is used. The signer must
be deterministic, as RFC 8032 specifies, because the key of an encrypted batch is derived from a signature.
"""

import json
from collections.abc import Callable, Sequence
from typing import Final, NoReturn, Self

from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey, Ed25519PublicKey

from facechain.consensus.base.bounded_json import parse_json
from facechain.consensus.base.exit_codes import ReportedError
from facechain.media.errors import SigningError
from facechain.media.marks.signatures.sign_command import run_sign_command, split_command

FORMAT: Final = "facechain-signer-1"
TRIAL_MESSAGE: Final = b"facechain/signer-check/v1"
"""The message that an external signing command is asked to sign as a test.

No message of the protocol starts with these bytes, so the test signature cannot be misused.
"""


class KeySigningError(ReportedError):
    """An external signing command (as for an HSM) failed, or the caller asked to export the private key behind it."""


class CommandPrivateKey(Ed25519PrivateKey):
    """An Ed25519 private key that is kept elsewhere, such as in an HSM, and signs by running an external command.

    It can be passed to `LedgerKey` like any other Ed25519 private key.
    """

    def __init__(
        self, public: bytes, command: Sequence[str], *, error: Callable[[str], Exception] = KeySigningError
    ) -> None:
        """Set up signing through the external `command`, for the 32-byte public key `public`.

        If signing fails, `error` is called with a message and must return the exception to raise.
        """
        self.public = public
        self.command = split_command(command)
        self._error = error

    @classmethod
    def decode(cls, public: bytes, text: str | bytes) -> Self:
        """Create the key from its `public` half and its signing command, which is JSON `text` as `encode` writes it.

        Raises ValueError for any other text.
        """
        match parse_json(text):
            case {"format": str(name), "command": list(command)} if name == FORMAT and command:
                return cls(public, [str(argument) for argument in command])
        raise ValueError(f"its signing command is not in the format {FORMAT}")

    def encode(self) -> str:
        """Return the signing command as one line of JSON."""
        return json.dumps({"format": FORMAT, "command": self.command})

    def public_key(self) -> Ed25519PublicKey:
        return Ed25519PublicKey.from_public_bytes(self.public)

    def sign(self, data: bytes | bytearray | memoryview) -> bytes:
        """Run the external signing command on `data`, verify the signature that it writes, and return it. This blocks."""
        try:
            signature = run_sign_command(self.command, bytes(data))
            self.public_key().verify(signature, data)
        except SigningError as error:
            raise self._error(f"key {self.public.hex()} cannot sign: {error}") from error
        except InvalidSignature:
            raise self._error(
                f"the signing command {self.command[0]} wrote {len(signature)} bytes that are not an "
                f"Ed25519 signature by key {self.public.hex()}; it must sign its entire input and write 64 "
                "raw bytes"
            ) from None
        return signature

    def check(self) -> None:
        """Sign a test message twice. Raises KeySigningError unless both signatures are valid and equal."""
        if self.sign(TRIAL_MESSAGE) != self.sign(TRIAL_MESSAGE):
            raise KeySigningError(
                f"the signing command {self.command[0]} produced two different signatures for the same "
                "message, so you would not be able to decrypt your encrypted batches",
                advice="use deterministic Ed25519 (RFC 8032)",
            )

    def private_bytes(self, *_: object, **__: object) -> NoReturn:
        self.private_bytes_raw()

    def private_bytes_raw(self) -> NoReturn:
        raise self._error(
            f"key {self.public.hex()} is held by an external signing command and cannot be copied"
        )

    def __copy__(self) -> Self:
        return self

    def __deepcopy__(self, _: object) -> Self:
        return self


def parse_public_key(content: bytes) -> bytes:
    """Return the 32 bytes of an Ed25519 public key in PEM or DER. Raises ValueError for any other content."""
    load = (
        serialization.load_pem_public_key if b"-----BEGIN" in content else serialization.load_der_public_key
    )
    try:
        key = load(content)
    except UnsupportedAlgorithm as error:
        raise ValueError(str(error)) from error
    if not isinstance(key, Ed25519PublicKey):
        raise ValueError("the key uses a different algorithm")  # noqa: TRY004 - a fault of the file
    return key.public_bytes_raw()
