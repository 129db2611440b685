"""Loads a signing certificate and its key from PEM files, and creates the `Marker` that signs images with them."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import TYPE_CHECKING

from facechain.media.marks.signatures.certificate_files import CertificateFiles, read_pem

if TYPE_CHECKING:
    from facechain.media.watermark.interface import Watermarks

    from .manifest_builder import Origin
    from .marker import Marker, MarkOptions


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

    If the files are replaced while the marker is open, it signs the next image with the new certificate.

    Args:
        certificate: a PEM file with the certificate chain, the signer's certificate first.
        key: a PEM file with the private key; None if you use `sign_command` instead.
        sign_command: a program and its arguments. It reads bytes on standard input and writes their
            signature.
        time_stamp_url: the RFC 3161 authority that timestamps each signature. You can list several, separated
            by spaces, and they are tried in turn.
        origin: the network, author and generator to record in manifests.
        watermarks: the kind of watermark; facechain's own by default.
        options: the declared source type, and whether prompts are removed.
        read_key_file: the function that reads `key`. The command line passes one that checks the file's
            permissions.

    Raises:
        CertificateError: the certificate or the key cannot sign manifests.
    """
    import c2pa  # noqa: F401 - report a missing extra before any file is read
    import iscc_lib  # noqa: F401 - same

    from facechain.media.watermark.interface import BUILT_IN_WATERMARKS

    from .manifest_builder import Origin
    from .marker import Marker
    from .signing import open_signer

    files = CertificateFiles(Path(certificate), None if key is None else Path(key), read_key_file)
    certificates, secret = files.read()
    with open_signer(
        certificates,
        key=secret,
        command=sign_command,
        time_stamp_url=time_stamp_url,
        renewed=files.read_if_renewed,
    ) as signer:
        yield Marker(signer, origin or Origin(), watermarks or BUILT_IN_WATERMARKS, options)
