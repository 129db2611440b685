"""Build the provenance of a batch of images: a record of each step, such as generating or filtering them."""

from collections.abc import Mapping
from dataclasses import replace

from facechain.consensus.audit.model_terms import (
    CELEBA_TERMS,
    DECLARED_ORIGIN,
    FROM_PORTRAITS_TERMS,
    TERMS,
)
from facechain.consensus.enums_and_permissions import StageType
from facechain.consensus.payloads import MAX_VALUE_BYTES
from facechain.consensus.statement import seed_commitment
from facechain.gan.base.errors import ConfigError
from facechain.gan.base.provenance_records import (
    find_label,
    make_details,
    make_record,
    terms_of,
    training_record,
)
from facechain.gan.models.generators.copy_details import details_of_copies
from facechain.gan.models.generators.generation import (
    AnyGenerator,
    Renderer,
)
from facechain.gan.producing.clusters.clustering import Clustering
from facechain.gan.producing.clusters.stage_record import clustering_record
from facechain.gan.producing.existing_images.image_folder import ImageFolder
from facechain.gan.producing.filtering.release_filter import ReleaseFilter
from facechain.media.dataset.stage_records import StageRecord, extend
from facechain.media.files.generator_verdict import FILTER_MEASUREMENTS
from facechain.media.marks.generator_model import VERSION_DETAIL, Model
from facechain.media.pixels.copies import CopyOptions
from facechain.media.portraits.options import PortraitOptions

from .options import BatchOptions
from .selection import Selection


def describe_batch(
    options: BatchOptions,
    loaded: AnyGenerator | ImageFolder,
    model_stages: tuple[StageRecord, ...],
    *,
    images_hash: bytes,
    selection: Selection,
    clustering: Clustering,
    release_filter: ReleaseFilter | None,
    without_face: int,
) -> tuple[StageRecord, ...]:
    """Return the provenance records that say how a batch was made, in the order in which they must be submitted.

    The records of the generator come first, unless they are already on the chain. Those of generating,
    filtering and clustering the images follow.
    """
    known = () if options.model_statement else model_stages
    facts: dict[str, object]
    if isinstance(loaded, ImageFolder):
        facts = dict([DECLARED_ORIGIN])
        if options.watermarks is not None:
            facts["seed_commitment"] = seed_commitment(options.seed).hex()
    else:
        facts = _rendering_facts(
            loaded, options.seed, options.micro_batch, options.portraits, selection.computed_by
        )
    if selection.blank:
        facts["blank_removed"] = len(selection.blank)
    if options.first:
        facts["first_index"] = options.first
    if options.model_statement and (terms := _binding_terms(loaded, model_stages)):
        facts[TERMS] = terms
    facts |= {
        "candidates": selection.candidates,
        "kept": len(selection.indices),
        "duplicates_removed": selection.duplicates,
        "withheld": selection.withheld,
        "duplicate_rms_levels": options.duplicate_rms,
    }
    model = options.model_statement or find_label(known, StageType.TRAINING)
    name = f"{selection.candidates} candidates"
    added = [make_record(StageType.GENERATION, name, facts, source=model, artifact=images_hash)]
    if release_filter is not None:
        facts = {
            name: fact for name, fact in release_filter.facts().items() if name not in FILTER_MEASUREMENTS
        }
        facts |= {"candidates": selection.candidates, "rejected": selection.rejected}
        if without_face:
            facts["kept_without_face"] = without_face
        added.append(make_record(StageType.FILTER, release_filter.name, facts, source=added[-1].label))
    asked = options.clustering.for_count(len(selection.indices) + selection.withheld)
    added.append(clustering_record(clustering, asked, added[-1].label))
    return extend(known, *added)


def _binding_terms(loaded: AnyGenerator | ImageFolder, model_stages: tuple[StageRecord, ...]) -> str | None:
    """Return the terms that apply to a source's images even if the registered model's stage does not state them."""
    if isinstance(loaded, ImageFolder):
        return loaded.terms
    terms = terms_of(training_record(model_stages)) or ""
    return next(filter(terms.startswith, (CELEBA_TERMS, FROM_PORTRAITS_TERMS)), None)


def generation_only(
    model_stages: tuple[StageRecord, ...],
    loaded: AnyGenerator,
    renderer: Renderer,
    indices: range,
    *,
    images_hash: bytes,
    copies: CopyOptions,
) -> tuple[StageRecord, ...]:
    """Return the provenance records of images that were only generated, and neither filtered nor clustered."""
    facts = _rendering_facts(loaded, renderer.seed, renderer.micro_batch, renderer.portraits, renderer.facts)
    facts |= {"count": len(indices), "first_index": indices.start}
    facts = details_of_copies(facts, copies, width=loaded.width, height=loaded.height)
    name, model = f"{len(indices)} images", find_label(model_stages, StageType.TRAINING)
    record = make_record(StageType.GENERATION, name, facts, source=model, artifact=images_hash)
    return extend(model_stages, record)


def _rendering_facts(
    loaded: AnyGenerator,
    seed: bytes,
    micro_batch: int,
    portraits: PortraitOptions | None,
    computed_by: Mapping[str, str],
) -> dict[str, object]:
    return {
        "checkpoint_sha256": loaded.digest.hex(),
        "seed_commitment": seed_commitment(seed).hex(),
        "micro_batch": micro_batch,
        **computed_by,
        **({} if portraits is None else portraits.details()),
    }


def declare_model(
    stages: tuple[StageRecord, ...], *, model: Model | None, terms: str | None, weights: bytes | None
) -> tuple[StageRecord, ...]:
    """Return a model's records with the name and the terms of use that the user declares.

    `weights` is the hash of the generator's file, if facechain runs one. A training record is added if there is none.

    Raises:
        ConfigError: the terms do not fit a record, there is no model to state them for, or the hashes differ.
    """
    if terms is not None and not (
        terms.strip() and terms.isprintable() and len(terms.encode()) <= MAX_VALUE_BYTES
    ):
        raise ConfigError(f"the terms must be a single line of text, at most {MAX_VALUE_BYTES} bytes long")
    if model is not None and weights is not None and model.weights not in {None, weights}:
        raise ConfigError(
            "--model-weights does not match the generator's hash", advice="omit --model-weights"
        )
    recorded = training_record(stages)
    if model is None and terms is None:
        return stages
    if recorded is None:
        if model is None:
            raise ConfigError(
                "terms of use apply to a model, but no model is recorded", advice="add --model NAME"
            )
        artifact = weights or model.stage().artifact
        recorded = make_record(StageType.TRAINING, model.name, {}, source=None, artifact=artifact)
        stages = extend(stages, recorded)
    given = {TERMS: terms, VERSION_DETAIL: None if model is None else model.version}
    details = make_details({**dict(recorded.details), **{key: text for key, text in given.items() if text}})
    declared = replace(recorded, name=recorded.name if model is None else model.name, details=details)
    return tuple(declared if record is recorded else record for record in stages)
