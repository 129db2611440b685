"""Images signed as other makers sign them, and certificates that facechain itself would not sign with."""

import datetime as dt
import io
import json
from dataclasses import dataclass
from functools import cache
from typing import Any

import c2pa
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, utils
from cryptography.x509.oid import NameOID

from facechain.media.formats.identification import format_of
from facechain.media.marks.certificates import E_MAIL
from facechain.media.marks.source_type_reader import SOURCES
from facechain.media.marks.trial_certificates import USAGES
from support.marking import picture

GENERATED = "trainedAlgorithmicMedia"
CAMERA = "digitalCapture"
PEM = serialization.Encoding.PEM
DER = serialization.Encoding.DER


@dataclass(frozen=True)
class Maker:
    """C2PA's library signs with no bad certificate. It is given `stand_in`, which `own` then replaces byte for byte."""

    root: bytes
    own: x509.Certificate
    stand_in: x509.Certificate
    key: ec.EllipticCurvePrivateKey

    def swap(self, data: bytes) -> bytes:
        return data.replace(self.stand_in.public_bytes(DER), self.own.public_bytes(DER))

    def sign(self, data: bytes) -> bytes:
        numbers = utils.decode_dss_signature(self.key.sign(self.swap(data), ec.ECDSA(hashes.SHA256())))
        return b"".join(number.to_bytes(32) for number in numbers)


@cache
def maker(name: str, *, days: int = 2, purpose: x509.ObjectIdentifier = E_MAIL) -> Maker:
    """A signer with a root of its own, whose certificate ends in so many days."""
    root_key, key = ed25519.Ed25519PrivateKey.generate(), ec.generate_private_key(ec.SECP256R1())
    now = dt.datetime.now(dt.UTC)

    def subject(common: str) -> x509.Name:
        return x509.Name(
            [
                x509.NameAttribute(NameOID.ORGANIZATION_NAME, name),
                x509.NameAttribute(NameOID.COMMON_NAME, common),
            ]
        )

    def certify(common: str, own: Any, ends: int, *purposes: x509.ObjectIdentifier) -> x509.Certificate:
        usage = "digital_signature" if purposes else "key_cert_sign"
        builder = (
            x509.CertificateBuilder(subject("root"), subject(common), own.public_key(), 1 + len(purposes))
            .not_valid_before(now - dt.timedelta(days=30))
            .not_valid_after(now + dt.timedelta(days=ends))
            .add_extension(x509.BasicConstraints(ca=not purposes, path_length=None), critical=True)
            .add_extension(x509.KeyUsage(**{item: item == usage for item in USAGES}), critical=True)
            .add_extension(x509.SubjectKeyIdentifier.from_public_key(own.public_key()), critical=False)
            .add_extension(
                x509.AuthorityKeyIdentifier.from_issuer_public_key(root_key.public_key()), critical=False
            )
        )
        if purposes:
            builder = builder.add_extension(x509.ExtendedKeyUsage(purposes), critical=True)
        return builder.sign(root_key, None)

    return Maker(
        root=certify("root", root_key, 30).public_bytes(PEM),
        own=certify(name, key, days, purpose),
        stand_in=certify(name, key, 2, E_MAIL),
        key=key,
    )


def action(name: str, source: str | None = None, **more: Any) -> dict[str, Any]:
    return {"action": f"c2pa.{name}", **({"digitalSourceType": SOURCES + source} if source else {}), **more}


def signed(
    by: Maker,
    *actions: dict[str, Any],
    data: bytes | None = None,
    ingredients: tuple[tuple[dict[str, Any], bytes], ...] = (),
    templates: tuple[dict[str, Any], ...] = (),
    assertions: tuple[dict[str, Any], ...] = (),
    settings: dict[str, Any] | None = None,
    time_stamp_url: str | None = None,
) -> bytes:
    """Sign an image; the library adds the action that opens a parent."""
    data = data or picture("JPEG")
    content = {"actions": actions, **({"templates": templates} if templates else {})}
    definition = {
        "claim_generator_info": [{"name": "Example Studio", "version": "1"}],
        "assertions": [*([{"label": "c2pa.actions.v2", "data": content}] if actions else ()), *assertions],
    }
    quiet = {
        "verify": {"verify_after_sign": False, "remote_manifest_fetch": False},
        "builder": {"thumbnail": {"enabled": False}},
    }
    chain = (by.stand_in.public_bytes(PEM) + by.root).decode()
    out = io.BytesIO()
    with (
        c2pa.Context.from_dict(quiet | (settings or {})) as context,
        c2pa.Signer.from_callback(by.sign, c2pa.C2paSigningAlg.ES256, chain, time_stamp_url) as signer,
        c2pa.Builder(definition, context=context) as builder,
    ):
        if any(described["relationship"] == "parentOf" for described, _ in ingredients):
            builder.set_intent(c2pa.C2paBuilderIntent.EDIT)
        for described, ingredient in ingredients:
            builder.add_ingredient(
                json.dumps(described), format_of(ingredient).media_type, io.BytesIO(ingredient)
            )
        builder.sign(signer, format_of(data).media_type, io.BytesIO(data), out)
    return by.swap(out.getvalue())


def created(by: Maker, source: str, **options: Any) -> bytes:
    return signed(by, action("created", source), **options)


def edited(by: Maker, parent: bytes, *actions: dict[str, Any], **others: bytes) -> bytes:
    """Sign an edit of `parent`; the keywords are the relationships of more ingredients."""
    ingredients = tuple(
        ({"relationship": name}, data) for name, data in {"parentOf": parent, **others}.items()
    )
    return signed(by, *(actions or (action("cropped", "humanEdits"),)), ingredients=ingredients)
