"""Defines the description of a batch, from which its renderer and its release filter are opened.

It has paths, hashes and options, and no images or weights. It is saved as JSON with an unfinished run, and is sent
to Ray's workers in the same form. Its fields have no defaults, so that a forgotten one is an error.
"""

from collections.abc import Callable, Mapping
from dataclasses import asdict, dataclass, fields, replace
from pathlib import Path
from typing import TYPE_CHECKING, Any, Self

from facechain.consensus.audit.model_terms import authors_terms
from facechain.consensus.statement import seed_commitment
from facechain.gan.base.errors import CheckpointError, FilterError
from facechain.gan.base.provenance_records import make_details
from facechain.gan.models.generators.generation import AnyGenerator, Renderer
from facechain.gan.models.generators.load_generator import file_digest, find_built_in, open_any_generator
from facechain.gan.models.generators.portrait_options import PortraitOptions
from facechain.gan.models.recognition.real_people import Progress
from facechain.gan.producing.clusters.clustering import DEFAULT_CLUSTERS, ClusteringOptions, SmallClusters
from facechain.gan.producing.clusters.image_features import ClusterBy
from facechain.gan.producing.clusters.kmeans import KMeansBackend
from facechain.gan.producing.existing_images.image_folder import FolderReader, ImageFolder
from facechain.gan.producing.filtering.build_release_filter import CalibratedFilter, ReferenceFaces
from facechain.gan.real_faces.face_framing import FaceFraming
from facechain.media.built_in_generators import (
    is_provable,
)

from .provenance import ProduceOptions
from .source import BatchSource

if TYPE_CHECKING:
    from facechain.gan.base.device import Device


@dataclass(frozen=True, slots=True, kw_only=True)
class BatchDescription:
    """Which images a batch has, and where they are computed and stored."""

    source: Path
    """The generator's file, or the folder of images."""
    generator_sha256: str | None
    """None for a folder."""
    listing_digest: str | None
    """The `ImageFolder.listing_digest` of a folder, and None for a generator."""
    model: str | None
    """The model's name and version, if the user declared them."""
    terms: str | None
    options: ProduceOptions
    reference: ReferenceFaces | None
    reference_digest: str | None
    """The digest that the reference faces must have, or None if they have not been read yet."""
    additions: tuple[str, ...]
    """The options that add something to the chosen images, such as `--mark`."""
    device: str
    store_url: str | None

    @classmethod
    def of(
        cls,
        source: BatchSource,
        options: ProduceOptions,
        *,
        reference: ReferenceFaces | None,
        additions: tuple[str, ...],
        device: str,
        store_url: str | None,
    ) -> Self:
        """Describe a batch of the images of `source`, with absolute paths and that source's defaults."""
        return cls(
            source=source.loaded.path.resolve(),
            generator_sha256=None if source.generator is None else source.generator.digest.hex(),
            listing_digest=source.loaded.listing_digest() if isinstance(source.loaded, ImageFolder) else None,
            model=None if source.model is None else source.model.label,
            terms=source.terms,
            options=options.for_source(source.loaded),
            reference=reference,
            reference_digest=None,
            additions=additions,
            device=device,
            store_url=store_url
            if store_url is None or "://" in store_url
            else str(Path(store_url).resolve()),
        )

    def with_seed(self, seed: bytes) -> Self:
        return replace(self, options=replace(self.options, seed=seed))

    def with_filter_rules_of(self, stopped: BatchDescription | None, *, discloses_unfiltered: bool) -> Self:
        """Read and compare the reference faces as a `stopped` run did, so that it can continue with the same filter.

        A run without a filter continues without the default one only if the gate would accept its batch.
        """
        if stopped is None or self.reference is None:
            return self
        if (began := stopped.reference) is None:
            is_accepted = discloses_unfiltered or not self.options.public
            return replace(self, reference=None) if self.reference.is_default and is_accepted else self
        return replace(self, reference=replace(self.reference, rules=began.rules, version=began.version))

    def with_clusters(self, clusters: int | None) -> Self:
        """Use this number of clusters, unless one was asked for."""
        options = self.options
        if options.clustering.clusters is not None:
            return self
        return replace(
            self, options=replace(options, clustering=replace(options.clustering, clusters=clusters))
        )

    def with_fitted_micro_batch(self, stopped: BatchDescription | None) -> Self:
        """Lower the micro-batch to the size of a small batch of portraits, so that no image is generated in vain.

        Only the pixels of the built-in portraits do not depend on it. A `stopped` run keeps its own.
        """
        if not is_provable(self.generator_sha256):
            return self
        options = self.options
        fitted = min(options.micro_batch, options.next_person(options.count))
        return replace(
            self, options=replace(options, micro_batch=stopped.options.micro_batch if stopped else fitted)
        )

    def open_renderer(
        self, loaded: AnyGenerator | ImageFolder | None = None, *, workers: int | None
    ) -> Renderer | FolderReader:
        """Open what yields the candidate images. Without `loaded`, the generator is loaded on this machine."""
        if loaded is None:
            loaded = open_same_generator(self.source, bytes.fromhex(self.generator_sha256 or ""))
        return open_renderer(loaded, self.options, device=self.device, workers=workers)

    def open_filter(
        self, on_image: Callable[[int], object] | None = None, on_progress: Progress = lambda *_: None
    ) -> CalibratedFilter | None:
        """Read the reference faces and build the release filter, if the batch has one.

        Raises:
            FilterError: the faces are not those that `reference_digest` names, or too few.
        """
        release_filter = None if self.reference is None else self.reference.open_filter(on_image, on_progress)
        check_same_faces(release_filter, self.reference_digest)
        return release_filter

    def differences(self, other: BatchDescription) -> list[str]:
        """Name the options in which `other` asks for another batch. Where it is computed and stored does not count."""
        own, others = _choices(self), _choices(other)
        return [name for name in own if own[name] != others[name]]

    def summary(self) -> str:
        """Return a phrase for messages, which never has the seed."""
        options, portraits = self.options, self.options.portraits
        parts = [f"{options.count:,} {'public' if options.public else 'private'} images from {self.source}"]
        if options.first:
            parts.append(f"--first {options.first}")
        if portraits is not None:
            chosen = {name: value for name, value in portraits.details().items() if name != "sampling"}
            parts += (f"--{name.replace('_', '-')} {value}" for name, value in chosen.items())
        if self.reference is not None:
            parts.append(f"--reference {self.reference.path}")
            if self.reference.recognition is not None:
                parts.append(f"--recognizer {self.reference.recognition.recognizer}")
        if options.publish_labels:
            parts.append("--publish-labels")
        if options.publish_model:
            parts.append("--publish-model")
        return ", ".join([*parts, *self.additions])

    def to_json(self) -> dict[str, Any]:
        """Return the description as a JSON object, in which a hash stands for the seed."""
        return _values(self) | {
            "source": str(self.source),
            "options": _options_to_json(self.options),
            "reference": None if self.reference is None else self.reference.to_json(),
            "seed_commitment": seed_commitment(self.options.seed).hex(),
        }

    @classmethod
    def from_json(cls, saved: Mapping[str, Any], seed: bytes) -> Self:
        """Read what `to_json` wrote. Raise KeyError, TypeError or ValueError if it is damaged."""
        values = {field.name: saved[field.name] for field in fields(cls)}
        values["source"], values["additions"] = Path(saved["source"]), tuple(saved["additions"])
        values["options"] = _options_from_json(saved["options"], seed)
        values["reference"] = saved["reference"] and ReferenceFaces.from_json(saved["reference"])
        return cls(**values)

    def __reduce__(self) -> tuple[object, ...]:
        return self.from_json, (self.to_json(), self.options.seed)


def open_renderer(
    loaded: AnyGenerator | ImageFolder, options: ProduceOptions, *, device: Device | str, workers: int | None
) -> Renderer | FolderReader:
    """Return the object that yields the images of a generator or a folder in micro-batches."""
    if isinstance(loaded, ImageFolder):
        return FolderReader(loaded, micro_batch=options.micro_batch)
    return Renderer(
        loaded,
        seed=options.seed,
        device=device,
        micro_batch=options.micro_batch,
        workers=workers,
        portraits=options.portraits,
    )


def open_same_generator(path: Path, digest: bytes) -> AnyGenerator:
    """Load a worker's copy of the generator with this SHA-256. A built-in one comes from the worker's installation."""
    path = find_built_in(digest) or path
    found = file_digest(path) if path.is_file() else None
    if found != digest:
        raise CheckpointError(
            f"the generator at {path} is missing or different on one of the Ray workers",
            advice="copy the same file to every worker",
        )
    return open_any_generator(path)[0]


def check_same_faces(release_filter: object, digest: str | None) -> None:
    """Raise `FilterError` if a worker's filter was built from other faces than those with this digest."""
    if digest not in {None, getattr(release_filter, "reference_digest", None)}:
        raise FilterError(
            "the reference faces on one of the Ray workers do not match those recorded by the release filter",
            advice="copy the same data set, and any --recognizer, to every worker",
        )


def _choices(description: BatchDescription) -> dict[str, object]:
    """Return all that determines a batch, under the names by which the user knows it."""
    options, reference = description.options, description.reference
    return {
        "the source": description.generator_sha256 or description.source,
        "the files or labels of --images": description.listing_digest,
        "--count": options.count,
        "--first": options.first,
        "--seed": options.seed,
        "--micro-batch": options.micro_batch,
        "--private": options.public,
        "--publish-labels": options.publish_labels,
        "--publish-model": options.publish_model,
        "the portrait options": options.portraits and options.portraits.details(),
        "the clustering options": replace(options.clustering, detector=None),
        "the duplicate threshold": options.duplicate_rms,
        # Inherited terms follow from the source, and a stored description may lack some of them.
        "the model or its terms": (
            description.model,
            authors_terms(description.terms),
            options.model_statement,
        ),
        "the release filter": reference and (replace(reference, path=Path()), description.reference_digest),
        "the marks or labels": description.additions,
    }


def _values(value: BatchDescription | ProduceOptions) -> dict[str, Any]:
    return {field.name: getattr(value, field.name) for field in fields(value) if field.name != "seed"}


def _options_to_json(options: ProduceOptions) -> dict[str, Any]:
    clustering, portraits = options.clustering, options.portraits
    return _values(options) | {
        "clustering": asdict(clustering) | {"detector": clustering.detector and str(clustering.detector)},
        "portraits": portraits and dict(make_details(portraits.details())),
    }


def _options_from_json(saved: Mapping[str, Any], seed: bytes) -> ProduceOptions:
    values, clustering = dict(saved), dict(saved["clustering"])
    kinds = {
        "by": ClusterBy,
        "framing": FaceFraming,
        "detector": Path,
        "small": SmallClusters,
        "backend": KMeansBackend,
    }
    clustering |= {
        name: kind(clustering[name]) for name, kind in kinds.items() if clustering[name] is not None
    }
    if (
        clustering["clusters"] == DEFAULT_CLUSTERS > saved["count"]
    ):  # a stored run may name the default like this
        clustering["clusters"] = None
    values["clustering"] = ClusteringOptions(**clustering)
    values["portraits"] = saved["portraits"] and PortraitOptions.from_details(saved["portraits"])
    return ProduceOptions(**values, seed=seed)
