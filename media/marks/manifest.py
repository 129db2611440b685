"""What a manifest of ours says of a picture.

Owns the words: how the picture was made, the registration that it belongs to, and its fingerprint, by which a manifest
is found again after a program has removed it. A registration holds the hash of the finished file, so the manifest
cannot name the batch or the block.

Source: the C2PA specification and its list of soft binding algorithms; the additional requirements of C2PA's conformance
programme, version 0.2.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Any, Final

from PIL.Image import Image

from ...consensus.audit.content import REPLACED_FACES
from ...consensus.base.hashing import sha256
from ..pixels.image import Pixels, pixel_hash
from ..pixels.perceptual import perceptual_hash
from .iscc import describe_binding
from .manifest_store import FACES_REPLACED, FINGERPRINT, REGISTRATION
from .model import DISCLOSURE, Model
from .source_field import TRAINED
from .trustmark_code import TRUSTMARK, binding_of

SPEC_VERSION: Final = "2.4.0"
"""Of the C2PA specification that these manifests follow."""
EARLIER: Final = "earlier"
UNMARKED: Final = "unmarked_file"
LOOK: Final = "look"
"""What a registration calls the perceptual hash."""
WATERMARK: Final = "watermark"
TRUSTMARKED: Final = "trustmark"
"""What a registration calls the 8 bytes of a watermark: of ours, and of a TrustMark."""
SEED: Final = "watermark_seed"
"""What it calls the seed that `mark` chose for them. The seed of a generator is never written there."""
CONTENT: Final = "content"
"""What it calls the statement that the image is a photograph with replaced faces."""
MODEL: Final = "model"
MODEL_VERSION: Final = "model_version"
GENERATOR: Final = "generator"
"""What it calls the model's name, its version and the hash of its weights."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Origin:
    """Where pictures come from, as far as their provider says it."""

    network: bytes | None = None
    author: bytes | None = None
    """Public key that registers them."""
    generator: bytes | None = None
    """SHA-256 of the model's file."""
    model: Model | None = None
    """The model's name and version. The hash of its weights takes the place of `generator`."""
    has_replaced_faces: bool = False
    """They are photographs with replaced faces. Their manifests have no fingerprint, because the original would match it."""


def describe_registration(
    data: bytes, pixels: Pixels, origin: Origin, hidden: Mapping[str, bytes]
) -> dict[str, str]:
    """Return what leads from a picture to its registration; `pixels` are those that will be registered.

    Everything but the name and version of the model is in hex.

    `hidden`: what a watermark in them says, as `WATERMARK` or `TRUSTMARKED`, and its `SEED`.
    """
    model = origin.model
    told = {
        "network": origin.network,
        "author": origin.author,
        GENERATOR: (model and model.weights) or origin.generator,
        "pixel_hash": pixel_hash(pixels),
        LOOK: None if origin.has_replaced_faces else perceptual_hash(pixels),
        **hidden,
        UNMARKED: sha256(data),
    }
    names = {} if model is None else {MODEL: model.name, MODEL_VERSION: model.version}
    if origin.has_replaced_faces:
        names[CONTENT] = REPLACED_FACES
    texts = {name: value.hex() for name, value in told.items() if value is not None}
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
    """Return a manifest as C2PA's library takes it; an earlier one is to be added as the ingredient `EARLIER`.

    `file`: the bytes into which the manifest will be put. `source`: the address of its Digital Source Type.
    `shown`: the RGB image that `file` displays, if it is at hand.
    """
    from ... import __version__

    model = model_in(registration)
    agent = {} if model is None else {"softwareAgent": model.software_agent()}
    actions: list[dict[str, Any]] = [{"action": "c2pa.created", "digitalSourceType": source, **agent}]
    if has_earlier:  # somebody else told of its making; this one adds to the words, not to the picture
        actions = [
            {"action": "c2pa.opened", "parameters": {"ingredientIds": [EARLIER]}},
            {"action": "c2pa.edited.metadata", "digitalSourceType": source},
        ]
    if CONTENT in registration:
        actions.append({"action": FACES_REPLACED, "description": registration[CONTENT]})
    if WATERMARK in registration:  # unbound: its algorithm is not in C2PA's list
        actions.append({"action": "c2pa.watermarked.unbound"})
    if TRUSTMARKED in registration:
        actions.append({"action": "c2pa.watermarked.bound"})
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
    }


def model_in(registration: Mapping[str, str]) -> Model | None:
    """Return the model that our assertion names. One from a file may raise MarkError, TypeError or ValueError."""
    if MODEL not in registration:
        return None
    weights = bytes.fromhex(registration[GENERATOR]) if GENERATOR in registration else None
    return Model(name=registration[MODEL], version=registration.get(MODEL_VERSION), weights=weights)


def _bindings(fingerprint: dict[str, Any], registration: Mapping[str, str]) -> Iterator[dict[str, Any]]:
    """Yield the soft bindings. The value of a TrustMark is text, as Adobe's tools write and read it."""
    if CONTENT not in registration:
        yield {"alg": FINGERPRINT, **fingerprint}
    if TRUSTMARKED in registration:
        value = binding_of(bytes.fromhex(registration[TRUSTMARKED]))
        yield {"alg": TRUSTMARK, "blocks": [{"scope": {}, "value": value}]}
