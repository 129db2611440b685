"""Finds the certificate with which a node signs marked images, and watches for its renewal and its expiry."""

from __future__ import annotations

import logging
import threading
import time
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Final

from ...consensus.base.exit_codes import ReportedError
from ...media.errors import CertificateError
from ...media.marks.signatures.certificate_files import FILE_BYTES_MAX, CertificateFiles, read_pem
from ..keys.private_files import read_private_file

if TYPE_CHECKING:
    from ...media.marks.certificates import Certificates
    from .config import NodeConfig

REMINDER_SECONDS: Final = 86_400.0
"""How often the log repeats the same warning about the certificate."""

_log: Final = logging.getLogger(__name__)


def is_certificate_named(config: NodeConfig) -> bool:
    """Return whether a setting names the marking certificate, its key or its signing command."""
    return bool(config.mark_certificate or config.mark_certificate_key or config.mark_sign_command)


def has_certificate(config: NodeConfig) -> bool:
    """Return whether a setting names a marking certificate, or the data directory has one."""
    return is_certificate_named(config) or config.certificate_files[0].exists()


def certificate_files(config: NodeConfig) -> CertificateFiles:
    """Return the files of the marking certificate. Raise CertificateError if both a key and a command are set."""
    if config.mark_sign_command and config.mark_certificate_key:
        raise CertificateError("set either mark_certificate_key or mark_sign_command, not both")
    chain, key = config.certificate_files
    return private_certificate_files(chain, None if config.mark_sign_command else key)


def private_certificate_files(chain: Path, key: Path | None) -> CertificateFiles:
    """Return the files of a certificate whose key is refused if other users can read it."""
    return CertificateFiles(chain, key, partial(read_private_file, max_bytes=FILE_BYTES_MAX))


class CertificateWatch:
    """Follows a node's marking certificate through renewals, and logs when it expires soon or cannot be used."""

    def __init__(self, config: NodeConfig) -> None:
        self._config = config
        self._files: CertificateFiles | None = None
        self._in_use: Certificates | None = None
        self._logged = ("", 0.0)
        self._lock = threading.Lock()

    def check(self) -> float | None:
        """Look at the certificate's files, and return the Unix time at which it expires; None if there is none.

        While renewed files cannot be used, the result is still that of the previous certificate. This blocks.
        """
        with self._lock:
            try:
                return self._check()
            except (OSError, ReportedError) as error:
                self._remind(logging.ERROR, f"this node cannot mark images: {error}")
        from cryptography import x509  # noqa: PLC0415

        with suppress(OSError, ValueError):
            pem = read_pem(self._config.certificate_files[0])
            return x509.load_pem_x509_certificate(pem).not_valid_after_utc.timestamp()
        return None

    def _check(self) -> float | None:
        if self._files is None or self._in_use is None:
            if not has_certificate(self._config):
                return None
            self._files = certificate_files(self._config)
            self._in_use, _ = self._files.read()
        elif (renewed := self._files.read_if_renewed()) is not None:
            self._in_use, _ = renewed
        from ...media.marks.certificates import RENEW_ADVICE  # noqa: PLC0415

        expiry = self._in_use.own.not_valid_after_utc.timestamp()
        if self._in_use.expires_soon:
            level = logging.ERROR if expiry < time.time() else logging.WARNING
            self._remind(level, f"{self._in_use.validity}; {RENEW_ADVICE}")
        return expiry

    def _remind(self, level: int, message: str) -> None:
        if message != self._logged[0] or time.monotonic() >= self._logged[1] + REMINDER_SECONDS:
            self._logged = (message, time.monotonic())
            _log.log(level, "%s", message)
