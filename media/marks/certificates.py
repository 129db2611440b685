"""Reads the certificate chain and key that sign C2PA manifests, and checks them before anything is signed.

C2PA validators reject a manifest whose certificate breaks one of the rules below, usually without saying
which.
Source: C2PA's certificate profile, as its reference library c2pa-rs checks it.
"""

import datetime as dt
import itertools
import logging
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any, Final, NamedTuple

from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, padding, rsa
from cryptography.hazmat.primitives.asymmetric.types import PrivateKeyTypes
from cryptography.x509.oid import NameOID, ObjectIdentifier

from facechain.consensus.base.display import time_text
from facechain.media.errors import CertificateError

from .certificate_warning_log import log_daily

RSA_BITS_MIN: Final = 2048
CURVES: Final = {"secp256r1": "es256", "secp384r1": "es384", "secp521r1": "es512"}
"""The C2PA signature algorithm for each elliptic curve."""
HASHES: Final = {
    "es256": hashes.SHA256(),
    "es384": hashes.SHA384(),
    "es512": hashes.SHA512(),
    "ps256": hashes.SHA256(),
}

E_MAIL: Final = ObjectIdentifier("1.3.6.1.5.5.7.3.4")
PURPOSES: Final = frozenset(
    {
        E_MAIL,
        ObjectIdentifier("1.3.6.1.5.5.7.3.36"),  # document signing
        ObjectIdentifier("1.3.6.1.4.1.62558.2.1"),  # C2PA claim signing
        ObjectIdentifier("1.3.6.1.4.1.311.76.59.1.9"),  # Microsoft's C2PA claim signing
    }
)
"""The extended key usages that C2PA validators accept in a signer's certificate."""

ANY_PURPOSE: Final = ObjectIdentifier("2.5.29.37.0")

RENEWAL_DAYS: Final = 30
"""How many days before a signing certificate expires facechain starts to warn of it."""
RENEW_ADVICE: Final = "renew the certificate and replace its files; no restart is needed"

_BAD_EXTENSIONS: Final = (ValueError, x509.DuplicateExtension, x509.UnsupportedGeneralNameType)


class CertificateExpiredError(CertificateError):
    """The certificate that signs C2PA manifests has expired."""


class CertificateNotYetValidError(CertificateError):
    """The validity of a signing certificate has not begun, which usually means that the clock is wrong."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Certificates:
    """A certificate chain that is fit to sign C2PA manifests, with the signer's certificate first."""

    chain: tuple[x509.Certificate, ...]
    algorithm: str
    """The C2PA name of the signature algorithm, such as `es256`."""

    @property
    def own(self) -> x509.Certificate:
        """The signer's certificate."""
        return self.chain[0]

    @property
    def name(self) -> str:
        """The signer's name, as C2PA validators display it."""
        return name_of(self.own)

    @property
    def pem(self) -> bytes:
        """The whole chain in PEM format."""
        return pem_of(*self.chain)

    @property
    def first_to_expire(self) -> x509.Certificate:
        """The certificate of the chain whose validity ends first: the signer's, or that of an issuer."""
        return min(self.chain, key=lambda item: item.not_valid_after_utc)

    @property
    def expires_soon(self) -> bool:
        """Whether a certificate of the chain expires within 30 days, or has expired."""
        end = self.first_to_expire.not_valid_after_utc
        return end - dt.datetime.now(dt.UTC) < dt.timedelta(days=RENEWAL_DAYS)

    @property
    def validity(self) -> str:
        """A sentence that says which certificate of the chain expires first, and when."""
        first = self.first_to_expire
        return (
            _validity(first)
            if first == self.own
            else f"{_validity(first, 'issuer')}, in the chain of {self.name}"
        )

    @property
    def warnings(self) -> tuple[str, ...]:
        """Sentences on what C2PA allows in the signer's certificate, but some readers do not."""
        if self.own.subject.get_attributes_for_oid(NameOID.ORGANIZATION_NAME):
            return ()
        text = (
            f"the certificate of {self.name} has no organisation (O=) in its subject, so widely used C2PA readers "
            "will report its signatures as invalid; ask the issuer for a certificate that includes one"
        )
        return (text,)

    def log_warnings(self) -> None:
        """Log `warnings`, at most once a day."""
        for text in self.warnings:
            log_daily(logging.WARNING, text, about=self.chain)

    def remind_of_expiry(self) -> None:
        """Log once a day that the chain expires soon, or as an error that it has expired."""
        if self.expires_soon:
            level = logging.ERROR if _has_expired(self.first_to_expire) else logging.WARNING
            log_daily(level, f"{self.validity}; {RENEW_ADVICE}", about=self.chain)


def check_not_expired(certificate: x509.Certificate) -> None:
    """Raise CertificateExpiredError if a signing certificate has expired."""
    if _has_expired(certificate):
        raise CertificateExpiredError(_validity(certificate), advice=RENEW_ADVICE)


def _has_expired(certificate: x509.Certificate) -> bool:
    return certificate.not_valid_after_utc < dt.datetime.now(dt.UTC)


def _validity(certificate: x509.Certificate, kind: str = "signing") -> str:
    verb = "expired" if _has_expired(certificate) else "expires"
    end = certificate.not_valid_after_utc
    return f"the {kind} certificate of {name_of(certificate)} {verb} on {time_text(end)}"


def read_certificates(pem: bytes, source: str) -> Certificates:
    """Parse a PEM certificate chain and check that it can sign manifests. `source` names the file in messages.

    Raises:
        CertificateError: the chain is unusable. The message lists every unmet requirement.
    """
    try:
        chain = tuple(x509.load_pem_x509_certificates(pem))
        missing = [rule for rule in _RULES if not rule.passes(chain[0])]
    except ValueError as error:
        raise CertificateError(f"{source} has no valid certificate in PEM format ({error})") from error
    if len(missing) == 1 and _has_expired(chain[0]):
        raise CertificateExpiredError(
            f"{source}: {_validity(chain[0])}, so it does not have {missing[0].text}", advice=RENEW_ADVICE
        )
    if len(missing) == 1 and (start := chain[0].not_valid_before_utc) > (now := dt.datetime.now(dt.UTC)):
        raise CertificateNotYetValidError(
            f"{source}: the certificate of {name_of(chain[0])} is not valid until {time_text(start)}, but this "
            f"machine's clock shows {time_text(now)}",
            advice="correct the clock if it is wrong, or wait until the certificate becomes valid",
        )
    if missing:
        raise CertificateError(
            f"{source}: the certificate of {name_of(chain[0])} cannot sign marks, because it does not have {' and '.join(rule.text for rule in missing)}",
            advice="ask the issuer for a certificate that can sign C2PA claims",
        )
    _check_order(chain, source)
    return Certificates(chain=chain, algorithm=algorithm_of(chain[0]) or "")


def read_roots(pem: bytes, source: str) -> bytes:
    """Return the certificates in a PEM file, stripped of any text between them.

    Raises:
        CertificateError: the file has no certificate.
    """
    try:
        found = x509.load_pem_x509_certificates(pem)
    except ValueError as error:
        raise CertificateError(f"{source} has no valid certificate in PEM format ({error})") from error
    return pem_of(*found)


def read_key(pem: bytes, certificates: Certificates, source: str) -> bytes:
    """Return the signer's private key as PKCS#8 in PEM, after checking that it matches the certificate.

    Raises:
        CertificateError: the file is not a key, has a passphrase, or belongs to another certificate.
    """
    try:
        key = serialization.load_pem_private_key(pem, None)
    except TypeError:
        raise CertificateError(
            f"{source} is protected by a passphrase",
            advice="use --sign-command with a program that can decrypt it",
        ) from None
    except ValueError as error:
        raise CertificateError(f"{source} has no valid private key in PEM format ({error})") from error
    if key.public_key() != certificates.own.public_key():
        raise CertificateError(f"{source} is not the private key for {certificates.name}'s certificate")
    return private_pem_of(key)


def pem_of(*certificates: x509.Certificate) -> bytes:
    """Encode certificates in PEM, one after the other."""
    return b"".join(item.public_bytes(serialization.Encoding.PEM) for item in certificates)


def private_pem_of(key: PrivateKeyTypes) -> bytes:
    """Encode a private key as unencrypted PKCS#8 in PEM."""
    return key.private_bytes(
        serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    )


def is_for_claims(certificate: x509.Certificate) -> bool:
    """Return whether a certificate's Extended Key Usage permits signing manifests. Time stamping alone does not."""
    try:
        return _has_purpose(certificate)
    except _BAD_EXTENSIONS:
        return False


def is_issued_under(chain: Sequence[x509.Certificate], roots: bytes) -> bool:
    """Return whether a certificate chain (signer first) leads to one of the PEM `roots`. Dates are not checked."""
    anchors = x509.load_pem_x509_certificates(roots) if roots else []
    for below, above in itertools.zip_longest(chain, chain[1:]):
        if any(below == anchor or _has_issued(anchor, below) for anchor in anchors):
            return True
        if above is None or not _has_issued(above, below) or not _is_authority(above):
            break
    return False


def _has_issued(issuer: x509.Certificate, certificate: x509.Certificate) -> bool:
    try:
        certificate.verify_directly_issued_by(issuer)
    except ValueError, TypeError, InvalidSignature, UnsupportedAlgorithm:
        return False
    return True


def _is_authority(certificate: x509.Certificate) -> bool:
    try:
        return not _is_end_entity(certificate)
    except _BAD_EXTENSIONS:
        return False


def name_of(certificate: x509.Certificate) -> str:
    """Return the common name of a certificate's subject, or the whole subject if it has no common name."""
    names = certificate.subject.get_attributes_for_oid(NameOID.COMMON_NAME)
    return str(names[0].value) if names else certificate.subject.rfc4514_string()


def algorithm_of(certificate: x509.Certificate) -> str | None:
    """Return the C2PA signature algorithm for a certificate's key, or None if C2PA does not support the key."""
    key = certificate.public_key()
    if isinstance(key, ec.EllipticCurvePublicKey):
        return CURVES.get(key.curve.name)
    if isinstance(key, ed25519.Ed25519PublicKey):
        return "ed25519"
    return "ps256" if isinstance(key, rsa.RSAPublicKey) and key.key_size >= RSA_BITS_MIN else None


def signing_parameters(certificate: x509.Certificate) -> tuple[Any, ...]:
    """Return the padding and hash arguments that `sign` and `verify` need for the key of a certificate.

    Raise ValueError if C2PA does not support that type of key.
    """
    match algorithm_of(certificate):
        case None:
            raise ValueError("the certificate has an unsupported key type")
        case "ed25519":
            return ()
        case "ps256":
            return padding.PSS(padding.MGF1(HASHES["ps256"]), padding.PSS.DIGEST_LENGTH), HASHES["ps256"]
        case algorithm:
            return (ec.ECDSA(HASHES[algorithm]),)


def is_signed_by(certificate: x509.Certificate, signature: bytes, data: bytes) -> bool:
    """Return whether `signature` (DER, for ECDSA) is a valid signature of `data` by the key of a certificate."""
    try:
        certificate.public_key().verify(signature, data, *signing_parameters(certificate))  # type: ignore[union-attr]
    except InvalidSignature:
        return False
    return True


def _extensions[ExtensionT: x509.ExtensionType](
    certificate: x509.Certificate, kind: type[ExtensionT]
) -> list[ExtensionT]:
    return [item.value for item in certificate.extensions if isinstance(item.value, kind)]


def _is_end_entity(certificate: x509.Certificate) -> bool:
    return not any(item.ca for item in _extensions(certificate, x509.BasicConstraints))


def _may_sign(certificate: x509.Certificate) -> bool:
    usages = _extensions(certificate, x509.KeyUsage)
    return any(item.digital_signature and not item.key_cert_sign for item in usages)


def _has_purpose(certificate: x509.Certificate) -> bool:
    return any(
        ANY_PURPOSE not in item and not PURPOSES.isdisjoint(item)
        for item in _extensions(certificate, x509.ExtendedKeyUsage)
    )


def _is_current(certificate: x509.Certificate) -> bool:
    now = dt.datetime.now(dt.UTC)
    return certificate.not_valid_before_utc <= now <= certificate.not_valid_after_utc


class _Rule(NamedTuple):
    """A requirement on a signer's certificate."""

    text: str
    """How messages describe it."""
    expected: str
    """How an error's `expected` field names it. Programs may compare this, so it must not be reworded."""
    passes: Callable[[x509.Certificate], bool]


_RULES: Final = (
    _Rule("a validity period that covers today", "a validity period that covers today", _is_current),
    _Rule(
        "the Basic Constraints of a signer rather than a certificate authority",
        "the Basic Constraints of a signer, not of an authority",
        _is_end_entity,
    ),
    _Rule(
        "the Authority Key Identifier extension",
        "the extension Authority Key Identifier",
        lambda own: bool(_extensions(own, x509.AuthorityKeyIdentifier)),
    ),
    _Rule(
        "the Key Usage extension with digitalSignature and without keyCertSign",
        "the extension Key Usage with digitalSignature and without keyCertSign",
        _may_sign,
    ),
    _Rule(
        "the Extended Key Usage extension with emailProtection, documentSigning or C2PA claim signing",
        "the extension Extended Key Usage with emailProtection, documentSigning or C2PA claim signing",
        _has_purpose,
    ),
    _Rule(
        f"a supported key (P-256, P-384, P-521, Ed25519, or RSA with at least {RSA_BITS_MIN} bits)",
        f"a key of P-256, P-384, P-521, Ed25519, or RSA from {RSA_BITS_MIN} bits",
        lambda own: algorithm_of(own) is not None,
    ),
)


def _check_order(chain: Sequence[x509.Certificate], source: str) -> None:
    for below, above in itertools.pairwise(chain):
        if not _has_issued(above, below):
            raise CertificateError(
                f"{source}: {name_of(above)} follows {name_of(below)} in the chain, but is not its issuer",
                advice="put the signer's certificate first, then each issuer in turn",
            )
