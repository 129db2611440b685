"""The source of a batch's images: a generator, or a folder that another program filled.

A source knows its model's records, the terms on which its images may be used, and how that model saw real faces.
"""

from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path, PurePosixPath
from typing import Any, Final, Self

from facechain.consensus.audit.model_terms import joined_terms
from facechain.consensus.audit.privacy_claims import FilterReference
from facechain.consensus.latent_vectors import SEED_BYTES
from facechain.gan.base.errors import ConfigError
from facechain.gan.base.provenance_records import terms_of, training_record
from facechain.gan.models.generators.copy_details import is_framed_as_celeba_32, is_framed_as_portrait
from facechain.gan.models.generators.generation import (
    AnyGenerator,
    Renderer,
    default_micro_batch,
    draws_portraits,
)
from facechain.gan.models.generators.lineage import is_private, start_digests, trained_sets, verdict_on
from facechain.gan.models.generators.load_generator import (
    find_built_in,
    records_naming,
    rules_of_generator,
    run_folder,
    start_of,
)
from facechain.gan.models.generators.measurements import stages_to_register
from facechain.gan.models.generators.training_framing import training_crop, training_digest
from facechain.gan.models.recognition.face_reader import sample_images
from facechain.gan.producing.existing_images.image_folder import ImageFolder
from facechain.gan.producing.filtering.build_release_filter import (
    CALIBRATION_SHARE,
    CalibratedFilter,
    RecognizerFiles,
    ReferenceFaces,
)
from facechain.gan.producing.filtering.combined_filter import CombinedFilter
from facechain.gan.producing.filtering.release_filter import DEFAULT_FALSE_MATCH_RATE
from facechain.gan.real_faces.data_record import TrainedSet
from facechain.gan.real_faces.datasets import IMAGE_SUFFIXES, Pixels
from facechain.gan.real_faces.ingest_statistics import IngestStatistics
from facechain.gan.real_faces.list_files import list_files
from facechain.gan.real_faces.reading_rules import LATEST_RULES, ReadingRules
from facechain.media.built_in_generators import CELEBA_32, built_in_generator
from facechain.media.dataset.batch_file import read_batch_file
from facechain.media.dataset.layout import BATCH_FILE, STAGE_FILE
from facechain.media.dataset.stage_records import StageRecord
from facechain.media.files.generator_verdict import UNKNOWN_DATA, GeneratorVerdict
from facechain.media.marks.generator_model import Model
from facechain.system.errors import ExplainedError

from .provenance import declare_model

GENERATED_SAMPLE: Final = 32
"""How many images are generated to measure a generator's framing."""


@dataclass(frozen=True, slots=True, kw_only=True)
class BatchSource:
    """An open generator or folder of images, with the records of its model."""

    loaded: AnyGenerator | ImageFolder
    stages: tuple[StageRecord, ...]
    model: Model | None
    """The model as the user declared it."""

    @classmethod
    def of_generator(
        cls,
        loaded: AnyGenerator,
        stages: tuple[StageRecord, ...],
        *,
        model: Model | None = None,
        terms: str | None = None,
        is_published: bool = False,
        discloses_measurements: bool = False,
    ) -> Self:
        """Return a source that takes its images from a generator.

        `model` and `terms` declare the generator's name and terms of use. They are refused for a built-in
        generator. If `is_published`, the source always has a provenance record with the generator's hash,
        because readers check the published file against it. A private run's evaluations and reports are left out,
        unless it `discloses_measurements`.
        """
        stages = stages_to_register(loaded, stages, discloses_measurements=discloses_measurements)
        stages = records_naming(loaded, stages) if is_published else stages
        if (model is not None or terms is not None) and find_built_in(loaded.digest):
            raise ConfigError(
                "--model and --terms describe your own model, so they cannot be used with a built-in "
                "generator",
                advice="add --images FOLDER or --generator PATH, or omit --model and --terms",
            )
        stages = declare_model(stages, model=model, terms=terms, weights=loaded.digest)
        return cls(loaded=loaded, stages=stages, model=model)

    @classmethod
    def of_folder(cls, folder: ImageFolder, *, model: Model | None, terms: str | None = None) -> Self:
        """Return a folder as a source. The user's `terms` are added to those that were recorded with its images."""
        if model is not None and folder.terms is not None:
            terms = joined_terms(folder.terms, terms)
        return cls(
            loaded=folder, stages=declare_model((), model=model, terms=terms, weights=None), model=model
        )

    @property
    def generator(self) -> AnyGenerator | None:
        """The generator, or None for a folder."""
        return None if isinstance(self.loaded, ImageFolder) else self.loaded

    @property
    def generator_digest(self) -> bytes | None:
        return None if isinstance(self.loaded, ImageFolder) else self.loaded.digest

    @property
    def folder(self) -> ImageFolder | None:
        """The folder that the images are taken from, or None if they are generated."""
        return self.loaded if isinstance(self.loaded, ImageFolder) else None

    @property
    def available(self) -> int | None:
        """The number of images in a folder, or None for a generator."""
        return len(self.loaded.names) if isinstance(self.loaded, ImageFolder) else None

    @property
    def real_faces(self) -> tuple[str, ...]:
        """The images that are real faces, or the folders that they come from."""
        return self.loaded.real_faces if isinstance(self.loaded, ImageFolder) else ()

    @property
    def terms(self) -> str | None:
        """The terms of use that the model's record states."""
        return terms_of(training_record(self.stages))

    def reference_faces(
        self,
        path: Path,
        *,
        kind: str = "pixels",
        false_match_rate: float = DEFAULT_FALSE_MATCH_RATE,
        holdout_share: float = CALIBRATION_SHARE,
        recognizer: Path | None = None,
        detector: Path | None = None,
    ) -> ReferenceFaces:
        """Describe a release filter that sees the real faces at `path` as this source's model saw them."""
        loaded = self.loaded
        recognition = None
        if recognizer is not None:
            recognition = RecognizerFiles(
                recognizer=recognizer.resolve(),
                detector=None if detector is None else detector.resolve(),
                images=loaded.path.resolve() if isinstance(loaded, ImageFolder) else None,
            )
        return ReferenceFaces(
            path=path.resolve(),
            kind=kind,
            false_match_rate=false_match_rate,
            holdout_share=holdout_share,
            resolution=min(loaded.width, loaded.height),
            people=loaded.people,
            is_for_portraits=_was_generated(loaded.path, is_framed_as_portrait)
            if isinstance(loaded, ImageFolder)
            else draws_portraits(loaded),
            is_for_celeba_32=_was_generated(loaded.path, is_framed_as_celeba_32)
            if isinstance(loaded, ImageFolder)
            else built_in_generator(loaded.digest) is CELEBA_32,
            crop=training_crop(loaded),
            training_digest=training_digest(self.stages),
            recognition=recognition,
            training_run=self._training_run(),
            is_fine_tuned=self.generator is not None and any(start_of(self.generator).values()),
            start_digests=frozenset() if self.generator is None else start_digests(self.generator),
            rules=LATEST_RULES if self.generator is None else rules_of_generator(self.generator),
            trained_sets=self.trained_sets(),
        )

    def default_reference(self, **options: Any) -> ReferenceFaces | None:
        """Describe the filter against all data that the generator learned without privacy, and that is still there.

        Return None if there is none. `options` are those of `reference_faces`.
        """
        own_run, found = self._training_run(), {}
        private_run = own_run if self.generator is not None and is_private(self.generator) else None
        for each in self.trained_sets():
            if each.path is not None and each.path not in found and has_images(Path(each.path)):
                reference = self.reference_faces(Path(each.path), **options)
                if each.run != str(own_run):
                    reference = replace(
                        reference,
                        is_inherited=True,
                        private_run=private_run,
                        is_fine_tuned=False,
                        training_run=Path(each.run) if each.run else None,
                        training_digest=reference.training_digest if reference.crop else each.digest,
                        rules=ReadingRules.recorded_as(each.reading_rules),
                    )
                found[each.path] = reference
        first, *others = found.values() or (None,)
        return first and replace(first, also=tuple(filter(None, others)), is_default=True)

    def verdict(self, release_filter: CalibratedFilter | None) -> GeneratorVerdict | None:
        """Judge this source's images after this filter. Return None if their generator is built in or another program's."""
        held = frozenset[str]() if release_filter is None else release_filter.held_sets
        if not isinstance(self.loaded, ImageFolder):
            return verdict_on(self.loaded, filtered=held, has_gaps=may_hold_own_data(release_filter))
        earlier = self.loaded.verdict
        if earlier.is_unreliable and release_filter is None:  # the new batch has no stage that would say so
            earlier = replace(earlier, unfiltered_data=(*earlier.unfiltered_data, UNKNOWN_DATA))
        earlier = replace(earlier, is_unreliable=False, is_seed_guessable=False)
        if earlier == GeneratorVerdict():
            return None
        return replace(
            earlier, unfiltered_data=tuple(each for each in earlier.unfiltered_data if each not in held)
        )

    def trained_sets(self) -> tuple[TrainedSet, ...]:
        """Return the data sets with which this source's images have to be compared."""
        if not isinstance(self.loaded, ImageFolder):
            return trained_sets(self.loaded)
        return tuple(TrainedSet(digest=each) for each in self.loaded.verdict.unfiltered_data)

    def sample(self) -> list[Pixels]:
        """Return some images that show how this source frames its faces. They do not depend on a batch's options."""
        loaded = self.loaded
        if isinstance(loaded, ImageFolder):
            return list(sample_images(loaded.path))
        micro_batch = min(GENERATED_SAMPLE // 4, default_micro_batch(loaded.width, loaded.height))
        renderer = Renderer(loaded, seed=bytes(SEED_BYTES), device="cpu", micro_batch=micro_batch)
        return [pixels for _, pixels in renderer.render(range(GENERATED_SAMPLE))]

    def _training_run(self) -> Path | None:
        """Return the folder of the training run that produced the generator, or None.

        A generator that was merely placed in a run's folder gives None.
        """
        if (generator := self.generator) is None:
            return None
        folder, record = run_folder(generator.path), training_record(self.stages)
        is_result = record is not None and record.artifact == generator.digest and bool(record.inputs)
        return folder if is_result or folder != generator.path.resolve().parent else None


def may_hold_own_data(release_filter: CalibratedFilter | None) -> bool:
    """Return whether a filter's reference may have images that the generator's own run trained on."""
    if release_filter is None or isinstance(
        release_filter, CombinedFilter
    ):  # that has only data without privacy
        return False
    return release_filter.coverage.reference is not FilterReference.OTHER


def has_images(path: Path) -> bool:
    with suppress(OSError, ExplainedError):
        files = list_files(path, IngestStatistics(), LATEST_RULES)
        return any(PurePosixPath(file.path).suffix.lower() in IMAGE_SUFFIXES for file in files)
    return False


def _was_generated(images: Path, is_wanted: Callable[[Mapping[str, str]], bool]) -> bool:
    """Return whether `generate` or `produce` filled this folder, with a stage whose details `is_wanted` accepts."""
    for path in (images / STAGE_FILE, images.parent / BATCH_FILE):
        with suppress(ExplainedError, KeyError, TypeError, ValueError):
            return any(is_wanted(dict(stage["details"])) for stage in read_batch_file(path).stages)
    return False
