"""Signs the results of a node's checks for AI-generated images, with the node's key or the operator's certificate."""

import datetime as dt
import logging
import threading
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Final, Self

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.serialization import load_pem_private_key

from facechain.consensus.base.signing import NodeKey
from facechain.media.errors import CertificateError
from facechain.media.marks.certificates import CertificateExpiredError, CertificateNotYetValidError
from facechain.media.verdict.signed_result import (
    CertifiedKey,
    Detector,
    SignedResult,
    is_valid_at,
    sign_result,
)
from facechain.node.settings.signing_certificates import private_certificate_files

if TYPE_CHECKING:
    from facechain.media.marks.certificates import Certificates
    from facechain.media.marks.signatures.certificate_files import CertificateFiles
    from facechain.media.verdict.results import Detection
    from facechain.node.settings.config import NodeConfig

_NOT_VALID: Final = (
    "detector_certificate is not currently valid; results will be signed with the node key until the "
    "certificate is renewed or this machine's clock is corrected"
)

_log = logging.getLogger(__name__)


@dataclass(slots=True, kw_only=True)
class ResultSigner:
    """Signs the node's answers to "is this image AI-generated?", so that others can verify who gave them.

    If no `key` is given, a temporary one is generated.
    """

    key: NodeKey = field(default_factory=lambda: NodeKey(Ed25519PrivateKey.generate()))
    url: str | None = None
    """The public URL of this node's detection service, which signed results name.

    It comes from the settings and never from a request, because a visitor could put any host name there.
    """
    _files: CertificateFiles | None = field(default=None, init=False, repr=False)
    _lock: threading.Lock = field(default_factory=threading.Lock, init=False, repr=False)
    _certified: CertifiedKey | None = field(default=None, init=False, repr=False)
    _has_warned: bool = field(default=False, init=False, repr=False)

    @classmethod
    def open(cls, config: NodeConfig, key: NodeKey) -> Self:
        """Create the signer of detection results from a node's settings. It uses their certificate if they name one.

        Outside that certificate's validity period, the node's own `key` signs instead, so that the node still starts.

        Raises:
            CertificateError, UnsafePermissions, OSError: the certificate is unusable for another reason.
        """
        chain, secret = config.detector_certificate, config.detector_certificate_key
        if (chain is None) != (secret is None):
            raise CertificateError("set both detector_certificate and detector_certificate_key, or neither")
        signer = cls(key=key, url=config.detector_url or None)
        if chain is not None:
            signer._files = private_certificate_files(chain, secret)
            try:
                signer._certified = _certified_key(*signer._files.read())
            except CertificateExpiredError, CertificateNotYetValidError:
                _log.warning(_NOT_VALID)
        return signer

    def sign(
        self, detection: Detection, file_hash: bytes, *, software: str, network_id: bytes, height: int
    ) -> dict[str, Any]:
        """Sign `detection`, the result of checking the file with the SHA-256 `file_hash`, and return it as JSON.

        The call may read certificate files, so run it in a thread.
        """
        now = dt.datetime.now(dt.UTC)
        detector = Detector(
            node_key=self.key.public, url=self.url, software=software, network_id=network_id, height=height
        )
        return sign_result(detection, file_hash, detector=detector, time=now, signer=self._current(now))

    def has_signed(self, result: SignedResult) -> bool:
        """Return whether a verified result was signed with this node's key, or with its present certificate."""
        if not result.certificates:
            return result.detector.node_key == self.key.public
        certified = self._certified
        return certified is not None and result.certificates[0] == certified.chain[0]

    def _current(self, now: dt.datetime) -> NodeKey | CertifiedKey:
        """Return the key that signs detection results: that of the operator's certificate if valid, else the node's.

        If the certificate's files have been replaced, or could not be used before, they are loaded first.
        """
        with self._lock:
            if self._files is not None and (renewed := self._files.read_if_renewed()) is not None:
                self._certified = _certified_key(*renewed)
            if self._certified is None:
                return self.key
            is_valid = is_valid_at(self._certified.chain, now)
            if not is_valid and not self._has_warned:
                _log.warning(_NOT_VALID)
            self._has_warned = not is_valid
            return self._certified if is_valid else self.key


def _certified_key(certificates: Certificates, key: bytes | None) -> CertifiedKey:
    return CertifiedKey(key=load_pem_private_key(key or b"", None), chain=certificates.chain)
