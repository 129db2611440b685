"""Signs C2PA manifests, with a private key in memory or through an external command such as an HSM client.

The command reads the bytes to sign from standard input and writes the binary signature to standard output. A
signature that does not verify against the certificate is refused.
"""

from __future__ import annotations

import io
import subprocess
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import Any, Final

from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, padding, rsa
from cryptography.hazmat.primitives.asymmetric.utils import decode_dss_signature, encode_dss_signature

from ..errors import GOT_CHARACTERS_MAX, CertificateError, MarkError, SigningError
from .certificates import Certificates

COMMAND_SECONDS: Final = 60.0
HASHES: Final = {
    "es256": hashes.SHA256(),
    "es384": hashes.SHA384(),
    "es512": hashes.SHA512(),
    "ps256": hashes.SHA256(),
}


class Signer:
    """Signs C2PA manifests with one certificate. Create it with `open_signer`."""

    def __init__(
        self,
        certificates: Certificates,
        native: Any,
        *,
        command: CommandKey | None,
        time_stamp_url: str | None,
    ) -> None:
        self.certificates = certificates
        self.time_stamp_url = time_stamp_url
        self._native = native
        self._command = command

    def sign(self, builder: Any, media_type: str, data: bytes) -> bytes:
        """Sign the manifest in the C2PA library's `builder`, and return the image file `data` with it embedded.

        Raises:
            MarkError: the signing command, the time stamp authority or the C2PA library failed.
        """
        import c2pa

        signed = io.BytesIO()
        try:
            builder.sign(self._native, media_type, io.BytesIO(data), signed)
        except c2pa.C2paError as error:
            if self._command is not None and self._command.failure is not None:
                raise self._command.failure from error
            url = self.time_stamp_url
            hint = f"{url} may not answer as a time stamp authority" if url else ""
            raise SigningError(f"the manifest was not signed: {error}", hint=hint) from error
        return signed.getvalue()


@contextmanager
def open_signer(
    certificates: Certificates,
    *,
    key: bytes | None = None,
    command: Sequence[str] = (),
    time_stamp_url: str | None = None,
) -> Iterator[Signer]:
    """Open a signer for C2PA manifests, which uses either a private key or an external program.

    `key` is the private key as `read_key` returns it (PKCS#8 in PEM). If it is None, the program `command` is
    run to make each signature.
    """
    import c2pa

    if time_stamp_url is not None and not time_stamp_url.startswith(("http://", "https://")):
        raise MarkError(
            f"the time stamp authority's URL {time_stamp_url} must start with http:// or https://"
        )
    external = None if key is not None else CommandKey(command, certificates)
    if external is None:
        info = c2pa.C2paSignerInfo(certificates.algorithm, certificates.pem, key, time_stamp_url)
        native = c2pa.Signer.from_info(info)
    else:
        algorithm = c2pa.C2paSigningAlg[certificates.algorithm.upper()]
        native = c2pa.Signer.from_callback(external, algorithm, certificates.pem.decode(), time_stamp_url)
    with native:
        yield Signer(certificates, native, command=external, time_stamp_url=time_stamp_url)


class CommandKey:
    """A signing callback for the C2PA library that runs an external command."""

    def __init__(self, command: Sequence[str], certificates: Certificates) -> None:
        self._command = tuple(command)
        self._certificates = certificates
        self.failure: MarkError | None = None
        """Why the last attempt to sign failed, or None if it did not.

        The error is kept here because the C2PA library discards the exceptions of its callbacks.
        """

    def __call__(self, data: bytes) -> bytes:
        """Return the signature of `data`, or empty bytes if signing failed."""
        self.failure = None
        try:
            return self._sign(data)
        except MarkError as error:
            self.failure = error
            return b""

    def _sign(self, data: bytes) -> bytes:
        name = self._command[0] if self._command else "no command"
        try:
            done = subprocess.run(
                self._command, input=data, capture_output=True, check=False, timeout=COMMAND_SECONDS
            )
        except (OSError, IndexError, subprocess.TimeoutExpired) as error:
            raise SigningError(f"the signing command could not be run: {str(error) or name}") from error
        if done.returncode:
            stderr = done.stderr.decode(errors="replace").strip()[:GOT_CHARACTERS_MAX] or "no message"
            raise SigningError(
                f"the signing command {name} failed with exit code {done.returncode}: {stderr}"
            )
        signature = to_cose_signature(done.stdout, data, self._certificates)
        if signature is None:
            raise CertificateError(
                f"the signing command {name} wrote {len(done.stdout)} bytes that are not a signature "
                f"by the key of {self._certificates.name}'s certificate"
            )
        return signature


def to_cose_signature(signature: bytes, data: bytes, certificates: Certificates) -> bytes | None:
    """Verify a signature and convert it to the encoding that manifests use. Return None if it is invalid.

    Manifests store an ECDSA signature as r and s concatenated (RFC 9053, section 2.1), whereas most programs
    write DER.
    """
    key = certificates.own.public_key()
    if isinstance(key, ec.EllipticCurvePublicKey):
        digest = HASHES[certificates.algorithm]
        size = (key.curve.key_size + 7) // 8
        for der in (signature, _to_der(signature, size)):
            if _verifies(key, der, data, ec.ECDSA(digest)):
                return b"".join(number.to_bytes(size, "big") for number in decode_dss_signature(der))
        return None
    if isinstance(key, ed25519.Ed25519PublicKey):
        return signature if _verifies(key, signature, data) else None
    if isinstance(key, rsa.RSAPublicKey):
        digest = HASHES[certificates.algorithm]
        scheme = padding.PSS(mgf=padding.MGF1(digest), salt_length=padding.PSS.DIGEST_LENGTH)
        return signature if _verifies(key, signature, data, scheme, digest) else None
    return None


def _to_der(signature: bytes, size: int) -> bytes:
    first, second = signature[:size], signature[size:]
    return encode_dss_signature(int.from_bytes(first, "big"), int.from_bytes(second, "big"))


def _verifies(key: Any, signature: bytes, data: bytes, *scheme: object) -> bool:
    try:
        key.verify(signature, data, *scheme)
    except InvalidSignature:
        return False
    return True
