"""Creates a self-issued certificate chain, so that a user can try signing C2PA manifests without a real one.

Other C2PA validators do not know the chain's root, so they report the manifests as intact but the signer as
unknown.
"""

import datetime as dt
from dataclasses import dataclass
from typing import Final

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import NameOID

from .certificates import E_MAIL, pem_of, private_pem_of

ROOT_DAYS: Final = 3_650
USAGES: Final = (
    "digital_signature",
    "content_commitment",
    "key_encipherment",
    "data_encipherment",
    "key_agreement",
    "key_cert_sign",
    "crl_sign",
    "encipher_only",
    "decipher_only",
)


@dataclass(frozen=True, slots=True, kw_only=True)
class TrialChain:
    """A self-issued root certificate, a signer's chain and the signer's key, each in PEM."""

    root: bytes
    """The root certificate. A C2PA validator trusts the signed manifests only if it trusts this certificate."""
    certificates: bytes
    """The certificate chain in PEM: the signer's certificate, followed by the root certificate."""
    key: bytes
    """The signer's private key. The root's key is discarded."""


def make_trial_chain(name: str, *, days: int) -> TrialChain:
    """Create a root certificate, and a signing certificate for the organisation `name` that is valid for `days`."""
    root_key, key = (ec.generate_private_key(ec.SECP256R1()) for _ in range(2))
    authority = _subject(name, "trial root")
    root = _certify(
        authority, root_key.public_key(), authority, root_key, days=ROOT_DAYS, usage="key_cert_sign"
    )
    own = _certify(
        _subject(name, name), key.public_key(), authority, root_key, days=days, usage="digital_signature"
    )
    return TrialChain(root=pem_of(root), certificates=pem_of(own, root), key=private_pem_of(key))


def _subject(organisation: str, name: str) -> x509.Name:
    return x509.Name(
        [
            x509.NameAttribute(NameOID.ORGANIZATION_NAME, organisation),
            x509.NameAttribute(NameOID.COMMON_NAME, name),
        ]
    )


def _certify(
    subject: x509.Name,
    key: ec.EllipticCurvePublicKey,
    issuer: x509.Name,
    issuer_key: ec.EllipticCurvePrivateKey,
    *,
    days: int,
    usage: str,
) -> x509.Certificate:
    now = dt.datetime.now(dt.UTC)
    is_authority = usage == "key_cert_sign"
    builder = (
        x509.CertificateBuilder()
        .subject_name(subject)
        .issuer_name(issuer)
        .public_key(key)
        .serial_number(x509.random_serial_number())
        .not_valid_before(now - dt.timedelta(hours=1))  # clocks differ
        .not_valid_after(now + dt.timedelta(days=days))
        .add_extension(x509.BasicConstraints(ca=is_authority, path_length=None), critical=True)
        .add_extension(x509.KeyUsage(**{name: name == usage for name in USAGES}), critical=True)
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key), critical=False)
        .add_extension(
            x509.AuthorityKeyIdentifier.from_issuer_public_key(issuer_key.public_key()), critical=False
        )
    )
    if not is_authority:
        builder = builder.add_extension(x509.ExtendedKeyUsage([E_MAIL]), critical=False)
    return builder.sign(issuer_key, hashes.SHA256())
