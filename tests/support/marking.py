"""Certificates, pictures and a time stamp authority for tests of marks. Nothing leaves this machine."""

import datetime as dt
import io
import subprocess
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from functools import cache
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any, Self

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from PIL import Image

from facechain.media.marks.certificates import read_certificates, read_key
from facechain.media.marks.manifest_builder import Origin
from facechain.media.marks.marker import Marker, MarkOptions
from facechain.media.marks.signing import open_signer
from facechain.media.marks.trial_certificates import USAGES, TrialChain, make_trial_chain
from support.pictures import make_picture

ORIGIN = Origin(network=b"\x01" * 32, author=b"\x02" * 32, generator=b"\x03" * 32)


def chain(name: str = "Example GmbH") -> TrialChain:
    """Return the certificates of an organisation, the same in one process."""
    return _chain(name)


@cache
def _chain(name: str) -> TrialChain:
    return make_trial_chain(name, days=90)


def issued(
    subject: str = "CN=Generator,O=Example Inc",
    *,
    key: Any = None,
    public: Any = None,
    purposes: tuple[str, ...] = ("1.3.6.1.4.1.62558.2.1",),
    days: float = 90,
    issuer_days: float = 999,
) -> TrialChain:
    """Return a signer's certificate as an authority issues it, by default for C2PA claim signing alone.

    With `public`, it certifies that key, whose private half is elsewhere.
    """
    root_key, root_name = ec.generate_private_key(ec.SECP256R1()), "CN=Root,O=Example Authority"
    key, now, pem = key or ec.generate_private_key(ec.SECP256R1()), dt.datetime.now(dt.UTC), b""
    for name, holder, usage in ((subject, key, "digital_signature"), (root_name, root_key, "key_cert_sign")):
        issuer, owner = map(x509.Name.from_rfc4514_string, (root_name, name))
        serial, end = x509.random_serial_number(), now + dt.timedelta(days if holder is key else issuer_days)
        certified = public if public and holder is key else holder.public_key()
        builder = x509.CertificateBuilder(issuer, owner, certified, serial, now - dt.timedelta(9), end)
        for extension in (
            x509.BasicConstraints(ca=holder is root_key, path_length=None),
            x509.KeyUsage(**{item: item == usage for item in USAGES}),
            x509.SubjectKeyIdentifier.from_public_key(certified),
            x509.AuthorityKeyIdentifier.from_issuer_public_key(root_key.public_key()),
            *([x509.ExtendedKeyUsage(map(x509.ObjectIdentifier, purposes))] if holder is key else []),
        ):
            builder = builder.add_extension(extension, critical=isinstance(extension, x509.BasicConstraints))
        last = builder.sign(root_key, hashes.SHA256()).public_bytes(serialization.Encoding.PEM)
        pem += last
    secret = key.private_bytes(
        serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    )
    return TrialChain(root=last, certificates=pem, key=secret)


@contextmanager
def marker(
    name: str = "Example GmbH", *, origin: Origin = ORIGIN, marking: MarkOptions | None = None, **options: Any
) -> Iterator[Marker]:
    """Mark in the name of an organisation."""
    made = chain(name)
    certificates = read_certificates(made.certificates, "chain")
    if "command" not in options:
        options["key"] = read_key(made.key, certificates, "key")
    with open_signer(certificates, **options) as signer:
        yield Marker(signer, origin, options=marking)


def picture(form: str = "PNG", **options: Any) -> bytes:
    """Return a small picture as a file of a format."""
    buffer = io.BytesIO()
    Image.open(io.BytesIO(make_picture(1).data)).save(buffer, form, **options)
    return buffer.getvalue()


class Listener(ThreadingHTTPServer):
    """An HTTP server that keeps what it is asked, and answers as the test says."""

    def __init__(self, answer: Any = None) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        self.asked: list[bytes] = []
        self.answer = answer
        self.url = f"http://127.0.0.1:{self.server_port}"

    def __enter__(self) -> Self:
        self._thread = threading.Thread(target=self.serve_forever, kwargs={"poll_interval": 0.01})
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.shutdown()
        self._thread.join()
        self.server_close()


class _Handler(BaseHTTPRequestHandler):
    server: Listener

    def log_message(self, *_: object) -> None:
        pass

    def do_GET(self) -> None:
        self.do_POST()

    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        self.server.asked.append(body)
        content = b"" if self.server.answer is None else self.server.answer(body)
        if isinstance(content, tuple):  # a status and its headers
            self.send_response(content[0])
            for header in content[1].items():
                self.send_header(*header)
            content = b""
        else:
            self.send_response(200 if content else 404)
        self.send_header("Content-Type", "application/timestamp-reply")
        self.send_header("Content-Length", str(len(content)))
        self.end_headers()
        self.wfile.write(content)


TIME_STAMPING = """
[ tsa ]
default_tsa = own
[ own ]
serial = {folder}/serial
signer_digest = sha256
default_policy = 1.2.3.4.1
digests = sha256, sha384, sha512
ess_cert_id_alg = sha256
[ request ]
distinguished_name = name
x509_extensions = usage
prompt = no
[ name ]
O = Example
CN = Time stamps
[ usage ]
basicConstraints = critical, CA:false
keyUsage = critical, digitalSignature
extendedKeyUsage = critical, timeStamping
subjectKeyIdentifier = hash
authorityKeyIdentifier = keyid:always
"""


def time_stamps(folder: Path) -> Any:
    """Return what answers RFC 3161 requests, by OpenSSL."""
    config = folder / "tsa.cnf"
    config.write_text(TIME_STAMPING.format(folder=folder))
    (folder / "serial").write_text("01\n")
    own = [folder / "key.pem", folder / "own.pem"]
    make = [
        "openssl",
        "req",
        "-x509",
        "-newkey",
        "ec",
        "-pkeyopt",
        "ec_paramgen_curve:P-256",
        "-nodes",
        "-section",
        "request",
    ]
    files = ["-config", config, "-keyout", own[0], "-out", own[1]]
    subprocess.run([*make, *files], check=True, capture_output=True)

    def answer(request: bytes) -> bytes:
        (folder / "request").write_bytes(request)
        command = ["openssl", "ts", "-reply", "-config", config, "-queryfile", folder / "request"]
        return subprocess.run(
            [*command, "-inkey", own[0], "-signer", own[1]], check=True, capture_output=True
        ).stdout

    return answer


def signer_files(folder: Path, made: TrialChain | None = None) -> dict[str, Path]:
    """Write the certificates and their key; return them as the arguments of a marking client."""
    files = {"certificate": folder / "chain.pem", "certificate_key": folder / "signer.pem"}
    files["certificate"].write_bytes((made or chain()).certificates)
    files["certificate_key"].write_bytes((made or chain()).key)
    files["certificate_key"].chmod(0o600)
    return files
