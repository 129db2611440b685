"""Finds the certificates with which a node signs marked images and detection results, and watches them expire."""

from __future__ import annotations

import logging
import threading
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Self

from ...consensus.base.exit_codes import ReportedError
from ...media.errors import CertificateError
from ...media.marks.daily_reminder import log_daily
from ...media.marks.signatures.certificate_files import FILE_BYTES_MAX, CertificateFiles, read_pem
from ..keys.private_files import read_private_file

if TYPE_CHECKING:
    from ...media.marks.certificates import Certificates
    from .config import NodeConfig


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
    """Follows one of a node's certificate chains through renewals, and logs when it expires soon or cannot be used."""

    def __init__(
        self, chain: Path | None, find_files: Callable[[], CertificateFiles | None], failure: str
    ) -> None:
        """`find_files` returns None while there is no certificate. `failure` says what an unusable one prevents."""
        self._chain, self._find_files, self._failure = chain, find_files, failure
        self._files: CertificateFiles | None = None
        self._in_use: Certificates | None = None
        self._lock = threading.Lock()

    @classmethod
    def of_marking(cls, config: NodeConfig) -> Self:
        """Return a watch on the certificate that signs marked images."""
        return cls(
            config.certificate_files[0],
            lambda: certificate_files(config) if has_certificate(config) else None,
            "this node cannot mark images",
        )

    @classmethod
    def of_detector(cls, config: NodeConfig) -> Self:
        """Return a watch on the certificate that signs detection results."""
        chain, key = config.detector_certificate, config.detector_certificate_key
        return cls(
            chain,
            lambda: None if chain is None else private_certificate_files(chain, key),
            "detector_certificate cannot sign detection results",
        )

    def check(self) -> float | None:
        """Look at the certificate's files, and return the Unix time at which it expires; None if there is none.

        While renewed files cannot be used, the result is still that of the previous certificate. This blocks.
        """
        with self._lock:
            try:
                return self._check()
            except (OSError, ReportedError) as error:
                log_daily(logging.ERROR, f"{self._failure}: {error}", about=self._chain)
        from cryptography import x509  # noqa: PLC0415

        with suppress(OSError, ValueError):
            if self._chain is not None:
                chain = x509.load_pem_x509_certificates(read_pem(self._chain))
                return min(item.not_valid_after_utc for item in chain).timestamp()
        return None

    def _check(self) -> float | None:
        if self._files is None or self._in_use is None:
            self._files = self._find_files()
            if self._files is None:
                return None
            self._in_use, _ = self._files.read()
        elif (renewed := self._files.read_if_renewed()) is not None:
            self._in_use, _ = renewed
        self._in_use.remind_of_expiry()
        return self._in_use.first_to_expire.not_valid_after_utc.timestamp()
