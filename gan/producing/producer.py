"""Opens all that a producer needs for any number of batches with the same options.

    with open_producer(options, settings, out) as producer, produce_batch(producer.with_filter(), out) as batch:
        submit(batch.path)

The release filter is opened in a step of its own, because that can take minutes and reports its progress.

`check_source` and `check_default_data` refuse a batch before it is made, whether or not it is to be submitted.
"""

import os
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, nullcontext
from dataclasses import dataclass, replace
from itertools import islice
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, Self

from facechain.gan.base.errors import ConfigError
from facechain.gan.models.generators.generation import portrait_options_for
from facechain.gan.models.generators.lineage import is_weak_for_people, remember_generator
from facechain.gan.models.recognition.real_people import Progress
from facechain.gan.real_faces.aligned_crops import are_crops
from facechain.gan.real_faces.data_record import TrainedSet
from facechain.gan.real_faces.training_files import has_training_images
from facechain.media.built_in_generators import built_in_generator, is_provable
from facechain.media.dataset.folder_damage import is_damaged
from facechain.media.dataset.layout import BATCH_FILE
from facechain.media.dataset.local_names import neutral_names
from facechain.media.dataset.published_model import RISKS
from facechain.media.dataset.seed_store import SeedStore
from facechain.media.dataset.stage_records import StageRecord
from facechain.media.disclosure import Disclosure, Refusal
from facechain.media.errors import CropsRefusedError, MarkError, UnfilteredRefusedError
from facechain.media.files.generator_verdict import GeneratorVerdict
from facechain.media.option_advice import LEAVE_OUT, Options
from facechain.media.privacy.rules import Facts, Finding, refusals

from .data_set import check_publishable
from .description import BatchDescription
from .existing_images.image_folder import open_image_folder
from .filtering.build_release_filter import CalibratedFilter, ReferenceFaces
from .filtering.filter_framing import ADVICE, check_framing
from .generator_choice import open_chosen_generator, with_micro_batch
from .imagestore import ImageStore, space_warning
from .messages import Messages
from .options import DEFAULT_COUNT, BatchOptions, Mark, ProducerSettings
from .source import BatchSource, has_images
from .unfinished_run import stopped_description, stopped_generator

if TYPE_CHECKING:
    from facechain.gan.models.expression.annotate_batch_folder import FaceClassifier

STORE_FOLDER: Final = "images"
EXPRESSION_SIDE: Final = 48
"""The size of the faces on which the built-in expression classifier was trained."""

NEIGHBOURS_MAX: Final = 200
"""How many entries beside a vanished folder of training images are searched, in case it was only renamed."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Producer:
    """A batch's options with their defaults filled in, and the generator, faces and models that they name."""

    options: BatchOptions
    settings: ProducerSettings
    source: BatchSource
    store: ImageStore | None = None
    reference: ReferenceFaces | None = None
    release_filter: CalibratedFilter | None = None
    """Set by `with_filter`."""
    classifier: FaceClassifier | None = None
    mark: Mark | None = None

    @property
    def seeds(self) -> SeedStore:
        return SeedStore(folder=self.settings.data_dir.seeds)

    @property
    def has_seed(self) -> bool:
        """Whether a batch depends on a seed that goes on the chain, or whose hash does."""
        return self.source.generator is not None or self.options.watermarks is not None

    @property
    def reference_digest(self) -> str | None:
        return None if self.release_filter is None else self.release_filter.reference_digest

    @property
    def description(self) -> BatchDescription:
        return BatchDescription.of(
            self.options, self.source, self.reference, self.reference_digest, self.settings.device
        )

    @property
    def framing_warning(self) -> str | None:
        """The warning that the opened release filter may miss copies, because the faces are framed differently."""
        warning = None if self.release_filter is None else self.release_filter.framing_warning
        if warning and self.reference and are_crops(self.reference.path):
            warning = warning.replace(f". {ADVICE}", "")
        return warning and f"release filter: {warning}"

    @property
    def verdict(self) -> GeneratorVerdict:
        """What stands in the way of publishing the batches, once the release filter is open."""
        verdict = self.source.verdict(self.release_filter) or GeneratorVerdict()
        return replace(verdict, is_unreliable=self.framing_warning is not None)

    def warnings(self, out: Path) -> list[str]:
        """Return the warnings about the model, the release filter, the expressions and the space for the batch `out`."""
        width, height = self.source.loaded.width, self.source.loaded.height
        warnings: list[str | None] = [RISKS] if self.options.publish_model else []
        if self.release_filter is not None:
            warnings += (f"release filter: {warning}" for warning in self.release_filter.warnings)
            warnings.append(self.framing_warning)
        if self.options.expression and (side := min(width, height)) < EXPRESSION_SIDE:
            warnings.append(
                f"the predicted expressions are unreliable, because the faces have {side} pixels a side and the classifier "
                f"was trained on {EXPRESSION_SIDE}. In a trial at 32 pixels, the share of neutral faces fell from 30% to 12%"
            )
        if self.store is not None and not (out / BATCH_FILE).exists():  # a written batch has its copies
            warnings.append(
                space_warning(self.store, out, count=self.options.count, width=width, height=height)
            )
        return list(filter(None, warnings))

    def with_filter(
        self, on_image: Callable[[int], object] | None = None, on_progress: Progress = lambda *_: None
    ) -> Self:
        """Return this producer with its release filter opened, and tried on this source's images."""
        if self.reference is None or self.release_filter is not None:
            return self
        release_filter = self.reference.open_filter(on_image, on_progress)
        check_framing(release_filter, self.source.sample())
        return replace(self, release_filter=release_filter)

    def with_reference(self, reference: ReferenceFaces | None) -> Self:
        """Return this producer with another form of its filter, or none. The same form stays open."""
        own = self.reference
        if own is None or (reference and (own.rules, own.version) == (reference.rules, reference.version)):
            return self
        return replace(self, reference=reference, release_filter=None)

    def with_clusters(self, clusters: int | None) -> Self:
        """Use this number of clusters, unless one was asked for."""
        if (clustering := self.options.clustering).clusters is not None:
            return self
        return replace(self, options=replace(self.options, clustering=replace(clustering, clusters=clusters)))

    def continuing(self, stopped: BatchDescription | None) -> Self:
        """Read and compare the reference faces as a `stopped` run did, so that it can continue with the same filter.

        A run without a filter continues without the default one only if the gate would accept its batch.
        """
        if stopped is None or self.reference is None:
            return self
        if (began := stopped.reference) is not None:
            return self.with_reference(replace(self.reference, rules=began.rules, version=began.version))
        is_accepted = Disclosure.UNFILTERED in self.options.disclose or not self.options.public
        return self.with_reference(None) if self.reference.is_default and is_accepted else self

    def check(self) -> None:
        """Check the options against the source, and reach the image store, before any time is spent on the images."""
        options, source = self.options, self.source
        if source.folder is None:
            options.clustering.check_count(options.count)
        elif options.publish_labels:
            check_publishable(source.folder, options.count)
        if options.watermarks is not None:
            try:
                options.watermarks.check_size(source.loaded.width, source.loaded.height)
            except MarkError as error:
                error.advice = "run the command again without --watermark"
                raise
        if self.store is not None:
            self.store.check()


@contextmanager
def open_producer(
    options: BatchOptions, settings: ProducerSettings, out: Path, *, begun_with: str | None = None
) -> Iterator[Producer]:
    """Open the source, the store, the classifier and the signer, so that an error in any of them shows at once.

    A stopped run of `out` keeps its generator, its filter and its micro-batch. If `out` is a folder of rounds,
    `begun_with` is the SHA-256 of their generator.

    Raises:
        CropsRefusedError: the images are real faces, and that was not disclosed.
        UnfilteredRefusedError: the default filter's data is gone, or the generator must not be published.
    """
    options.check()
    if settings.is_on_ray and options.images is not None:
        raise ConfigError(
            "--engine ray requires a generator, so it cannot be used with --images", advice="omit --engine"
        )
    stopped = stopped_description(out)
    is_new = stopped is None and not (out / BATCH_FILE).exists() and not is_damaged(out)
    source = _open_source(options, settings, begun_with or stopped_generator(out), is_new=is_new)
    check_source(options, source)
    if (verdict := source.verdict(None)) is not None and verdict.may_be_copies:
        settings.index.check_writable()
    rename = settings.rename or _with_neutral_names
    source = replace(source, stages=rename(source.stages, is_model_chosen=source.model is not None))
    if is_new and options.reference is None and options.filter_kind != "none":
        check_default_data(options, source)
    reference = _reference(options, source)
    producer = Producer(
        options=_with_defaults(options, source, stopped, settings.messages),
        settings=settings,
        source=source,
        store=ImageStore(
            settings.store_url or str(settings.data_dir.root / STORE_FOLDER),
            is_private=not options.public or bool(source.real_faces),
        ),
        reference=reference and replace(reference, index=settings.index),
    ).continuing(stopped)
    with (
        nullcontext() if options.open_marker is None else options.open_marker(source.generator_digest) as mark
    ):
        yield replace(producer, mark=mark, classifier=_classifier(settings) if options.expression else None)


def _open_source(
    options: BatchOptions, settings: ProducerSettings, begun_with: str | None, *, is_new: bool
) -> BatchSource:
    messages = settings.messages
    if options.images is None:
        loaded, stages = open_chosen_generator(options, messages, begun_with)
        remember_generator(loaded, settings.index)
        return BatchSource.of_generator(
            loaded,
            stages,
            model=options.model,
            terms=options.terms,
            is_published=options.publish_model,
            discloses_measurements=Disclosure.MEASUREMENTS in options.disclose,
        )
    folder = open_image_folder(
        options.images, folders_are_people=options.folders_are_people, index=settings.index
    )
    if not is_new and options.reference is not None and Disclosure.CROPS not in options.disclose:
        # The index has learned this run's reference since, whose copies the filter drops. `submit` refuses any others.
        folder = replace(folder, found={**folder.found, Finding.REAL_FACES: ()})
    messages.census(options.images.name, replace(folder.statistics, pictures=len(folder.names)))
    return BatchSource.of_folder(folder, model=options.model, terms=options.terms)


def _with_neutral_names(stages: Sequence[StageRecord], *, is_model_chosen: bool) -> tuple[StageRecord, ...]:
    names = neutral_names(stages, is_model_chosen=is_model_chosen)
    return tuple(replace(stage, name=name or stage.name) for stage, name in zip(stages, names, strict=True))


def _with_defaults(
    given: BatchOptions, source: BatchSource, stopped: BatchDescription | None, messages: Messages
) -> BatchOptions:
    """Fill in the defaults of the images' source, and report each option that had to be adjusted."""
    options = with_micro_batch(given, source.loaded.width, source.loaded.height, messages)
    available, portraits = source.available, portrait_options_for(source.loaded, given.portraits)
    options = replace(
        options,
        count=given.count or DEFAULT_COUNT if available is None else min(given.count or available, available),
        portraits=portraits,
        clustering=given.clustering if portraits is None else given.clustering.for_portraits(),
    )
    options.check()
    if given.publish_model and built_in_generator(source.generator_digest):
        messages.note("--publish-model has no effect, because this generator is built in")
        options = replace(options, publish_model=False)
    if (first := options.next_person(given.first)) != given.first:
        messages.note(f"using --first {first}, which is where the next person's images begin")
        options = replace(options, first=first)
    # Only the pixels of the built-in portraits do not depend on the micro-batch, so none need be generated in vain.
    if not given.micro_batch and is_provable(source.generator_digest):
        fitted = min(options.micro_batch, options.next_person(options.count))
        options = replace(options, micro_batch=stopped.micro_batch if stopped else fitted)
    return options


def _reference(options: BatchOptions, source: BatchSource) -> ReferenceFaces | None:
    if options.filter_kind == "none":
        return None
    kinds: dict[str, Any] = {
        "kind": options.filter_kind,
        "false_match_rate": options.false_match_rate,
        "holdout_share": options.holdout_share,
        "recognizer": options.recognizer,
        "detector": options.clustering.detector,
    }
    if options.reference is not None:
        return source.reference_faces(options.reference, **kinds)
    reference = source.default_reference(**kinds)
    if reference is None and (options.recognizer is not None or options.filter_kind != "pixels"):
        option = "--recognizer" if options.recognizer else f"--filter {options.filter_kind}"
        raise ConfigError(
            f"{option} has no faces to compare with", advice="specify the training set with --reference FACES"
        )
    return reference


def _classifier(settings: ProducerSettings) -> FaceClassifier:
    from facechain.gan.models.expression.annotate_batch_folder import FaceClassifier

    return FaceClassifier("cpu" if settings.is_on_ray else settings.device)


def check_source(options: BatchOptions, source: BatchSource) -> None:
    """Refuse real faces, and a generator that must not be published for a reason that no record may state."""
    if source.folder is not None and (
        refused := refusals(Facts(found=source.folder.found), options.disclose)
    ):
        raise CropsRefusedError.of(refused, disclosed=options.disclose)
    if options.publish_model and source.generator is not None and is_weak_for_people(source.generator):
        found = {str(Finding.WEAK_FOR_PEOPLE): ["this batch"]}
        if refused := refusals(Facts(found=found), options.disclose):
            raise UnfilteredRefusedError.of(refused, disclosed=options.disclose)


def check_default_data(options: BatchOptions, source: BatchSource) -> None:
    """Refuse a new batch whose default filter needs data that is gone, so that no filter is dropped unasked."""
    sets = [each for each in source.trained_sets() if each.path is not None]
    if not (gone := next((each for each in sets if not has_images(Path(str(each.path)))), None)):
        return
    reason = f"the release filter needs the training images in {gone.path}, which are no longer there"
    place = _renamed(gone)
    if len({each.path for each in sets}) == 1:
        change = None if place is None else {"--reference": str(place)}
        moved = Refusal(reason=reason, safer_step="name their new place with --reference", change=change)
    else:  # a --reference would replace the data of all the runs
        moved = Refusal(reason=reason, safer_step="move them back, or put a link to their new place there")
    public = {"--publish-model": options.publish_model, "--publish-labels": options.publish_labels}
    private: Options = {"--private": None} if options.public else {}
    without = Refusal(
        safer_step="or go on with --filter none, with which a public batch needs --disclose unfiltered",
        change={"--filter": "none", **private, **{name: LEAVE_OUT for name in public if public[name]}},
    )
    raise UnfilteredRefusedError.of([moved, without])


def _renamed(gone: TrainedSet) -> Path | None:
    folder = Path(str(gone.path)).parent
    neighbours = islice(sorted(folder.iterdir()), NEIGHBOURS_MAX) if os.access(folder, os.R_OK) else ()
    return next((path for path in neighbours if gone.run and has_training_images(path, Path(gone.run))), None)
