"""Who signs marks, as options: a certificate with its key in a file, or with a command that has the key.

Owns where the certificates of `facechain certificate new` lie, which is the default.
"""

from __future__ import annotations

import shlex
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Final

import click

from ..errors import UsageError
from .options import gathered

if TYPE_CHECKING:
    from ...media.marks.manifest import Origin
    from ...media.marks.marker import Marker
    from ...media.marks.watermarking import Watermarks
    from ...node.settings.data_dir import DataDir

CHAIN_FILE: Final = "chain.pem"
KEY_FILE: Final = "key.pem"
ROOT_FILE: Final = "root.pem"
FILE_BYTES_MAX: Final = 2**20

_FILE: Final = click.Path(path_type=Path, exists=True, dir_okay=False)


@dataclass(frozen=True, slots=True, kw_only=True)
class MarkSigner:
    """What the options name."""

    certificate: Path | None
    certificate_key: Path | None
    sign_command: str | None
    time_stamp: str | None


def mark_signer_options(command: Callable[..., object]) -> Callable[..., object]:
    """Add the options, handed on as `mark_signer: MarkSigner`."""
    names = ("certificate", "certificate_key", "sign_command", "time_stamp")
    command = gathered("mark_signer", MarkSigner, *names)(command)
    for option in (
        click.option(
            "--time-stamp",
            metavar="URL",
            help="RFC 3161 authority that stamps the time of each mark.  [default: none is asked]",
        ),
        click.option(
            "--sign-command",
            metavar="COMMAND",
            help="Signs marks instead of a key file: gets bytes on its standard input and writes their signature.",
        ),
        click.option("--certificate-key", type=_FILE, help="Private key of the certificate, in PEM."),
        click.option(
            "--certificate",
            type=_FILE,
            help="Certificates in PEM, the signer's first.  [default: those of 'certificate new']",
        ),
    ):
        command = option(command)
    return command


@contextmanager
def open_marker(
    options: MarkSigner, origin: Origin, data_dir: DataDir, watermarks: Watermarks | None = None
) -> Iterator[Marker]:
    """Check the certificate and its key, and return what marks pictures; `watermarks` are those that it sets and names.

    Raises:
        CertificateError: says what is missing.
    """
    import c2pa  # noqa: F401 - named as missing before anything is read
    import iscc_lib  # noqa: F401 - same

    from ...media.marks.certificates import read_certificates, read_key
    from ...media.marks.marker import Marker
    from ...media.marks.signing import open_signer
    from ...media.marks.watermarking import OWN
    from ...node.keys.private_files import read_private_file

    chain, key_file = _files(options, data_dir)
    certificates = read_certificates(read_pem(chain), str(chain))
    key = None
    if key_file is not None:
        key = read_key(read_private_file(key_file, max_bytes=FILE_BYTES_MAX), certificates, str(key_file))
    try:
        command = shlex.split(options.sign_command or "")
    except ValueError as error:
        raise UsageError(
            "option --sign-command", expected="words as a shell takes them", got=str(error)
        ) from error
    with open_signer(certificates, key=key, command=command, time_stamp_url=options.time_stamp) as signer:
        yield Marker(signer, origin, watermarks or OWN)


def read_pem(path: Path) -> bytes:
    """Return a file of certificates, or the beginning of a file that is too long to be one."""
    with path.open("rb") as file:
        return file.read(FILE_BYTES_MAX)


def _files(options: MarkSigner, data_dir: DataDir) -> tuple[Path, Path | None]:
    """Return the files of the certificates and of the key; no key where a command signs."""
    if options.sign_command is not None and options.certificate_key is not None:
        raise UsageError(
            "a key to sign marks with", expected="--certificate-key or --sign-command", got="both"
        )
    if options.certificate is not None:
        if options.sign_command is None and options.certificate_key is None:
            raise UsageError(
                "a key to sign marks with", expected="--certificate-key or --sign-command", got="neither"
            )
        return options.certificate, options.certificate_key
    folder = data_dir.certificate
    if options.sign_command is not None or options.certificate_key is not None:
        raise UsageError("option --certificate", expected="the certificates of the key", got="none")
    if not (folder / CHAIN_FILE).exists():
        raise UsageError(
            "a certificate to sign marks with",
            expected="--certificate and its key",
            got="none",
            advice="for a trial, make one: facechain certificate new NAME",
        )
    return folder / CHAIN_FILE, folder / KEY_FILE
