"""Turns the options of `facechain produce`, and the keywords of `facechain.gan.produce`, into a producer's setup.

Importing this module loads neither NumPy nor PyTorch.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from facechain.gan.base.errors import ConfigError
from facechain.media.disclosure import Disclosure
from facechain.media.errors import CropsRefusedError

from .generator_choice import GeneratorChoice, batch_seed

if TYPE_CHECKING:
    from facechain.gan.base.provenance_records import StageRecord
    from facechain.gan.producing.clusters.clustering import ClusteringOptions
    from facechain.gan.producing.existing_images.image_folder import ImageFolder
    from facechain.gan.producing.filtering.build_release_filter import ReferenceFaces
    from facechain.media.marks.generator_model import Model
    from facechain.system.data_dir import DataDir

    from .producer_setup import ProducerSetup
    from .provenance import ProduceOptions
    from .source import BatchSource

DEFAULT_COUNT: Final = 1_000
FALSE_MATCH_RATE: Final = 1e-5
HOLDOUT_SHARE: Final = 0.125
STORE_FOLDER = "images"
CLUSTERING_SEED = "0"
"""Seeds the clustering of a batch that has no seed of its own, as it does by default in `facechain cluster`."""
_NAME_REFERENCE = "specify the training set with --reference FACES"


@dataclass(frozen=True, slots=True, kw_only=True)
class SourceOptions:
    """The options that say where the images come from, and what the user declares about their model."""

    choice: GeneratorChoice
    images: Path | None
    folders_are_people: bool | None
    model: Model | None
    terms: str | None

    def open(
        self,
        *,
        is_model_registered: bool,
        begun_with: str | None = None,
        is_published: bool = False,
        discloses_measurements: bool = False,
    ) -> BatchSource:
        """Open the generator or the folder. `is_model_registered` says that the model's stage is on the chain.

        `begun_with` is the hash of a stopped run's generator.
        """
        from .source import BatchSource

        if self.terms is not None and is_model_registered:
            raise ConfigError(
                "--terms cannot be used with --model-statement, because that model's stage is already registered"
            )
        if self.images is None:
            return BatchSource.of_generator(
                *self.choice.open(begun_with),
                model=self.model,
                terms=self.terms,
                is_published=is_published,
                discloses_measurements=discloses_measurements,
            )
        folder = self._open_folder(self.images, is_model_registered=is_model_registered)
        return BatchSource.of_folder(folder, model=self.model, terms=self.terms)

    def _open_folder(self, path: Path, *, is_model_registered: bool) -> ImageFolder:
        from facechain.gan.producing.existing_images.image_folder import open_image_folder

        if self.choice.generator is not None:
            raise ConfigError(
                "--images cannot be combined with a generator", advice="use only one source of faces"
            )
        if self.model is None and not is_model_registered:
            raise ConfigError(
                "--images needs the name of the model that made the images", advice="add --model NAME"
            )
        folder = open_image_folder(path, folders_are_people=self.folders_are_people)
        self.choice.messages.census(path.name, replace(folder.statistics, pictures=len(folder.names)))
        return folder


@dataclass(frozen=True, slots=True, kw_only=True)
class FilterOptions:
    """The options for rejecting generated images that resemble a real training face.

    `faces` is the path of the training data set. With None, the generator's run says where that is.
    """

    faces: Path | None
    filter_kind: str = "pixels"
    false_match_rate: float = FALSE_MATCH_RATE
    holdout_share: float = HOLDOUT_SHARE
    recognizer: Path | None = None

    def __post_init__(self) -> None:
        if self.recognizer is not None and self.filter_kind != "pixels":
            raise ConfigError(
                "--recognizer cannot be combined with --filter face", advice="use only one of them"
            )

    def for_source(self, source: BatchSource, detector: Path | None) -> ReferenceFaces | None:
        options: dict[str, Any] = {
            "kind": self.filter_kind,
            "false_match_rate": self.false_match_rate,
            "holdout_share": self.holdout_share,
            "recognizer": self.recognizer,
            "detector": detector,
        }
        if self.faces is not None:
            return source.reference_faces(self.faces, **options)
        reference = source.default_reference(**options)
        if reference is None and (self.recognizer is not None or self.filter_kind != "pixels"):
            option = "--recognizer" if self.recognizer else f"--filter {self.filter_kind}"
            raise ConfigError(f"{option} has no faces to compare with", advice=_NAME_REFERENCE)
        return reference


@dataclass(frozen=True, slots=True, kw_only=True)
class BatchOptions:
    """The options that define the batch of images: its size, seed and clustering, and whether it is private."""

    count: int | None
    """None stands for `DEFAULT_COUNT`, or for all the images of a folder."""
    first: int
    seed: str | None
    clustering: ClusteringOptions
    private: bool
    publish_labels: bool
    publish_model: bool
    title: str | None
    encrypt: bool = False
    model_statement: str | None = None
    disclose: frozenset[str] = frozenset()

    def options(self, source: BatchSource, choice: GeneratorChoice) -> ProduceOptions:
        """Convert these options to `ProduceOptions`."""
        from facechain.gan.models.latents import looks_random

        from .provenance import ProduceOptions

        loaded, count = source.loaded, self.count or DEFAULT_COUNT
        if source.available is not None:
            count = min(self.count or source.available, source.available)
        elif self.first and self.seed is None:
            raise ConfigError(
                "--first adds people to an earlier batch, so it needs that batch's seed",
                advice="pass that batch's --seed",
            )
        return ProduceOptions(
            count=count,
            first=self.first,
            seed=batch_seed(CLUSTERING_SEED if self.seed is None else self.seed),
            is_seed_random=self.seed is None or looks_random(self.seed),
            micro_batch=choice.micro_batch_for(loaded.width, loaded.height, quiet=source.generator is None),
            portraits=choice.portraits(),
            clustering=self.clustering,
            public=not (self.private or self.encrypt),
            model_statement=self.model_statement,
            publish_labels=self.publish_labels,
            publish_model=self.publish_model,
            title=self.title,
        )


def _with_neutral_names(stages: Sequence[StageRecord], *, is_model_chosen: bool) -> tuple[StageRecord, ...]:
    from facechain.media.dataset.local_names import neutral_names

    names = neutral_names(stages, is_model_chosen=is_model_chosen)
    return tuple(replace(stage, name=name or stage.name) for stage, name in zip(stages, names, strict=True))


def producer_setup(
    data_dir: DataDir,
    batch: BatchOptions,
    origin: SourceOptions,
    reference: FilterOptions,
    *,
    begun_with: str | None,
    store_url: str | None = None,
    rename: Callable[..., tuple[StageRecord, ...]] = _with_neutral_names,
) -> ProducerSetup:
    """Open the source of the images, and return the setup of a producer that keeps its seeds in `data_dir`.

    `begun_with` is the SHA-256 of the generator of a stopped run. `rename` takes the names of local files out of
    the model's records.

    Raises:
        CropsRefusedError: the images came from `facechain crop`, and that was not disclosed.
    """
    from facechain.media.dataset.seed_store import SeedStore
    from facechain.media.files.file_origin import real_faces_reason

    from .imagestore import ImageStore
    from .producer_setup import ProducerSetup

    source = origin.open(
        is_model_registered=batch.model_statement is not None,
        begun_with=begun_with,
        is_published=batch.publish_model,
        discloses_measurements=Disclosure.MEASUREMENTS in batch.disclose,
    )
    if source.real_faces and Disclosure.CROPS not in batch.disclose:
        raise CropsRefusedError(
            real_faces_reason(source.real_faces),
            advice="leave them out, or pass disclose=['crops'] if the faces are synthetic",
        )
    store = ImageStore(
        store_url or str(data_dir.root / STORE_FOLDER),
        is_private=batch.private or batch.encrypt or bool(source.real_faces),
    )
    source = replace(source, stages=rename(source.stages, is_model_chosen=source.model is not None))
    return ProducerSetup(
        source=source,
        options=batch.options(source, origin.choice),
        seeds=SeedStore(folder=data_dir.seeds),
        draws_seeds=batch.seed is None,
        discloses_unfiltered=Disclosure.UNFILTERED in batch.disclose,
        reference=reference.for_source(source, batch.clustering.detector),
        store=store,
        device=origin.choice.device,
        fits_micro_batch=origin.choice.micro_batch is None,
        names_folder=data_dir.names,
        on_message=origin.choice.messages.note,
    )
