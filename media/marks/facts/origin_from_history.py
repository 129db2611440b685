"""Works out from an image's C2PA history whether it was generated, partly generated or taken by a camera.

Each manifest (signed record) in that history may list input images, called ingredients, with manifests of
their own. Any of them may say how an image was made, with a term from IPTC's Digital Source Type vocabulary.
This module collects those terms and combines them into one answer.

Manifests are passed in as JSON in the C2PA library's format, even if `unverified_manifest` parsed them.

An image is generated if it or one of its parents is, and no later step changes that. It is a composite if a step
says so, if a component or input is generated, or if a generator edited a photograph. It is a camera's if a
camera captured it or a parent, and nothing is generated.

Sources: C2PA technical specification 2.2, sections "Actions" and "Ingredient"; IPTC's Digital Source Type
vocabulary.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Any, Final, NamedTuple

from facechain.consensus.base.errors import DecodeError
from facechain.media.marks.generator_model import DISCLOSURE, model_label
from facechain.media.marks.manifest_parser import ACTIONS, maps_in
from facechain.media.marks.source_type_reader import term_of

from .fact_types import ACTIVE, PARENT, ManifestFacts, Origin, Presence, Step

STEPS_MAX: Final = 1000
ACTIONS_MAX: Final = 2000
"""Maximum number of editing steps ("actions") accepted in one C2PA manifest, including templates for them."""
NAME_CHARACTERS_MAX: Final = 200
NAMES_MAX: Final = 50

METADATA: Final = ("c2pa.metadata", "cawg.metadata", "stds.exif", "stds.iptc", "stds.metadata")
"""The kinds of C2PA manifest entry that hold general metadata, such as how the image was made or the camera's make."""

ORIGINS: Final[Mapping[str, Origin]] = {
    "trainedAlgorithmicMedia": Origin.GENERATED,
    "algorithmicMedia": Origin.GENERATED,
    "compositeWithTrainedAlgorithmicMedia": Origin.COMPOSITE,
    "compositeSynthetic": Origin.COMPOSITE,
    "digitalCapture": Origin.CAMERA,
    "computationalCapture": Origin.CAMERA,
    "compositeCapture": Origin.CAMERA,
    "negativeFilm": Origin.CAMERA,
    "positiveFilm": Origin.CAMERA,
}
"""The origin that each IPTC Digital Source Type implies. Any other type is `Origin.OTHER`."""

_SYNTHETIC: Final = (Origin.GENERATED, Origin.COMPOSITE)

ReadManifest = Callable[[str], tuple[Mapping[str, Any], Step] | None]
"""A function that looks up a C2PA manifest by its label, and returns None if there is no such manifest.

It returns the manifest's JSON, and a `Step` that holds its signer and verification results.
"""


class StatedOrigin(NamedTuple):
    """How an image was made, according to its C2PA manifests.

    `step` is the index of the entry in the image's history that states this, and `sources` are the IPTC
    Digital Source Types that imply it.
    """

    origin: Origin = Origin.UNSTATED
    step: int | None = None
    sources: tuple[str, ...] = ()


def follow_chain(active: str, read: ReadManifest) -> tuple[Step, ...]:
    """Return an image's editing history, starting from its newest C2PA manifest, whose id (label) is `active`.

    The history has one `Step` for each manifest. The input images that a manifest lists are followed
    recursively, and each manifest is visited once. An input is either an earlier version of the image or a
    part that was pasted in. An input that is listed in both ways counts as an earlier version.

    Raise DecodeError if the history has more than 1,000 steps.
    """
    steps: list[Step] = []
    seen: set[str] = set()

    def add(step: Step, relationship: str, used_by: int | None) -> int:
        if len(steps) == STEPS_MAX:
            raise DecodeError("manifest chain", expected=f"at most {STEPS_MAX} steps", got="more")
        steps.append(replace(step, relationship=relationship, used_by=used_by))
        return len(steps) - 1

    def visit(label: object, relationship: str, used_by: int | None) -> None:
        if not isinstance(label, str) or label in seen:
            return
        seen.add(label)
        found = read(label)
        if found is None:
            return
        manifest, signed = found
        index = add(_with_content(signed, manifest), relationship, used_by)
        for item in sorted(maps_in(manifest, "ingredients"), key=lambda item: _relationship(item) != PARENT):
            visit(item.get("active_manifest"), _relationship(item), index)
            if sources := _terms(_source_types(item)):
                add(replace(signed, id=None, sources=sources), _relationship(item), index)

    visit(active, ACTIVE, None)
    return tuple(steps)


def find_origin(steps: Sequence[Step], index: int = 0) -> StatedOrigin:
    """Decide from an image's C2PA history whether it was generated, partly generated or taken by a camera.

    The answer is for the version of the image at `steps[index]`, and takes the images that went into it into
    account. A generated image still counts as generated after later edits. If several manifests give the
    answer, the newest is reported, because relying on it means trusting the fewest signers.
    """
    own = {kind: _stated(steps, index, kind) for kind in Origin}
    earlier = [
        (step.relationship, find_origin(steps, at)) for at, step in enumerate(steps) if step.used_by == index
    ]
    parents = [stated for relationship, stated in earlier if relationship == PARENT]
    parts = [stated._replace(origin=Origin.COMPOSITE) for _, stated in earlier if stated.origin in _SYNTHETIC]
    camera = [stated for stated in (own[Origin.CAMERA], *parents) if stated.origin is Origin.CAMERA]
    generated = own[Origin.GENERATED]
    if camera and generated.sources:
        generated = generated._replace(origin=Origin.COMPOSITE)
    ranked = (
        own[Origin.COMPOSITE],
        generated,
        *(stated for stated in parents if stated.origin in _SYNTHETIC),
        *parts,
        *camera,
        *parents,
        own[Origin.OTHER],
    )
    # Early cameras state no source type. They sign their EXIF, in a manifest that has no ingredient.
    unstated = StatedOrigin(Origin.CAMERA, index) if steps[index].camera else StatedOrigin()
    return next((stated for stated in ranked if stated.step is not None), unstated)


def facts_of(
    steps: tuple[Step, ...], *, image_unchanged: bool | None = None, problems: tuple[str, ...] = ()
) -> ManifestFacts:
    """Combine an image's C2PA history, the origin that it implies, and the results of verifying the file."""
    origin, index, sources = find_origin(steps)
    return ManifestFacts(
        presence=Presence.PRESENT,
        image_unchanged=image_unchanged,
        steps=steps,
        problems=problems,
        origin=origin,
        origin_index=index,
        sources=sources,
    )


def shorten_name(name: object) -> str | None:
    """Cut a name from an untrusted file to 200 characters for display. Return None if it is empty or not a string."""
    return name[:NAME_CHARACTERS_MAX] if isinstance(name, str) and name else None


def _stated(steps: Sequence[Step], index: int, origin: Origin) -> StatedOrigin:
    sources = tuple(term for term in steps[index].sources if ORIGINS.get(term, Origin.OTHER) is origin)
    return StatedOrigin(origin, index, sources) if sources else StatedOrigin()


def _relationship(ingredient: Mapping[str, Any]) -> str:
    found = ingredient.get("relationship")
    return str(found) if found in (PARENT, "inputTo") else "componentOf"


def _with_content(step: Step, manifest: Mapping[str, Any]) -> Step:
    actions: list[Mapping[str, Any]] = []
    templates: list[Mapping[str, Any]] = []
    sources: list[str] = []
    fields: dict[str, Any] = {}
    for assertion in maps_in(manifest, "assertions"):
        label, content = str(assertion.get("label")), assertion.get("data")
        if isinstance(content, dict) and label.startswith(ACTIONS):
            listed = maps_in(content, "actions")
            listed += [related for action in listed for related in maps_in(action, "related")]
            actions += listed
            templates += maps_in(content, "templates")
        elif isinstance(content, dict) and label.startswith(METADATA):
            sources += _source_types(content)
            fields |= {key.rpartition(":")[2]: value for key, value in content.items()}
    if len(actions) + len(templates) > ACTIONS_MAX:
        raise DecodeError("manifest", expected=f"at most {ACTIONS_MAX} actions", got="more")
    software = [item.get("name") for item in maps_in(manifest, "claim_generator_info")]
    is_capture = "Make" in fields and not maps_in(manifest, "ingredients")
    return replace(
        step,
        camera=" ".join(_names(map(fields.get, ("Make", "Model")))) or None if is_capture else None,
        software=_names(software or [manifest.get("claim_generator")])[:NAMES_MAX],
        model=_model(manifest, actions),
        actions=_names(action.get("action") for action in actions)[:NAMES_MAX],
        sources=_terms((*_action_sources(actions, templates), *sources)),
    )


def _model(manifest: Mapping[str, Any], actions: Sequence[Mapping[str, Any]]) -> str | None:
    """Return the name of the AI model that a C2PA manifest says made the image, or None if it names none.

    The model's version is appended if one of the manifest's recorded actions states it.
    """
    disclosures = (
        item.get("data")
        for item in maps_in(manifest, "assertions")
        if str(item.get("label")).startswith(DISCLOSURE)
    )
    names = _names(content.get("modelName") for content in disclosures if isinstance(content, dict))
    if not names:
        return None
    agents = (action.get("softwareAgent") for action in actions)
    versions = _names(
        item.get("version") for item in agents if isinstance(item, dict) and item.get("name") == names[0]
    )
    return model_label(names[0], next(iter(versions), None))


def _action_sources(
    actions: Sequence[Mapping[str, Any]], templates: Sequence[Mapping[str, Any]]
) -> Iterator[str]:
    """Yield the IPTC terms for how the image was made, from the actions (editing steps) in a C2PA manifest.

    A manifest's templates supply default values for actions. An action without a term takes it from the
    template for its kind of action, or else from the template for all actions, `*`.
    """
    defaults = {str(item.get("action")): found[:1] for item in templates if (found := _source_types(item))}
    for action in actions:
        own = _source_types(action) + _source_types(action.get("parameters"))
        yield from own or defaults.get(str(action.get("action"))) or defaults.get("*") or []


def _source_types(content: object) -> list[str]:
    """Return the values of all `digitalSourceType` fields, which say how an image was made, in a dict from a manifest.

    The field's name may have any prefix, such as `com.adobe.` or `Iptc4xmpExt:`.
    """
    if not isinstance(content, dict):
        return []
    return [
        value
        for key, value in content.items()
        if isinstance(value, str) and key.lower().replace("_", "").endswith("digitalsourcetype")
    ]


def _terms(addresses: Iterable[str]) -> tuple[str, ...]:
    """Shorten the URIs of IPTC's terms for how an image was made to names such as `digitalCapture`.

    At most 50 names are returned. Those that indicate a generator or a camera come first, so they are never
    cut off.
    """
    return tuple(sorted(_names(map(term_of, addresses)), key=lambda term: term not in ORIGINS)[:NAMES_MAX])


def _names(found: Iterable[object]) -> tuple[str, ...]:
    return tuple(dict.fromkeys(filter(None, map(shorten_name, found))))
