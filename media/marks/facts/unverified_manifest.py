"""Parses a C2PA manifest (signed provenance metadata in an image) without verifying its signature.

It reads the manifest's content and certificates, and does not need the C2PA library.
"""

from typing import Any, Final

from cryptography import x509
from cryptography.x509.oid import NameOID

from facechain.consensus.base.errors import DecodeError
from facechain.media.formats import jumbf
from facechain.media.formats.cbor import read_cbor, read_cose
from facechain.media.marks.generator_model import DISCLOSURE
from facechain.media.marks.manifest_parser import ACTIONS, ASSERTION_BYTES_MAX, read_assertions

from .fact_types import Step
from .origin_from_history import METADATA, shorten_name

INGREDIENT: Final = "c2pa.ingredient"
CERTIFICATES_MAX: Final = 10

_X5CHAIN: Final = (33, "x5chain")
"""The keys under which a manifest's COSE signature may list the signer's certificates.

RFC 9360 specifies the number, but early manifests used the name.
"""


def read_unchecked(manifest: bytes) -> tuple[dict[str, Any], Step]:
    """Parse a C2PA manifest without verifying it. Raise DecodeError if it is damaged.

    Return its content in the C2PA library's JSON format, and a `Step` that names its signer.
    """
    assertions = list(read_assertions(manifest, (ACTIONS, DISCLOSURE, INGREDIENT, *METADATA)))
    claim = read_cbor(_part(manifest, "c2pa.claim") or b"\xa0")
    claim = claim if isinstance(claim, dict) else {}
    software = claim.get("claim_generator_info")
    description = {
        "claim_generator": claim.get("claim_generator"),
        "claim_generator_info": software if isinstance(software, list) else [software],
        "assertions": [{"label": label, "data": item} for label, item in assertions],
        "ingredients": [
            item | {"active_manifest": _manifest_of(item)}
            for label, item in assertions
            if label.startswith(INGREDIENT)
        ],
    }
    chain = read_signer_chain(manifest)
    return description, Step(
        id=shorten_name(jumbf.label_of(manifest)),
        signer=_subject(chain, NameOID.COMMON_NAME),
        organisation=_subject(chain, NameOID.ORGANIZATION_NAME),
    )


def read_signer_chain(manifest: bytes) -> tuple[x509.Certificate, ...]:
    """Return the certificates in a manifest's signature, the signer's first; empty if they cannot be parsed."""
    try:
        protected, unprotected, *_ = read_cose(_part(manifest, "c2pa.signature"))
        headers = {**unprotected, **(read_cose(protected) if protected else {})}
        found: Any = next((headers[key] for key in _X5CHAIN if key in headers), [])
        encoded = [found] if isinstance(found, bytes) else list(found)[:CERTIFICATES_MAX]
        return tuple(map(x509.load_der_x509_certificate, encoded))
    except DecodeError, TypeError, ValueError, x509.InvalidVersion:
        return ()


def _part(manifest: bytes, label: str) -> bytes:
    """Return the undecoded CBOR of one section of a C2PA manifest, such as `c2pa.signature`; empty if it is missing."""
    parts = (content for name, content in jumbf.superboxes(manifest) if name.startswith(label))
    encoded = jumbf.first_box(next(parts, b""), b"cbor") or b""
    if len(encoded) > ASSERTION_BYTES_MAX:
        raise DecodeError(label, expected=f"at most {ASSERTION_BYTES_MAX} bytes", got=len(encoded))
    return encoded


def _manifest_of(ingredient: dict[str, Any]) -> str | None:
    """Return the label of the C2PA manifest that belongs to an input image ("ingredient"), or None if it has none.

    The label is taken from a link of the form `self#jumbf=/c2pa/LABEL`. The link's field is `activeManifest`
    since version 3 of the ingredient format, and `c2pa_manifest` before.
    """
    link = ingredient.get("activeManifest") or ingredient.get("c2pa_manifest")
    url = link.get("url") if isinstance(link, dict) else None
    return url.partition("c2pa/")[2].partition("/")[0] if isinstance(url, str) else None


def _subject(chain: tuple[x509.Certificate, ...], name: x509.ObjectIdentifier) -> str | None:
    try:
        found = chain[0].subject.get_attributes_for_oid(name) if chain else []
    except ValueError, TypeError, KeyError:  # the subject is parsed lazily, so it can fail here
        return None
    return shorten_name(found[0].value) if found else None
