"""Loads the certificate authorities that are trusted when C2PA manifests are verified."""

from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from facechain.media.errors import CertificateError

LIST_BYTES_MAX: Final = 2**22


@dataclass(frozen=True, slots=True, kw_only=True)
class TrustLists:
    """The trusted certificate authorities for C2PA manifests, as two PEM lists."""

    signers: bytes = b""
    """The certificate authorities, in PEM, that are trusted both for manifest signers and for time stamps."""
    time_stamps: bytes = b""
    """The certificate authorities, in PEM, that are trusted for time stamps but not for manifest signers."""


NO_TRUST: Final = TrustLists()


def load_trust_lists(
    signers: Sequence[Path] | Path | None, time_stamps: Sequence[Path] | Path | None
) -> TrustLists:
    """Read the certificate authorities that are trusted for signers and for time stamps, from PEM files.

    Each argument is one file or several. If it is None, its list of authorities is empty.

    Raises:
        CertificateError: a file cannot be read, is too large or holds no certificate.
    """
    return TrustLists(signers=_load(signers), time_stamps=_load(time_stamps))


def _load(files: Sequence[Path] | Path | None) -> bytes:
    return b"".join(map(_load_file, (files,) if isinstance(files, Path) else files or ()))


def _load_file(path: Path) -> bytes:
    from facechain.media.marks.certificates import read_roots

    try:
        with path.open("rb") as file:
            pem = file.read(LIST_BYTES_MAX + 1)
    except OSError as error:
        raise CertificateError(
            f"cannot read the trust list {path}: {error.strerror}",
            advice="correct the path in the option, or in the c2pa_trust or c2pa_tsa_trust setting",
        ) from error
    if len(pem) > LIST_BYTES_MAX:
        raise CertificateError(f"the trust list {path} is larger than the limit of {LIST_BYTES_MAX:,} bytes")
    return read_roots(pem, str(path))
