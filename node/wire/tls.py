"""TLS 1.3 for peer connections: the node's self-signed certificate, and the server and client contexts.

Clients do not validate the certificate. Instead, peers prove their identity in facechain's own handshake,
which follows the TLS one and binds the node's key to the certificate's hash.
"""

import datetime as dt
import ssl
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import NameOID

from facechain.consensus.base.exit_codes import ReportedError
from facechain.consensus.base.hashing import sha256
from facechain.system.files.atomic_write import write_file
from facechain.system.files.permissions import describe_open, how_to_close, make_private

CERTIFICATE_FILE: Final = "p2p-tls.pem"
"""File in the data directory with both the TLS private key and the certificate, so that they always match."""

_SUBJECT: Final = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, "facechain node")])
# The end date is RFC 5280's value for "never expires". No peer checks the dates, and clocks may be wrong.
_NOT_BEFORE: Final = dt.datetime(2020, 1, 1, tzinfo=dt.UTC)
_NOT_AFTER: Final = dt.datetime(9999, 12, 31, 23, 59, 59, tzinfo=dt.UTC)


class TlsError(ReportedError):
    """The node's TLS certificate file cannot be used. The message says what to do."""


@dataclass(frozen=True, slots=True, kw_only=True)
class TlsIdentity:
    """A node's TLS certificate: the path of its file, and the SHA-256 of its DER encoding."""

    path: Path
    certificate_hash: bytes


def open_identity(directory: Path) -> TlsIdentity:
    """Load the TLS certificate from a data directory, creating it with mode 0600 if it is missing or empty.

    Raises:
        TlsError: the file is not a valid certificate, or other users can access it.
    """
    path = directory / CERTIFICATE_FILE
    if not path.exists() or not path.stat().st_size:  # a full disk or a power cut can leave an empty file
        directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        write_file(path, _make_pem(), mode=0o600)
    if not make_private(path, found := path.stat()):
        raise TlsError(describe_open(path, found.st_mode & 0o777), advice=how_to_close([path]))
    try:
        certificate = x509.load_pem_x509_certificate(path.read_bytes())
    except ValueError as error:
        raise TlsError(
            f"{path} is not a TLS certificate ({error})",
            advice="delete the file, and the node will create a new one",
        ) from error
    return TlsIdentity(
        path=path, certificate_hash=sha256(certificate.public_bytes(serialization.Encoding.DER))
    )


def server_context(identity: TlsIdentity) -> ssl.SSLContext:
    """Return a TLS 1.3 server context. Raises TlsError if the key and certificate cannot be loaded."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.minimum_version = ssl.TLSVersion.TLSv1_3
    context.num_tickets = 0
    try:
        context.load_cert_chain(identity.path)
    except (ssl.SSLError, OSError) as error:
        raise TlsError(
            f"{identity.path} has no matching TLS key and certificate ({error})",
            advice="delete the file, and the node will create a new one",
        ) from error
    return context


def client_context() -> ssl.SSLContext:
    """Return a TLS 1.3 client context that accepts any certificate.

    The peer is authenticated afterwards, by its node key, in facechain's own handshake.
    """
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.minimum_version = ssl.TLSVersion.TLSv1_3
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    return context


def _make_pem() -> bytes:
    key = ec.generate_private_key(ec.SECP256R1())
    certificate = (
        x509.CertificateBuilder()
        .subject_name(_SUBJECT)
        .issuer_name(_SUBJECT)
        .public_key(key.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(_NOT_BEFORE)
        .not_valid_after(_NOT_AFTER)
        .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
        .sign(key, hashes.SHA256())
    )
    private = key.private_bytes(
        serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    )
    return private + certificate.public_bytes(serialization.Encoding.PEM)
