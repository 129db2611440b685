"""Signs the answers of a node's detector, with the node's own key or with a certificate that its operator names."""

from __future__ import annotations

import datetime as dt
import logging
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, Any, Self

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.serialization import load_pem_private_key

from ....consensus.base.signing import NodeKey
from ....media.errors import CertificateError
from ....media.marks.certificates import read_certificates, read_key
from ....media.marks.marker_from_certificate import FILE_BYTES_MAX, read_pem
from ....media.verdict.signed_result import CertifiedKey, Detector, is_valid_at, sign_result
from ...keys.private_files import UnsafePermissions, read_private_file

if TYPE_CHECKING:
    from ....media.verdict.results import Detection
    from ...settings.config import NodeConfig

_log = logging.getLogger(__name__)


@dataclass(slots=True, kw_only=True)
class ResultSigner:
    """Signs detection results. Without arguments it makes a key that lasts as long as the object."""

    key: NodeKey = field(default_factory=lambda: NodeKey(Ed25519PrivateKey.generate()))
    url: str | None = None
    """The detector's public address. It is never taken from a request, in which a visitor could name any."""
    files: tuple[Path, Path] | None = None
    """The PEM files of a certificate chain and its private key, which sign instead of `key`."""
    _certified: CertifiedKey | None = field(default=None, init=False, repr=False)

    @classmethod
    def open(cls, config: NodeConfig, key: NodeKey) -> Self:
        """Return the signer that a node's settings describe.

        Raises:
            CertificateError, UnsafePermissions, OSError: the settings name a certificate that cannot sign.
        """
        chain, secret = config.detector_certificate, config.detector_certificate_key
        if (chain is None) != (secret is None):
            raise CertificateError("set both detector_certificate and detector_certificate_key, or neither")
        signer = cls(
            key=key, url=config.detector_url or None, files=(chain, secret) if chain and secret else None
        )
        signer._certified = None if signer.files is None else _load(*signer.files)
        return signer

    def sign(
        self, detection: Detection, file_hash: bytes, *, software: str, network_id: bytes, height: int
    ) -> dict[str, Any]:
        """Return the verdict on the file with the SHA-256 `file_hash` as a signed JSON object. This may block."""
        now = dt.datetime.now(dt.UTC)
        detector = Detector(
            node_key=self.key.public, url=self.url, software=software, network_id=network_id, height=height
        )
        return sign_result(detection, file_hash, detector=detector, time=now, signer=self._current(now))

    def _current(self, now: dt.datetime) -> NodeKey | CertifiedKey:
        """Return the key to sign with. An expired certificate is read again; until it is renewed, the node key signs."""
        known = self._certified
        if self.files is None or (known is not None and is_valid_at(known.chain, now)):
            return known or self.key
        try:
            self._certified = _load(*self.files)
        except (CertificateError, UnsafePermissions, OSError) as error:
            self._certified = None
            if known is not None:
                _log.warning("detection results are signed with the node key from now on: %s", error)
        return self._certified or self.key


def _load(chain: Path, key: Path) -> CertifiedKey:
    certificates = read_certificates(read_pem(chain), str(chain))
    if not is_valid_at(certificates.chain, dt.datetime.now(dt.UTC)):
        raise CertificateError(f"{chain} has a certificate that is not valid today", hint="renew the chain")
    secret = read_key(read_private_file(key, max_bytes=FILE_BYTES_MAX), certificates, str(key))
    return CertifiedKey(key=load_pem_private_key(secret, None), chain=certificates.chain)
