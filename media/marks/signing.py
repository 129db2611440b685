"""Signs C2PA manifests, with a private key in memory or through an external command such as an HSM client.

The C2PA library embeds a draft of the manifest, which `signatures.finish_manifest` completes and signs. The
library then reads the finished file back, so that no invalid manifest is ever handed out.
"""

import io
import threading
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from typing import Any

from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.asymmetric.utils import decode_dss_signature, encode_dss_signature

from facechain.consensus.base.steps import Command, Step
from facechain.media.errors import CertificateError, MarkError, SigningError
from facechain.media.marks.signatures.finish_manifest import finish_manifest
from facechain.media.marks.signatures.sign_command import (
    SignCommandFailedError,
    run_sign_command,
    split_command,
)
from facechain.media.marks.signatures.time_stamps import TimeStampAuthorities

from .c2pa_reader import open_context, read_store
from .certificates import Certificates, check_not_expired, is_signed_by, signing_parameters


class Signer:
    """Signs C2PA manifests with one certificate, or with its renewals. Create it with `open_signer`."""

    def __init__(
        self,
        certificates: Certificates,
        native: Any,
        *,
        command: CommandKey | None,
        time_stamp_url: str | None,
        key: bytes | None = None,
        renewed: Callable[[], tuple[Certificates, bytes | None] | None] = lambda: None,
    ) -> None:
        """Create a signer that uses either an external `command` or a private `key` in PEM.

        `native` is the C2PA library's own signer object. It only embeds a draft manifest, which is then
        signed again.
        """
        self.certificates = certificates
        self.time_stamp_url = time_stamp_url
        self._native = native
        self._command = command
        self._key = _load_key(key)
        self._renewed = renewed
        self._authority = None if time_stamp_url is None else TimeStampAuthorities(time_stamp_url)
        self._context = open_context()
        self._lock = threading.Lock()

    def sign(self, builder: Any, media_type: str, data: bytes) -> bytes:
        """Sign the manifest in the C2PA library's `builder`, and return the image file `data` with it embedded.

        Raises:
            MarkError: the certificate has expired, or the signing command, the time stamp authority or the C2PA
                library failed.
        """
        import c2pa

        native, sign = self._current()
        draft = io.BytesIO()
        try:
            builder.sign(native, media_type, io.BytesIO(data), draft)
        except c2pa.C2paError as error:
            raise SigningError(f"cannot sign the manifest: {error}") from error
        if self._authority is not None:
            return self._authority.with_valid_stamp(partial(self._stamped, draft.getvalue(), sign))
        signed = finish_manifest(draft.getvalue(), sign, None)
        self._read_back(signed)
        return signed

    def _stamped(
        self, draft: bytes, sign: Callable[[bytes], bytes], stamp: Callable[[bytes], bytes]
    ) -> bytes | None:
        """Return the signed file with a time stamp, or None if the C2PA library rejects the token."""
        signed = finish_manifest(draft, sign, stamp)
        return signed if "time" in self._read_back(signed) else None

    def _current(self) -> tuple[Any, Callable[[bytes], bytes]]:
        """Load the certificate again if it was renewed, and raise an error if it has expired.

        Return the C2PA library's signer object, which embeds a draft manifest, and the function that makes
        the final signature.
        """
        with self._lock:
            if (renewed := self._renewed()) is not None:
                certificates, key = renewed
                # The previous native signer is not closed, because another thread may still be using it.
                self._native = _draft_signer(certificates, key, self.time_stamp_url)
                self.certificates, self._key = certificates, _load_key(key)
                certificates.log_warnings()
                self._command = self._command and CommandKey(self._command.command, certificates)
            check_not_expired(self.certificates.own)
            self.certificates.remind_of_expiry()
            return self._native, self._command or partial(_sign_with_key, self._key, self.certificates)

    def _read_back(self, signed: bytes) -> dict[str, Any]:
        """Return what the C2PA library says of the newest manifest's signature. Raise SigningError if it is invalid."""
        try:
            store = read_store(signed, self._context)
            faults = ("no manifest",) if store is None else store.own_faults
        except MarkError as error:
            store, faults = None, (error.message,)
        if store is None or faults:
            raise SigningError(
                f"the new manifest failed validation when it was read back: {', '.join(faults)}",
                advice=Step(
                    "check the certificate with ",
                    Command("facechain certificate check"),
                    ", and upgrade c2pa-python",
                ),
            )
        return dict(store.active.get("signature_info", {}))


@contextmanager
def open_signer(
    certificates: Certificates,
    *,
    key: bytes | None = None,
    command: Sequence[str] = (),
    time_stamp_url: str | None = None,
    renewed: Callable[[], tuple[Certificates, bytes | None] | None] = lambda: None,
) -> Iterator[Signer]:
    """Open a signer for C2PA manifests, which uses either a private key or an external program.

    `key` is the private key as `read_key` returns it (PKCS#8 in PEM). If it is None, the program `command` is
    run to make each signature. `renewed` is called before each signature, and returns the certificates and key
    to use from then on, or None to keep the present ones.
    """
    certificates.log_warnings()
    external = None if key is not None else CommandKey(command, certificates)
    with _draft_signer(certificates, key, time_stamp_url) as native:
        yield Signer(
            certificates, native, command=external, time_stamp_url=time_stamp_url, key=key, renewed=renewed
        )


def _draft_signer(certificates: Certificates, key: bytes | None, time_stamp_url: str | None) -> Any:
    """Return the C2PA library's signer object, with which it embeds a draft manifest that is signed again later.

    If the signer is made from a callback, the library reserves 10 kB in the manifest. A time stamp needs that
    room.
    """
    import c2pa

    if key is not None and time_stamp_url is None:
        return c2pa.Signer.from_info(c2pa.C2paSignerInfo(certificates.algorithm, certificates.pem, key, None))
    algorithm = c2pa.C2paSigningAlg[certificates.algorithm.upper()]
    return c2pa.Signer.from_callback(lambda _: bytes(64), algorithm, certificates.pem.decode(), None)


def _load_key(pem: bytes | None) -> Any:
    return pem and serialization.load_pem_private_key(pem, None)


def _sign_with_key(key: Any, certificates: Certificates, data: bytes) -> bytes:
    """Sign `data` with a private key in memory, and return the signature in the encoding that manifests use."""
    signature: bytes = key.sign(data, *signing_parameters(certificates.own))
    return _from_der(signature, key.curve) if isinstance(key, ec.EllipticCurvePrivateKey) else signature


class CommandKey:
    """Signs with the key of a certificate by running an external command, and verifies each signature."""

    def __init__(self, command: Sequence[str], certificates: Certificates) -> None:
        self.command = split_command(command)
        self._certificates = certificates

    def __call__(self, data: bytes) -> bytes:
        """Return the signature of `data`. Raise MarkError if the command fails or signs with another key."""
        try:
            output = run_sign_command(self.command, data)
        except SignCommandFailedError as error:
            # Ed25519 cannot sign a hash in place of the message, and many devices limit the message's length.
            if self._certificates.algorithm == "ed25519":
                error.advice = (
                    f"an Ed25519 key must sign all {len(data):,} bytes at once, which many HSMs and KMSs "
                    "cannot do; if that is the cause, use a certificate with a P-256 or RSA key"
                )
            raise
        signature = to_cose_signature(output, data, self._certificates)
        if signature is None:
            raise CertificateError(
                f"the signing command {self.command[0]} wrote {len(output)} bytes that are not a signature "
                f"made with the key of {self._certificates.name}'s certificate"
            )
        return signature


def to_cose_signature(signature: bytes, data: bytes, certificates: Certificates) -> bytes | None:
    """Verify a signature and convert it to the encoding that manifests use. Return None if it is invalid.

    Manifests store an ECDSA signature as r and s concatenated (RFC 9053, section 2.1), whereas most programs
    write DER.
    """
    own = certificates.own
    if not isinstance(key := own.public_key(), ec.EllipticCurvePublicKey):
        return signature if is_signed_by(own, signature, data) else None
    forms = (signature, _to_der(signature, key.curve))
    return next((_from_der(der, key.curve) for der in forms if is_signed_by(own, der, data)), None)


def _from_der(signature: bytes, curve: ec.EllipticCurve) -> bytes:
    return b"".join(number.to_bytes((curve.key_size + 7) // 8) for number in decode_dss_signature(signature))


def _to_der(signature: bytes, curve: ec.EllipticCurve) -> bytes:
    size = (curve.key_size + 7) // 8
    return encode_dss_signature(int.from_bytes(signature[:size]), int.from_bytes(signature[size:]))
