"""Opens a marker from the files of a certificate chain and its key."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from .manifest import Origin
    from .marker import Marker, MarkOptions
    from .watermarking import Watermarks

FILE_BYTES_MAX: Final = 2**20


def read_pem(path: Path) -> bytes:
    """Return a file of certificates, or the beginning of a file that is too long to be one."""
    with path.open("rb") as file:
        return file.read(FILE_BYTES_MAX)


@contextmanager
def open_marker(
    certificate: Path | str,
    key: Path | str | None = None,
    *,
    sign_command: Sequence[str] = (),
    time_stamp_url: str | None = None,
    origin: Origin | None = None,
    watermarks: Watermarks | None = None,
    options: MarkOptions | None = None,
    read_key_file: Callable[[Path], bytes] = read_pem,
) -> Iterator[Marker]:
    """Check a certificate chain and its key, and return a marker that signs with them.

    Args:
        certificate: file of certificates in PEM, the signer's first.
        key: file of the private key in PEM; None where `sign_command` signs.
        sign_command: a program and its arguments. It reads bytes and writes their signature.
        time_stamp_url: RFC 3161 authority that stamps the time of each mark.
        origin: the network, author and generator that manifests name.
        watermarks: the kind of watermark; facechain's own by default.
        options: the declared source type, and whether prompts are removed.
        read_key_file: reads `key`. The command passes a function that refuses a file open to other users.

    Raises:
        CertificateError: the certificate or the key cannot sign marks.
    """
    import c2pa  # noqa: F401 - named as missing before anything is read
    import iscc_lib  # noqa: F401 - same

    from .certificates import read_certificates, read_key
    from .manifest import Origin
    from .marker import Marker
    from .signing import open_signer
    from .watermarking import OWN

    certificates = read_certificates(read_pem(Path(certificate)), str(certificate))
    secret = None if key is None else read_key(read_key_file(Path(key)), certificates, str(key))
    with open_signer(certificates, key=secret, command=sign_command, time_stamp_url=time_stamp_url) as signer:
        yield Marker(signer, origin or Origin(), watermarks or OWN, options)
