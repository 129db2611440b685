"""What a certificate lacks is named before anything is signed."""

import datetime as dt

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa

from facechain.media.errors import CertificateError
from facechain.media.marks.certificates import read_certificates, read_key
from support.marking import chain


def self_signed(key, *extensions: x509.ExtensionType, days: int = 1) -> bytes:
    """Return a certificate with these extensions alone."""
    name = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, "Jane")])
    now = dt.datetime.now(dt.UTC)
    builder = x509.CertificateBuilder(
        name, name, key.public_key(), 7, now - dt.timedelta(9), now + dt.timedelta(days)
    )
    for extension in extensions:
        builder = builder.add_extension(extension, critical=False)
    digest = None if isinstance(key, ed25519.Ed25519PrivateKey) else hashes.SHA256()
    return builder.sign(key, digest).public_bytes(serialization.Encoding.PEM)


def good(key) -> tuple[x509.ExtensionType, ...]:
    signs = {
        name: name == "digital_signature"
        for name in x509.KeyUsage.__init__.__annotations__
        if name != "return"
    }
    return (
        x509.AuthorityKeyIdentifier.from_issuer_public_key(key.public_key()),
        x509.KeyUsage(**signs),
        x509.ExtendedKeyUsage([x509.ObjectIdentifier("1.3.6.1.5.5.7.3.36")]),
    )


P256 = ec.generate_private_key(ec.SECP256R1())


@pytest.mark.parametrize(
    "left_out, named", [(0, "Authority Key Identifier"), (1, "digitalSignature"), (2, "Extended Key Usage")]
)
def test_a_missing_extension_is_named_alone(left_out: int, named: str) -> None:
    extensions = [item for number, item in enumerate(good(P256)) if number != left_out]
    with pytest.raises(CertificateError, match="certificate of Jane cannot sign marks") as found:
        read_certificates(self_signed(P256, *extensions), "chain.pem")
    assert named in found.value.message
    assert found.value.message.count(" extension") == 1


def test_an_expired_certificate_without_anything_names_it_all() -> None:
    with pytest.raises(CertificateError) as found:
        read_certificates(self_signed(P256, days=-1), "chain.pem")
    assert "validity" in found.value.message
    assert found.value.message.count(" extension") == 3


@pytest.mark.parametrize(
    "key, algorithm",
    [
        (P256, "es256"),
        (ec.generate_private_key(ec.SECP384R1()), "es384"),
        (ed25519.Ed25519PrivateKey.generate(), "ed25519"),
        (rsa.generate_private_key(65537, 2048), "ps256"),
        (ec.generate_private_key(ec.SECP256K1()), None),
    ],
)
def test_the_algorithm_follows_from_the_key(key, algorithm: str | None) -> None:
    pem = self_signed(key, *good(key))
    if algorithm is None:
        with pytest.raises(CertificateError, match=r"supported key .*P-256"):
            read_certificates(pem, "chain.pem")
    else:
        assert read_certificates(pem, "chain.pem").algorithm == algorithm


def test_a_chain_in_another_order_is_refused() -> None:
    own, other = (chain(name).certificates for name in ("Example GmbH", "Other AG"))
    with pytest.raises(CertificateError, match="follows Example GmbH in the chain, but is not its issuer"):
        read_certificates(own.split(b"-----BEGIN")[1].join((b"-----BEGIN", b"")) + other, "chain.pem")


def test_what_is_no_certificate_or_no_key_of_it_is_told() -> None:
    certificates = read_certificates(chain().certificates, "chain.pem")
    with pytest.raises(CertificateError, match="has no valid certificate in PEM"):
        read_certificates(chain().key, "key.pem")
    with pytest.raises(CertificateError, match="has no valid private key in PEM"):
        read_key(chain().certificates, certificates, "chain.pem")
    with pytest.raises(CertificateError, match="not the private key for Example GmbH"):
        read_key(chain("Other AG").key, certificates, "key.pem")
    locked = P256.private_bytes(
        serialization.Encoding.PEM,
        serialization.PrivateFormat.PKCS8,
        serialization.BestAvailableEncryption(b"x"),
    )
    with pytest.raises(CertificateError, match="--sign-command"):
        read_key(locked, certificates, "key.pem")
