"""Build the provenance of a batch of images: a record of each step, such as generating or filtering them."""

import hashlib
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING, Self

from facechain.consensus.audit.model_terms import (
    CELEBA_TERMS,
    DECLARED_ORIGIN,
    FROM_PORTRAITS_TERMS,
    TERMS,
)
from facechain.consensus.enums_and_permissions import StageType
from facechain.consensus.payloads import MAX_BATCH_RECORDS, MAX_VALUE_BYTES
from facechain.consensus.statement import seed_commitment
from facechain.gan.base.errors import ConfigError
from facechain.gan.base.provenance_records import (
    StageRecord,
    extend,
    find_label,
    make_details,
    make_record,
    terms_of,
    training_record,
)
from facechain.gan.models.generators.copy_details import details_of_copies
from facechain.gan.models.generators.generation import (
    DEFAULT_MICRO_BATCH,
    AnyGenerator,
    Renderer,
    WrittenImages,
    portrait_options_for,
)
from facechain.gan.models.generators.portrait_options import PortraitOptions
from facechain.gan.producing.clusters.clustering import Clustering, ClusteringOptions
from facechain.gan.producing.clusters.stage_record import clustering_record
from facechain.gan.producing.existing_images.image_folder import ImageFolder
from facechain.gan.producing.filtering.release_filter import ReleaseFilter
from facechain.gan.real_faces.generated_duplicates import DEFAULT_RMS_LEVELS
from facechain.media.built_in_generators import (
    built_in_generator,
)
from facechain.media.dataset.published_model import NOT_FOR_PRIVATE
from facechain.media.dataset.title import checked_title
from facechain.media.files.generator_verdict import FILTER_MEASUREMENTS
from facechain.media.marks.generator_model import VERSION_DETAIL, Model
from facechain.media.pixels.copies import UNCHANGED, CopyOptions

from .folder import EncodedImages
from .selection import Selection

if TYPE_CHECKING:
    from facechain.gan.base.device import Device


@dataclass(frozen=True, slots=True, kw_only=True)
class ProduceOptions:
    """The settings for generating a batch of images, such as their number, the seed and how to cluster them."""

    count: int
    seed: bytes = field(repr=False)
    """For the images of a folder, it only seeds the clustering and the watermarks."""
    micro_batch: int = DEFAULT_MICRO_BATCH
    clustering: ClusteringOptions = field(default_factory=ClusteringOptions)
    duplicate_rms: float = DEFAULT_RMS_LEVELS
    public: bool = True
    model_statement: str | None = None
    """Hex id of the signed statement that records the generator's training, if it is already on the chain.

    The new batch of images then refers to it, and the generator's provenance is not submitted again.
    """
    portraits: PortraitOptions | None = None
    """The people and attributes to draw. Only a portrait generator takes these options."""
    first: int = 0
    """The generator index of the first candidate."""
    is_seed_random: bool | None = None
    """False for a seed that a person made up, and None if that is unknown."""
    publish_labels: bool = False
    """Whether the author's node is to hand out the labels that do not follow from the chain, except `source`."""
    title: str | None = None
    """The batch's public name. It does not affect the images, so a stopped run may continue with another."""
    publish_model: bool = False
    """Whether the author's node should serve the generator's file. Ignored for a built-in generator."""

    def __post_init__(self) -> None:
        if self.title is not None:
            try:
                checked_title(self.title)
            except ValueError as error:
                raise ConfigError(str(error)) from error
        if self.publish_labels and not self.public:
            raise ConfigError(
                "a private batch cannot publish its labels, because they may contain names",
                advice="omit --publish-labels, or make the batch public",
            )
        if self.publish_model and not self.public:
            raise ConfigError(NOT_FOR_PRIVATE, advice="omit --publish-model, or make the batch public")
        if self.count > MAX_BATCH_RECORDS:
            raise ConfigError(
                f"a batch can contain at most {MAX_BATCH_RECORDS:,} images, not {self.count:,}",
                advice="lower --count and make several batches",
            )

    @property
    def per_person(self) -> int:
        return 1 if self.portraits is None else self.portraits.per_person

    def next_person(self, index: int) -> int:
        """Return the first generator index from `index` on with which a person begins."""
        return -(-index // self.per_person) * self.per_person

    def for_source(self, loaded: AnyGenerator | ImageFolder) -> Self:
        """Return these options with the defaults of the images' source, and with `first` at the start of a person.

        Raises:
            ConfigError: the source cannot follow an option.
        """
        if self.first and isinstance(loaded, ImageFolder):
            raise ConfigError(
                "--first applies only to generated images, so it cannot be used with --images",
                advice="omit --first",
            )
        if self.publish_model:
            if isinstance(loaded, ImageFolder):
                raise ConfigError(
                    "--publish-model requires a generator, so it cannot be used with --images",
                    advice="omit --publish-model",
                )
            if built_in_generator(loaded.digest):
                return replace(self, publish_model=False).for_source(loaded)
        portraits = portrait_options_for(loaded, self.portraits)
        clustering = self.clustering if portraits is None else self.clustering.for_portraits()
        return replace(self, portraits=portraits, clustering=clustering, first=self.next_person(self.first))


def describe_batch(
    *,
    encoded: EncodedImages,
    selection: Selection,
    clustering: Clustering,
    loaded: AnyGenerator | ImageFolder,
    model_stages: tuple[StageRecord, ...],
    options: ProduceOptions,
    device: Device | str,
    release_filter: ReleaseFilter | None,
    has_watermarks: bool = False,
    without_face: int = 0,
) -> tuple[StageRecord, ...]:
    """Return the provenance records that say how a batch was made, in the order in which they must be submitted.

    The records of the generator come first, unless they are already on the chain. Those of generating,
    filtering and clustering the images follow. `device` is recorded only if the engine did not say what computed.
    """
    known = () if options.model_statement else model_stages
    facts: dict[str, object]
    if isinstance(loaded, ImageFolder):
        facts = dict([DECLARED_ORIGIN])
        if has_watermarks:
            facts["seed_commitment"] = seed_commitment(options.seed).hex()
    else:
        computed_by = selection.computed_by or {
            "device": device if isinstance(device, str) else device.torch_device.type
        }
        facts = _rendering_facts(loaded, options.seed, options.micro_batch, options.portraits, computed_by)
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
    name, manifest = f"{selection.candidates} candidates", hashlib.sha256(encoded.manifest()).digest()
    added = [make_record(StageType.GENERATION, name, facts, source=model, artifact=manifest)]
    if release_filter is not None:
        facts = {
            name: fact for name, fact in release_filter.facts().items() if name not in FILTER_MEASUREMENTS
        }
        facts |= {"candidates": selection.candidates, "rejected": selection.rejected}
        if without_face:
            facts["kept_without_face"] = without_face
        added.append(make_record(StageType.FILTER, release_filter.name, facts, source=added[-1].label))
    added.append(clustering_record(clustering, options.clustering, added[-1].label))
    return extend(known, *added)


def _binding_terms(loaded: AnyGenerator | ImageFolder, model_stages: tuple[StageRecord, ...]) -> str | None:
    """Return the terms that apply to a source's images even if the registered model's stage does not state them."""
    if isinstance(loaded, ImageFolder):
        return loaded.terms
    terms = terms_of(training_record(model_stages)) or ""
    return next(filter(terms.startswith, (CELEBA_TERMS, FROM_PORTRAITS_TERMS)), None)


def generation_only(
    model_stages: tuple[StageRecord, ...],
    *,
    written: WrittenImages,
    loaded: AnyGenerator,
    renderer: Renderer,
    copies: CopyOptions = UNCHANGED,
) -> tuple[StageRecord, ...]:
    """Return the provenance records of images that were only generated, and neither filtered nor clustered."""
    facts = _rendering_facts(loaded, renderer.seed, renderer.micro_batch, renderer.portraits, renderer.facts)
    facts |= {"count": written.count, "first_index": written.first}
    facts = details_of_copies(facts, copies, width=loaded.width, height=loaded.height)
    name, model = f"{written.count} images", find_label(model_stages, StageType.TRAINING)
    record = make_record(StageType.GENERATION, name, facts, source=model, artifact=written.manifest_digest)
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
