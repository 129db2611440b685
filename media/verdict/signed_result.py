"""Writes and verifies signed detection results: JSON files that state what a node answered about an image, and when.

The signature covers the whole object except its member `signature`, in the canonical form of RFC 8785. The
signed bytes start with a label of their own, so the signature is valid for nothing else, whatever text an
uploaded image put into the answer.

Source: ``docs/formats.md``, section "Detection results"; sub-measure 2.1.2 of the EU's Code of Practice on
Transparency of AI-Generated Content.
"""

import datetime as dt
import json
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Final

from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm

from facechain.consensus.base.bounded_json import parse_json
from facechain.consensus.base.hashing import sha256
from facechain.consensus.base.signing import NodeKey, Purpose, signed_message, verify_signature
from facechain.media.marks.certificates import (
    is_for_claims,
    is_issued_under,
    is_signed_by,
    pem_of,
    signing_parameters,
)
from facechain.system.errors import ExplainedError

if TYPE_CHECKING:
    from cryptography.hazmat.primitives.asymmetric.types import PrivateKeyTypes

    from .results import Detection

FORMAT: Final = "facechain-detection-1"
ANSWER_KEY: Final = "signed_result"
"""The JSON key under which the response of `POST /v1/detect` holds the signed result."""
SIGNED_KEYS: Final = (
    "result",
    "sure",
    "headline",
    "confirmed",
    "notes",
    "not_checked",
    "layers",
    "registration",
)
"""The keys of a detection's JSON that the signature covers. None holds a float, whose formatting could vary."""
LATER_SIGNED_KEYS: Final = ("part", "other_watermarks")
"""Further keys that the signature covers. A stored result may lack them."""
FILE_BYTES_MAX: Final = 2**23
CERTIFICATES_MAX: Final = 16
MEANING: Final = (
    "A valid signature proves that the signer gave this answer for the file with this SHA-256. It does not prove that "
    "the answer is right or still current, or that an image without marks is genuine: only marks and registrations "
    "were looked for. The time and the detector's address are the signer's own statement."
)


class InvalidResultError(ExplainedError):
    """A file is not a signed detection result, or was changed after it was signed."""


@dataclass(frozen=True, slots=True, kw_only=True)
class CertifiedKey:
    """A private key with its certificate chain, the key's own certificate first."""

    key: PrivateKeyTypes
    chain: tuple[x509.Certificate, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class Detector:
    """Identifies the node that checked an image, and the state of its chain."""

    node_key: bytes
    url: str | None
    """The address at which the public reaches the node, if its operator has named one."""
    software: str
    network_id: bytes
    height: int


@dataclass(frozen=True, slots=True, kw_only=True)
class SignedResult:
    """A detection result whose signature is valid. Its texts are the signer's, so escape them before display."""

    file_hash: bytes
    """The SHA-256 of the file that was checked."""
    time: dt.datetime
    detector: Detector
    detection: Mapping[str, Any]
    certificates: tuple[x509.Certificate, ...]
    """The certificate chain of the key that signed this result; empty if the node signed with its own node key."""

    def distrust(self, *, node_keys: Collection[bytes] = (), roots: bytes = b"") -> str | None:
        """Return why the signer is not trusted, given the trusted node keys and PEM `roots`; None if it is trusted."""
        if not self.certificates:
            return None if self.detector.node_key in node_keys else "you have not named this node key"
        if not is_issued_under(self.certificates, roots):
            return "the certificate is not from an authority that you named"
        if not is_for_claims(self.certificates[0]):
            return "the certificate is not one for signing documents or images"
        return (
            None
            if is_valid_at(self.certificates, self.time)
            else "the certificate was not valid at that time"
        )


def is_valid_at(chain: Sequence[x509.Certificate], time: dt.datetime) -> bool:
    """Return whether `time` is within the validity period of every certificate of a chain."""
    return all(item.not_valid_before_utc <= time <= item.not_valid_after_utc for item in chain)


def sign_result(
    detection: Detection,
    file_hash: bytes,
    *,
    detector: Detector,
    time: dt.datetime,
    signer: NodeKey | CertifiedKey,
) -> dict[str, Any]:
    """Return the verdict on the file with the SHA-256 `file_hash` as a signed JSON object."""
    answer = detection.as_json()
    chain = signer.chain if isinstance(signer, CertifiedKey) else ()
    content = {
        "format": FORMAT,
        "meaning": MEANING,
        "sha256": file_hash.hex(),
        "time": time.astimezone(dt.UTC).strftime("%Y-%m-%dT%H:%M:%SZ"),
        "detector": {
            "url": detector.url,
            "node_key": detector.node_key.hex(),
            "software": detector.software,
            "network_id": detector.network_id.hex(),
            "height": detector.height,
        },
        "detection": {key: answer[key] for key in (*SIGNED_KEYS, *LATER_SIGNED_KEYS)},
        "certificates": [pem_of(item).decode() for item in chain],
    }
    if isinstance(signer, NodeKey):
        signature = signer.sign(Purpose.DETECTION_RESULT, detector.network_id, _digest(content))
    else:
        signature = signer.key.sign(_message(content, detector), *signing_parameters(chain[0]))  # type: ignore[union-attr]
    return content | {"signature": signature.hex()}


def looks_like_result(data: bytes) -> bool:
    """Return whether a file is JSON, in any Unicode encoding, that names the format of signed detection results."""
    start = data[:64].lstrip(b"\xef\xbb\xbf\xff\xfe\x00 \t\r\n")
    return start.startswith(b"{") and b"facechain-detection-" in data[:FILE_BYTES_MAX].replace(b"\0", b"")


def verify_result(data: bytes) -> SignedResult:
    """Check the signature of a signed detection result, or of the one inside a saved answer of `POST /v1/detect`.

    This does not say whether the signer is trusted; see `SignedResult.distrust`.

    Raises:
        InvalidResultError: the file is malformed, or its signature is not valid.
    """
    try:
        outer = parse_json(data, object_pairs_hook=_without_repeats)
        content = dict(outer.get(ANSWER_KEY, outer))
        if content["format"] != FORMAT:
            raise InvalidResultError(
                f"its format is {str(content['format'])[:60]!r}, but this release reads only {FORMAT}"
            )
        signature = bytes.fromhex(content.pop("signature"))
        result = _parse(content)
        is_valid = _is_signed(content, result, signature)
        is_same = ANSWER_KEY not in outer or (
            all(outer[key] == result.detection[key] for key in SIGNED_KEYS)
            and all(outer.get(key) == result.detection.get(key) for key in LATER_SIGNED_KEYS)
        )
    except KeyError as error:
        raise InvalidResultError(
            f"it is not a complete signed detection result: {error} is missing"
        ) from error
    except (
        ValueError,
        TypeError,
        AttributeError,
        RecursionError,
        UnsupportedAlgorithm,
        x509.InvalidVersion,
    ) as error:
        raise InvalidResultError(f"it is damaged: {str(error)[:120]}") from error
    if not is_valid:
        raise InvalidResultError("its signature is not valid, so it was changed after signing or forged")
    if not is_same:
        raise InvalidResultError(f"the answer differs from the signed one in its member {ANSWER_KEY}")
    return result


def _parse(content: Mapping[str, Any]) -> SignedResult:
    detector, detection = content["detector"], content["detection"]
    if len(content["certificates"]) > CERTIFICATES_MAX:
        raise ValueError(f"it has more than {CERTIFICATES_MAX} certificates")
    texts = (detection["result"], detection["headline"], *detection["notes"], *detection["not_checked"])
    if not all(isinstance(text, str) for text in texts):
        raise TypeError("the answer is not text")
    return SignedResult(
        file_hash=bytes.fromhex(content["sha256"]),
        time=dt.datetime.strptime(content["time"], "%Y-%m-%dT%H:%M:%SZ").replace(tzinfo=dt.UTC),
        detector=Detector(
            node_key=bytes.fromhex(detector["node_key"]),
            url=detector["url"],
            software=detector["software"],
            network_id=bytes.fromhex(detector["network_id"]),
            height=detector["height"],
        ),
        detection=detection,
        certificates=tuple(x509.load_pem_x509_certificate(text.encode()) for text in content["certificates"]),
    )


def _is_signed(content: Mapping[str, Any], result: SignedResult, signature: bytes) -> bool:
    detector = result.detector
    if not result.certificates:
        return verify_signature(
            detector.node_key, signature, Purpose.DETECTION_RESULT, detector.network_id, _digest(content)
        )
    return is_signed_by(result.certificates[0], signature, _message(content, detector))


def _message(content: Mapping[str, Any], detector: Detector) -> bytes:
    return signed_message(Purpose.DETECTION_RESULT, detector.network_id, _digest(content))


def _digest(content: Mapping[str, Any]) -> bytes:
    """Return the SHA-256 of a JSON object's canonical form. With ASCII keys and no fractions, this is RFC 8785."""
    text = json.dumps(content, sort_keys=True, separators=(",", ":"), ensure_ascii=False)
    return sha256(text.encode(errors="surrogatepass"))


def _without_repeats(members: list[tuple[str, Any]]) -> dict[str, Any]:
    """Build a JSON object, refusing a repeated key: a person could read one value while another is verified."""
    content = dict(members)
    if len(content) != len(members):
        raise ValueError("a key occurs twice")
    return content
