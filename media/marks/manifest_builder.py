"""Defines the content of the C2PA manifests (signed provenance metadata) that facechain embeds in images.

A manifest states how the image was made, and has the values needed to look the image up on the ledger. It
also has a fingerprint by which the manifest can be found again after it was stripped. It cannot name the
image's batch or block, because those depend on the hash of the finished file, manifest included.

Source: the C2PA specification and its list of soft binding algorithms; the additional requirements of C2PA's
conformance programme, version 0.2.
"""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Any, Final

from PIL.Image import Image

from facechain.consensus.audit.declared_image_kind import COVERED_FACES, REPLACED_FACES, STAND_INS
from facechain.consensus.base.hashing import sha256
from facechain.media.pixels.perceptual_hashing import perceptual_hash
from facechain.media.pixels.pixel_hashing import Pixels, pixel_hash
from facechain.media.watermark.registration_code import TRUSTMARKED as TRUSTMARKED  # noqa: PLC0414 - a key of the registration assertion
from facechain.media.watermark.registration_code import WATERMARK as WATERMARK  # noqa: PLC0414 - same
from facechain.media.watermark.trustmark_payload import TRUSTMARK, binding_of

from .generator_model import DISCLOSURE, Model
from .iscc import describe_binding
from .manifest_parser import FACES_COVERED, FACES_REPLACED, FINGERPRINT, REGISTRATION
from .source_images import sources_in
from .source_type_writer import TRAINED

SPEC_VERSION: Final = "2.4.0"
"""The version of the C2PA specification that facechain's manifests follow."""
EARLIER: Final = "earlier"
UNMARKED: Final = "unmarked_file"
PERCEPTUAL_HASH_KEY: Final = "look"
"""The JSON key for the image's perceptual hash in the entry that facechain adds to a C2PA manifest."""
SEED: Final = "watermark_seed"
"""The JSON key, in facechain's entry of a C2PA manifest, for the random seed of the image's watermark code.

The manifest makes this seed public, so it must never be the seed from which a model generated images.
"""
REPLACED_WATERMARK: Final = "replaced_watermark"
"""A JSON key in the C2PA manifest of an edited image. Its value is the watermark code that the image had before."""
OMITTED_WATERMARK: Final = "watermark_omitted"
"""The JSON key, in facechain's entry of a C2PA manifest, for the reason why a requested watermark was not added."""
CONTENT: Final = "content"
"""The JSON key by which a C2PA manifest from facechain says that the image is an anonymised photograph."""
MODEL: Final = "model"
MODEL_VERSION: Final = "model_version"
GENERATOR: Final = "generator"
"""The JSON key for the SHA-256 of the model's weights in the entry that facechain adds to a C2PA manifest."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Origin:
    """Who made an image and with which model, to be written into its C2PA manifest.

    It also identifies the network on which the image will be registered. None of these values is verified.
    """

    network: bytes | None = None
    author: bytes | None = None
    """The public key that will register the images."""
    generator: bytes | None = None
    """The SHA-256 of the model's file."""
    model: Model | None = None
    """The model's name and version, and optionally the hash of its weights.

    If that hash is set, the manifest uses it instead of the hash in the `generator` field.
    """
    has_replaced_faces: bool = False
    """True for a photograph that was anonymised by replacing its faces with generated ones.

    Its manifest omits perceptual hashes, because the original photograph would match them.
    """
    has_covered_faces: bool = False
    """True if the faces were only covered and nothing was generated. `has_replaced_faces` is then True too."""
    stand_ins: str | None = None
    """The hex digest of the set of generated portraits, if portraits replaced the faces in a photograph."""


def describe_registration(
    data: bytes, pixels: Pixels, origin: Origin, hidden: Mapping[str, bytes]
) -> dict[str, str]:
    """Return the entry that facechain adds to a C2PA manifest, so that the image can be looked up on the ledger.

    `data` is the file before facechain adds anything to it. `pixels` are the pixels that will be registered.
    `hidden` has further fields for the entry: the code in the image's watermark, and the seed of that code.

    The values in the result are in hex. The exceptions are the model's name and version, and the note that
    faces were replaced.
    """
    model = origin.model
    values = {
        "network": origin.network,
        "author": origin.author,
        GENERATOR: (model and model.weights) or origin.generator,
        "pixel_hash": pixel_hash(pixels),
        PERCEPTUAL_HASH_KEY: None if origin.has_replaced_faces else perceptual_hash(pixels),
        **hidden,
        UNMARKED: sha256(data),
    }
    names = {} if model is None else {MODEL: model.name, MODEL_VERSION: model.version}
    if origin.has_replaced_faces:
        content = COVERED_FACES if origin.has_covered_faces else REPLACED_FACES
        names |= {CONTENT: content, STAND_INS: origin.stand_ins}
    texts = {name: value.hex() for name, value in values.items() if value is not None}
    return texts | {name: text for name, text in names.items() if text is not None}


def define_manifest(
    pixels: Pixels,
    registration: dict[str, str],
    *,
    has_earlier: bool,
    file: bytes | None = None,
    source: str = TRAINED,
    shown: Image | None = None,
) -> dict[str, Any]:
    """Return the content of a new, unsigned C2PA manifest, in the form that the C2PA library's builder takes.

    `registration` is facechain's own entry, from `describe_registration`. `source` is the URI of the IPTC
    term for how the image was made. `file` is the image file that will receive the manifest, and `shown` is
    that file decoded to RGB, if available.

    `has_earlier` says that the file already has a manifest. The caller must then add that manifest to the
    builder as an input ("ingredient") labelled "earlier". It must also add one if `registration` names the
    watermarks of sources; see `describe_ingredient`. The definition itself lists any sources after the first.
    """
    from facechain import __version__

    model = model_in(registration)
    parts = [
        describe_ingredient(code) | {"relationship": "componentOf", "label": code.hex()}
        for code in sources_in(registration)[1:]
    ]
    actions = _actions(registration, source, [part["label"] for part in parts], has_earlier=has_earlier)
    fingerprint = describe_binding(pixels, file, shown=shown)
    assertions = [
        ("c2pa.actions.v2", {"actions": actions, "allActionsIncluded": True}),
        (REGISTRATION, registration),
        *(() if model is None else [(DISCLOSURE, model.disclosure())]),
        *(("c2pa.soft-binding", binding) for binding in _bindings(fingerprint, registration)),
    ]
    return {
        "claim_generator_info": [{"name": "facechain", "version": __version__, "specVersion": SPEC_VERSION}],
        "assertions": [{"label": label, "data": content, "created": True} for label, content in assertions],
        "ingredients": [part | {"format": pixels.media_type} for part in parts],
    }


def describe_ingredient(replaced: bytes | None) -> dict[str, str]:
    """Return the entry ("ingredient") by which a C2PA manifest names an image's earlier version.

    `replaced` is that version's watermark code, if it was found in the image. The code leads to the
    version's registration, even if its own manifest is gone.
    """
    named = {} if replaced is None else {"title": f"Image with facechain watermark {replaced.hex()}"}
    return {"relationship": "parentOf", "label": EARLIER, **named}


def model_in(registration: Mapping[str, str]) -> Model | None:
    """Return the AI model named in facechain's entry of a C2PA manifest, or None if it names none.

    A malformed entry raises MarkError, TypeError or ValueError.
    """
    if MODEL not in registration:
        return None
    weights = bytes.fromhex(registration[GENERATOR]) if GENERATOR in registration else None
    return Model(name=registration[MODEL], version=registration.get(MODEL_VERSION), weights=weights)


def _actions(
    registration: Mapping[str, str], source: str, placed: list[str], *, has_earlier: bool
) -> list[dict[str, Any]]:
    """Return a manifest's list of what was done to the image. `placed` has the labels of further ingredients."""
    model = model_in(registration)
    agent = {} if model is None else {"softwareAgent": model.software_agent()}
    actions: list[dict[str, Any]] = [{"action": "c2pa.created", "digitalSourceType": source, **agent}]
    if sources_in(registration) or REPLACED_WATERMARK in registration:
        actions = [
            {"action": "c2pa.opened", "parameters": {"ingredientIds": [EARLIER]}},
            *({"action": "c2pa.placed", "parameters": {"ingredientIds": [label]}} for label in placed),
            {"action": "c2pa.edited", "digitalSourceType": source, **agent},
        ]
    elif has_earlier:  # an earlier manifest covers the image's creation; this one only adds metadata
        actions = [
            {"action": "c2pa.opened", "parameters": {"ingredientIds": [EARLIER]}},
            {"action": "c2pa.edited.metadata", "digitalSourceType": source},
        ]
    if CONTENT in registration:
        note = (
            ", with stand-in portraits that the signer declared synthetic"
            if STAND_INS in registration
            else ""
        )
        action = FACES_COVERED if registration[CONTENT] == COVERED_FACES else FACES_REPLACED
        actions.append({"action": action, "description": registration[CONTENT] + note})
    if WATERMARK in registration:  # "unbound", because its algorithm is not in C2PA's list
        actions.append({"action": "c2pa.watermarked.unbound"})
    if TRUSTMARKED in registration:
        actions.append({"action": "c2pa.watermarked.bound"})
    return actions


def _bindings(fingerprint: dict[str, Any], registration: Mapping[str, str]) -> Iterator[dict[str, Any]]:
    """Yield the entries ("soft bindings") by which a C2PA manifest can be found after it was stripped from its image.

    One holds the image's fingerprint; it is omitted for anonymised photographs. Another holds the code of an
    Adobe TrustMark watermark, if there is one. That code is written as text, as Adobe's tools expect.
    """
    if CONTENT not in registration:
        yield {"alg": FINGERPRINT, **fingerprint}
    if TRUSTMARKED in registration:
        value = binding_of(bytes.fromhex(registration[TRUSTMARKED]))
        yield {"alg": TRUSTMARK, "blocks": [{"scope": {}, "value": value}]}
