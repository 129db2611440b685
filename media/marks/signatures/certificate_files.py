"""Reads a signing certificate and its key from their files, and reads them again after they were renewed."""

import logging
from collections.abc import Callable
from pathlib import Path
from typing import TYPE_CHECKING, Final

from facechain.consensus.base.exit_codes import ReportedError

if TYPE_CHECKING:
    from facechain.media.marks.certificates import Certificates

FILE_BYTES_MAX: Final = 2**20

_log: Final = logging.getLogger("facechain.marking")


def read_pem(path: Path) -> bytes:
    """Read a certificate or key file in PEM format. Anything beyond the first MiB is ignored."""
    with path.open("rb") as file:
        return file.read(FILE_BYTES_MAX)


class CertificateFiles:
    """Loads a C2PA signing certificate and its private key from their files, and notices when they are renewed.

    `key` is None if an external command holds the key.
    """

    def __init__(
        self, chain: Path, key: Path | None, read_key_file: Callable[[Path], bytes] = read_pem
    ) -> None:
        self._chain = chain
        self._key = key
        self._read_key_file = read_key_file
        self._loaded: bytes | None = b""
        """The content of the certificate file when it was last loaded, to notice a renewal.

        It is empty before the first load, and None if the file is a pipe, which cannot be read again.
        """
        self._complaint = ""

    def read(self) -> tuple[Certificates, bytes | None]:
        """Return the certificate chain and the private key (PEM). Raise CertificateError or OSError if unusable."""
        from facechain.media.marks.certificates import read_certificates, read_key

        pem = read_pem(self._chain)
        certificates = read_certificates(pem, str(self._chain))
        key = None
        if self._key is not None:
            key = read_key(self._read_key_file(self._key), certificates, str(self._key))
        self._loaded = pem if self._chain.is_file() else None  # a pipe cannot be read again
        return certificates, key

    def read_if_renewed(self) -> tuple[Certificates, bytes | None] | None:
        """Return the chain and key if the chain's file has changed since it was read, and None otherwise.

        Files that cannot sign, as when only one of the two has been replaced so far, also give None. The reason
        is logged once, and the next call tries them again.
        """
        try:
            if self._loaded is None or read_pem(self._chain) == self._loaded:
                return None
            certificates, key = self.read()
        except (OSError, ReportedError) as error:
            if str(error) != self._complaint:
                state = "the previous one stays in use" if self._loaded else "none is in use"
                _log.warning("cannot use the signing certificate, so %s: %s", state, error)
            self._complaint = str(error)
            return None
        self._complaint = ""
        _log.info("%s was renewed: %s", self._chain, certificates.validity)
        return certificates, key
