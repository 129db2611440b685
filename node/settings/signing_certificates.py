"""Finds the certificates with which a node signs, and warns before they expire.

One signs the C2PA manifests of images that the node labels as AI-generated ("marks"). Another can sign the
results of the node's detector for such images.
"""

import logging
import threading
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Self

from facechain.consensus.base.exit_codes import ReportedError
from facechain.media.errors import CertificateError
from facechain.media.marks.certificate_warning_log import log_daily
from facechain.media.marks.signatures.certificate_files import FILE_BYTES_MAX, CertificateFiles, read_pem
from facechain.node.keys.owner_only_files import read_private_file

if TYPE_CHECKING:
    from facechain.media.marks.certificates import Certificates

    from .config import NodeConfig


def is_certificate_named(config: NodeConfig) -> bool:
    """Return whether the node's settings name a certificate, key or command for signing images' C2PA manifests."""
    return bool(config.mark_certificate or config.mark_certificate_key or config.mark_sign_command)


def has_certificate(config: NodeConfig) -> bool:
    """Return whether the node has a certificate for signing C2PA manifests, in its settings or its data directory."""
    return is_certificate_named(config) or config.certificate_files[0].exists()


def certificate_files(config: NodeConfig) -> CertificateFiles:
    """Return the files of the certificate and private key with which the node signs images' C2PA manifests.

    Raise CertificateError if the settings name both a key file and an external signing command.
    """
    if config.mark_sign_command and config.mark_certificate_key:
        raise CertificateError("set either mark_certificate_key or mark_sign_command, not both")
    chain, key = config.certificate_files
    return private_certificate_files(chain, None if config.mark_sign_command else key)


def private_certificate_files(chain: Path, key: Path | None) -> CertificateFiles:
    """Return an object that loads a certificate chain and its private key, and refuses a key that others can read."""
    return CertificateFiles(chain, key, partial(read_private_file, max_bytes=FILE_BYTES_MAX))


class CertificateWatch:
    """Monitors the files of a certificate with which the node signs, and logs if it expires soon or cannot be used.

    Renewed files are picked up without a restart.
    """

    def __init__(
        self,
        chain: Path | None,
        find_files: Callable[[], CertificateFiles | None],
        failure: str,
        *,
        signs_manifests: bool = False,
    ) -> None:
        """Prepare to monitor the certificate chain in the PEM file `chain`.

        `find_files` returns the certificate's files, or None while there is no certificate. `failure` starts
        the log message about an unusable certificate, as in "this node cannot mark images". With
        `signs_manifests`, the log also warns of what some C2PA readers reject.
        """
        self._chain, self._find_files, self._failure = chain, find_files, failure
        self._signs_manifests = signs_manifests
        self._files: CertificateFiles | None = None
        self._in_use: Certificates | None = None
        self._lock = threading.Lock()

    @classmethod
    def of_marking(cls, config: NodeConfig) -> Self:
        """Return a monitor for the certificate with which the node signs images' C2PA manifests."""
        return cls(
            config.certificate_files[0],
            lambda: certificate_files(config) if has_certificate(config) else None,
            "this node cannot mark images",
            signs_manifests=True,
        )

    @classmethod
    def of_detector(cls, config: NodeConfig) -> Self:
        """Return a monitor for the certificate that signs the results of the node's detector of AI-generated images."""
        chain, key = config.detector_certificate, config.detector_certificate_key
        return cls(
            chain,
            lambda: None if chain is None else private_certificate_files(chain, key),
            "detector_certificate cannot sign detection results",
        )

    def check(self) -> float | None:
        """Check the certificate's files, log any problem, and return the Unix time at which the certificate expires.

        Return None if there is no certificate. If the files were renewed but cannot be used, the previous
        certificate's time is returned. This call blocks.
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
        if self._signs_manifests:
            self._in_use.log_warnings()
        return self._in_use.first_to_expire.not_valid_after_utc.timestamp()
