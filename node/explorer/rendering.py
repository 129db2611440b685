"""Sets up the explorer's Jinja templates, their formatting filters and the static files.

All values are HTML-escaped, and an undefined template variable raises an error instead of rendering as blank.
"""

import hashlib
from collections.abc import Mapping
from datetime import UTC, datetime
from functools import cache
from pathlib import Path
from types import MappingProxyType
from typing import TYPE_CHECKING, Any, Final

from facechain.consensus.audit.anonymization_review_claims import describe_review
from facechain.consensus.audit.model_terms import image_terms, model_terms
from facechain.consensus.audit.privacy_claims import DescribedStage, compared_with
from facechain.consensus.base.display import counted, duration_text, size_text, time_text
from facechain.media.marks.generator_model import VERSION_DETAIL, distinct_name, model_label
from facechain.media.verdict.sentence_formatting import on_date, sentence, short, short_hashes
from facechain.node.api.base.hidden_text import HIDDEN_NAME
from facechain.node.api.views.data_sets import is_placeholder_model
from facechain.node.api.views.revocation_status import (
    claims_composite,
    claims_covered_faces,
    claims_replaced_faces,
)

from .batch_labels import generation_details
from .glossary import TERMS

if TYPE_CHECKING:
    from jinja2 import Environment

FOLDER: Final = Path(__file__).parent
MEDIA_TYPES: Final = MappingProxyType({".css": "text/css", ".js": "text/javascript", ".svg": "image/svg+xml"})
THIN_SPACE: Final = "\u202f"
MILLISECONDS: Final = 1000
YEAR_9999_MS: Final = 253_402_300_799_000


def review(claim: Mapping[str, Any]) -> str:
    """Return a phrase that says whether a person reviewed an anonymised photograph, according to its registration."""
    return describe_review(claim["model"]["details"].items(), bytes.fromhex(claim["pixel_hash"]))


def terms_of_use(stage: object) -> str | None:
    """Return the terms on which a model's images may be used, or None if the page shows no model or no terms."""
    if isinstance(stage, Mapping) and "details" in stage:
        return model_terms(stage["artifact"], stage["details"])
    return None


def batch_terms(model: object, provenance: Mapping[str, Any]) -> str | None:
    """Return the terms of use of a batch's images, from the model that it names and the rest of its provenance."""
    stage = DescribedStage.of(model) if isinstance(model, Mapping) and "details" in model else None
    return image_terms(stage, generation_details(provenance))


def stage_label(stage: Mapping[str, Any]) -> str:
    """Return the name to display for a step in making images, such as a trained model, with its version if it has one."""
    name, details = stage["name"], stage["details"]
    if stage["stage_type"] == "training":
        name = distinct_name(name, bytes.fromhex(stage["artifact"] or ""), details)
    return model_label(name, details.get(VERSION_DETAIL))


def filter_reference(stage: Mapping[str, Any]) -> str:
    """Return a phrase that names the reference faces of a release filter's stage."""
    return compared_with(stage.get("details", {}))


def is_named(stage: object) -> bool:
    """Return whether a batch's reference to a stage has a name to show."""
    return (
        isinstance(stage, Mapping)
        and stage.get("name", HIDDEN_NAME) != HIDDEN_NAME
        and not is_placeholder(stage)
    )


def is_placeholder(stage: object) -> bool:
    """Return whether a batch's reference to a stage is to the placeholder for an unknown model."""
    if not isinstance(stage, Mapping) or stage.get("stage_type") != "training":
        return False
    return is_placeholder_model(stage["name"], bytes.fromhex(stage["artifact"] or ""))


def when(time_ms: int) -> str:
    """Format Unix milliseconds as a date and time in UTC."""
    return time_text(time_ms) if time_ms >= 0 else f"{time_ms} ms"


def iso(time_ms: int) -> str:
    """Format Unix milliseconds as an ISO 8601 timestamp in UTC."""
    moment = datetime.fromtimestamp(min(max(time_ms, 0), YEAR_9999_MS) / MILLISECONDS, UTC)
    return moment.isoformat(timespec="seconds")


def count(number: float) -> str:
    """Format a number with thin spaces between thousands."""
    return f"{number:,}".replace(",", THIN_SPACE)


def ago(time_ms: int, now_ms: int) -> str:
    """Format the time elapsed since `time_ms`, such as `3 minutes ago`."""
    return f"{duration_text(max(now_ms - time_ms, 0) // MILLISECONDS)} ago"


@cache
def environment() -> Environment:
    """Return the Jinja environment for the explorer's templates."""
    from jinja2 import Environment, FileSystemLoader, StrictUndefined, select_autoescape

    made = Environment(
        loader=FileSystemLoader(FOLDER / "templates"),
        autoescape=select_autoescape(default=True, default_for_string=True),
        undefined=StrictUndefined,
        trim_blocks=True,
        lstrip_blocks=True,
    )
    made.filters.update(
        short=short, when=when, iso=iso, count=count, size=size_text, ago=ago, terms_of_use=terms_of_use
    )
    made.tests.update(
        replaced_faces=claims_replaced_faces,
        covered_faces=claims_covered_faces,
        composite=claims_composite,
        named=is_named,
        placeholder=is_placeholder,
    )
    made.filters.update(
        on_date=on_date, sentence=sentence, short_hashes=short_hashes, stage_label=stage_label, review=review
    )
    made.filters.update(filter_reference=filter_reference)
    made.globals.update(counted=lambda number, noun: counted(number, noun).replace(",", THIN_SPACE))
    made.globals.update(static_version=static_version(), terms=TERMS, batch_terms=batch_terms)
    return made


def render(template: str, **values: Any) -> str:
    return environment().get_template(template).render(**values)


@cache
def static_files() -> MappingProxyType[str, tuple[str, bytes]]:
    """Return the media type and content of every static file, by file name."""
    paths = sorted((FOLDER / "static").iterdir())
    return MappingProxyType(
        {path.name: (MEDIA_TYPES[path.suffix], path.read_bytes()) for path in paths if path.is_file()}
    )


@cache
def static_version() -> str:
    """Return a short hash of all static files, which goes into their URLs so that they can be cached forever."""
    digest = hashlib.sha256()
    for name, (_, data) in static_files().items():
        digest.update(name.encode() + b"\0" + data)
    return digest.hexdigest()[:12]
