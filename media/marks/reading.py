"""What the marks of a picture say, ours or not, in one small document.

Owns the choice of what matters of a manifest. What the manifests say in full is C2PA's own description of them.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from ..pixels.picture import PictureUnreadable
from .manifest import REGISTRATION
from .source_type import SOURCES, read_source
from .stores import Store, open_context, read_store


def read_marks(data: bytes, *, roots: bytes = b"") -> dict[str, Any] | None:
    """Return what a picture says of itself; None when it says nothing.

    `manifest` is None without one; `source_field` is IPTC's Digital Source Type, None without one.

    Raises:
        MarkError: the bytes are no picture, or the manifest is damaged beyond reading.
    """
    store = read_store(data, open_context(roots=roots))
    try:
        field = read_source(data)
    except PictureUnreadable:
        if store is None:
            raise
        field = None  # the manifest can be read without a decoder for the picture
    if store is None and field is None:
        return None
    return {
        "manifest": None if store is None else _summary(store),
        "source_field": None if field is None else field.removeprefix(SOURCES),
        "manifests": {} if store is None else store.content.get("manifests", {}),
    }


def _summary(store: Store) -> dict[str, Any]:
    active = store.active
    signature = active.get("signature_info", {})
    return {
        "state": store.state,
        "problems": list(store.problems),
        "elsewhere": store.elsewhere,
        "signer": signature.get("common_name"),
        "organisation": signature.get("issuer"),
        "time": signature.get("time"),
        "made_by": [str(item.get("name")) for item in active.get("claim_generator_info") or ()],
        "sources": list(dict.fromkeys(_sources(store))),
        "actions": [str(action.get("action")) for action in _actions(store)],
        "registration": next(store.says(REGISTRATION), None),
        "fingerprints": [item.get("alg") for item in store.says("c2pa.soft-binding")],
        "earlier": [
            {"title": item.get("title"), "has_manifest": "active_manifest" in item}
            for item in active.get("ingredients") or ()
        ],
    }


def _actions(store: Store) -> Iterator[dict[str, Any]]:
    for content in store.says("c2pa.actions"):
        yield from (item for item in content.get("actions") or () if isinstance(item, dict))


def _sources(store: Store) -> Iterator[str]:
    for action in _actions(store):
        if action.get("digitalSourceType"):
            yield str(action["digitalSourceType"]).removeprefix(SOURCES)
