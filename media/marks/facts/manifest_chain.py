"""Follows an image's chain of C2PA manifests, and derives its origin: generated, composite, camera or other.

The module knows where a manifest can state a Digital Source Type, and what an ingredient's type implies for
the image. Manifests are passed in as the JSON that the C2PA library produces, even if `unverified_manifest` parsed them
instead.
Sources: C2PA technical specification 2.2, sections "Actions" and "Ingredient"; IPTC's Digital Source Type
vocabulary.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Any, Final, NamedTuple

from ....consensus.base.errors import DecodeError
from ..generator_model import DISCLOSURE, model_label
from ..manifest_store import ACTIONS, maps_in
from ..source_type_reader import term_of
from .fact_types import ACTIVE, PARENT, Origin, Step

STEPS_MAX: Final = 1000
ACTIONS_MAX: Final = 2000
"""Maximum number of actions and action templates accepted in one C2PA manifest."""
NAME_CHARACTERS_MAX: Final = 200
NAMES_MAX: Final = 50

METADATA: Final = ("c2pa.metadata", "cawg.metadata", "stds.exif", "stds.iptc", "stds.metadata")
"""Labels of the assertions that may hold IPTC's Digital Source Type or a camera's make."""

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
    """Return an image's history: a `Step` for the C2PA manifest labelled `active`, and for each of its ingredients.

    Ingredients are followed recursively, and each manifest is visited once. Parents are followed first, so a
    manifest that is both an ancestor and a component counts as an ancestor. Raises DecodeError beyond
    `STEPS_MAX` steps.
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
    """Return how the image at `steps[index]` of a C2PA history was made, taking its ingredients into account.

    A generated image still counts as generated after later edits. If several manifests state the origin, the
    newest is reported, because the fewest signers lie between it and the file.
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


def shorten_name(name: object) -> str | None:
    """Cut an untrusted name to `NAME_CHARACTERS_MAX` for display. Return None unless it is a non-empty string."""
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
    """Return the first model named in a C2PA manifest's AI disclosure, or None.

    If an action has a `softwareAgent` of the same name, its version is appended.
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
    """Yield the Digital Source Types of each C2PA action.

    An action that states none takes the type from its action template, or else from the wildcard template
    `*`.
    """
    defaults = {str(item.get("action")): found[:1] for item in templates if (found := _source_types(item))}
    for action in actions:
        own = _source_types(action) + _source_types(action.get("parameters"))
        yield from own or defaults.get(str(action.get("action"))) or defaults.get("*") or []


def _source_types(content: object) -> list[str]:
    """Return the values of `digitalSourceType` in a map, under any prefix (`com.adobe.`, `Iptc4xmpExt:`)."""
    if not isinstance(content, dict):
        return []
    return [
        value
        for key, value in content.items()
        if isinstance(value, str) and key.lower().replace("_", "").endswith("digitalsourcetype")
    ]


def _terms(addresses: Iterable[str]) -> tuple[str, ...]:
    """Convert Digital Source Type URIs to at most `NAMES_MAX` short names, preferring those listed in `ORIGINS`."""
    return tuple(sorted(_names(map(term_of, addresses)), key=lambda term: term not in ORIGINS)[:NAMES_MAX])


def _names(found: Iterable[object]) -> tuple[str, ...]:
    return tuple(dict.fromkeys(filter(None, map(shorten_name, found))))
