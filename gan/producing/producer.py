"""Makes batches from a description, one after the other, and continues a run that was stopped.

This is what `facechain produce` does apart from reading options and talking to a node:

    with producer.batch(out) as batch:
        submit(batch.path)

If the process ends anywhere in that statement, the same statement goes on with the same seed and images.
"""

import secrets
import shutil
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Final, Self

from facechain.consensus.latent_vectors import SEED_BYTES
from facechain.gan.base.errors import (
    CheckpointError,
    ConfigError,
    DatasetError,
    FilterError,
    GpuFullError,
    GpuUnavailableError,
    MissingPackageError,
    TooFewImagesError,
)
from facechain.gan.models.generators.image_workers import open_workers
from facechain.gan.models.generators.lineage import note_own_reference
from facechain.gan.models.recognition.real_people import Progress as OpenProgress
from facechain.gan.producing.clusters.clustering import DEFAULT_CLUSTERS
from facechain.gan.producing.existing_images.image_folder import ImageFolder
from facechain.gan.producing.existing_images.private_names import keep_names
from facechain.gan.producing.filtering.build_release_filter import CalibratedFilter, ReferenceFaces
from facechain.gan.producing.filtering.filter_framing import check_framing
from facechain.gan.producing.filtering.recognizer_filter import no_face_warning
from facechain.gan.producing.filtering.release_filter import TooFewFacesError
from facechain.media.dataset.folder_damage import is_damaged
from facechain.media.dataset.layout import BATCH_FILE
from facechain.media.dataset.published_model import RISKS
from facechain.media.dataset.seed_store import SeedStore
from facechain.media.files.generator_verdict import GeneratorVerdict
from facechain.system.files.synced import sync_tree
from facechain.system.workers.worker_calls import WorkerCalls

from .damaged_folder import CannotRepair, DamagedFolder
from .data_set import write_title
from .description import BatchDescription
from .engine import Engine, LocalEngine
from .folder import Mark, check_new
from .produce import BatchJob, ProducedBatch
from .ray_engine import open_ray_engine
from .seed_guard import SeedGuard
from .selection import Progress
from .settings import ProducerSettings
from .source import BatchSource, may_hold_own_data
from .store_space import space_warning
from .unfinished_run import UnfinishedRun, open_run, stopped_description, unfinished_folder

NAMES_SHOWN: Final = 10
EXPRESSION_SIDE: Final = 48
"""The size of the faces on which the built-in expression classifier was trained."""


@dataclass(frozen=True, slots=True, kw_only=True)
class BatchProducer:
    """A batch's description, with all that is opened once for any number of such batches.

    `produce` explains `annotate` and `mark`.
    """

    description: BatchDescription
    source: BatchSource
    seeds: SeedStore
    settings: ProducerSettings
    release_filter: CalibratedFilter | None = None
    """Set by `with_filter`."""
    annotate: Callable[[Path], object] = lambda _: None
    mark: Mark | None = None
    classify: Callable[[Path, Progress], object] | None = None
    """Predicts the expressions in a batch folder. It is like `annotate`, but reports its progress."""

    def __post_init__(self) -> None:
        if self.settings.is_on_ray and self.source.generator is None:
            raise ConfigError(
                "--engine ray requires a generator, so it cannot be used with --images",
                advice="omit --engine",
            )

    @property
    def has_seed(self) -> bool:
        """Whether a batch depends on a seed that goes on the chain, or whose hash does."""
        return self.source.generator is not None or self.settings.watermarks is not None

    @property
    def framing_warning(self) -> str | None:
        """The warning that the opened release filter may miss copies, because the faces are framed differently."""
        warning = None if self.release_filter is None else self.release_filter.framing_warning
        return warning and f"release filter: {warning}"

    @property
    def verdict(self) -> GeneratorVerdict:
        """What stands in the way of publishing the batches, once the release filter is open."""
        verdict = self.source.verdict(self.release_filter) or GeneratorVerdict()
        return replace(verdict, is_unreliable=self.framing_warning is not None)

    @property
    def expression_warning(self) -> str | None:
        """The warning that the faces are too small for their predicted expressions to be trusted."""
        side = min(self.source.loaded.width, self.source.loaded.height)
        if self.classify is None or side >= EXPRESSION_SIDE:
            return None
        return (
            f"the predicted expressions are unreliable, because the faces have {side} pixels a side and the classifier "
            f"was trained on {EXPRESSION_SIDE}. In a trial at 32 pixels, the share of neutral faces fell from 30% to 12%"
        )

    def store_warning(self, out: Path) -> str | None:
        """Return the warning that the copies of the batch `out` are unlikely to fit into the image store."""
        if self.settings.store is None or (out / BATCH_FILE).exists():  # a written batch has its copies
            return None
        loaded, count = self.source.loaded, self.description.options.count
        return space_warning(self.settings.store, out, count=count, width=loaded.width, height=loaded.height)

    def warnings(self, out: Path) -> list[str]:
        """Return the warnings about the model, the release filter, the expressions and the space for the batch `out`."""
        of_filter = () if self.release_filter is None else self.release_filter.warnings
        found = (
            RISKS if self.description.options.publish_model else None,
            *(f"release filter: {warning}" for warning in of_filter),
            self.framing_warning,
            self.expression_warning,
            self.store_warning(out),
        )
        return list(filter(None, found))

    def with_filter(
        self, on_image: Callable[[int], object] | None = None, on_progress: OpenProgress = lambda *_: None
    ) -> Self:
        """Return this producer with the description's release filter opened. Otherwise each batch opens it anew.

        The filter's `framing_warning` then says whether it can be relied on for this source's images.
        """
        release_filter = self.release_filter
        if release_filter is None and (release_filter := self.description.open_filter(on_image, on_progress)):
            check_framing(release_filter, self.source.sample())
        digest = None if release_filter is None else release_filter.reference_digest
        description = replace(self.description, reference_digest=digest)
        return replace(self, description=description, release_filter=release_filter)

    @contextmanager
    def batch(self, out: Path, on_progress: Progress = lambda *_: None) -> Iterator[ProducedBatch]:
        """Produce a batch in the folder `out` and yield it, so that the `with` block can deliver it.

        An interrupted run for `out` is resumed, and a folder with empty or truncated files is repaired. If
        the `with` block fails, the next call yields the same batch without generating it again.

        Raises:
            BatchFolderError: `out` exists, or belongs to an interrupted run of another batch.
        """
        if not unfinished_folder(out).exists() and not is_damaged(out):
            check_new(out)
        with open_run(out) as run:
            stopped = stopped_description(out)
            clusters = None if stopped is None else stopped.options.clustering.clusters
            continued = self.description.with_filter_rules_of(
                stopped, discloses_unfiltered=self.settings.discloses_unfiltered
            )
            producer = self._with_rules(continued.reference)
            yield producer._with_clusters(clusters)._complete_or_repair(run, on_progress)  # noqa: SLF001 - an instance of this class

    def _complete_or_repair(self, run: UnfinishedRun, on_progress: Progress) -> ProducedBatch:
        """Complete the run. If a repair gives another batch or none, try the earlier filters and defaults in turn.

        A finished folder does not record its filter's version, nor which of its options were defaults.
        """
        producer, earlier = self, self._earlier_producers()
        while True:
            try:
                return producer._complete(run, on_progress)
            except (
                CannotRepair,
                FilterError,
                TooFewImagesError,
            ):  # a stricter filter may leave too few images
                if run.is_written or not is_damaged(run.out) or (older := next(earlier, None)) is None:
                    raise
            run.clear()  # a stopped attempt at this repair would be taken for another batch
            producer = older

    def _earlier_producers(self) -> Iterator[Self]:
        """Yield this producer with each earlier release filter, and with the earlier default number of clusters."""
        reference, options = self.description.reference, self.description.options
        had_more = options.clustering.for_count(options.count).clusters != DEFAULT_CLUSTERS <= options.count
        tries_more = had_more and options.clustering.clusters is None
        if tries_more:
            yield self._with_clusters(DEFAULT_CLUSTERS)
        for earlier in () if reference is None else reference.earlier_forms():
            with suppress(TooFewFacesError):
                yield (producer := self._with_rules(earlier))
                if tries_more:
                    yield producer._with_clusters(DEFAULT_CLUSTERS)  # noqa: SLF001 - an instance of this class

    def _with_clusters(self, clusters: int | None) -> Self:
        return replace(self, description=self.description.with_clusters(clusters))

    def _with_rules(self, reference: ReferenceFaces | None) -> Self:
        """Return this producer with its filter opened by the rules and the version of `reference`, or without one."""
        own = self.description.reference
        if own is None or (reference and (own.rules, own.version) == (reference.rules, reference.version)):
            return self.with_filter()
        description = replace(self.description, reference=reference, reference_digest=None)
        producer = replace(self, description=description, release_filter=None).with_filter()
        if producer.framing_warning not in {None, self.framing_warning}:
            self.settings.warn(f"{producer.framing_warning}")
        return producer

    def _complete(self, run: UnfinishedRun, on_progress: Progress) -> ProducedBatch:
        is_drawn = self.settings.draws_seeds and self.has_seed
        stopped = run.stopped_seed(self.description, self.seeds, is_seed_drawn=is_drawn)
        damaged = DamagedFolder.find(run.out, self.settings.find_submitted)
        counts = None if stopped is None or damaged is not None else run.written()
        if damaged is not None:
            damaged.check_command(
                public=self.description.options.public, marks="--mark" in self.description.additions
            )
        elif counts is None:
            check_new(run.out)
        seed = stopped or self._first_seed(damaged, is_drawn=is_drawn)
        description = self.description.with_seed(seed)
        guard = SeedGuard(description=description, seeds=self.seeds, settings=self.settings)
        required = guard.check_before(run.out) if self.has_seed else []
        if damaged is not None:
            self.settings.on_message(
                f"{run.out} has empty or truncated files; generating the batch again to repair them"
            )
        elif stopped is None:
            guard.warn_of_repeats()
        else:
            self.settings.on_message(f"continuing the stopped run of {run.out}")
        if stopped is None:
            run.begin(description, is_seed_drawn=is_drawn)
        if counts is None:
            batch = self._make(description, run, on_progress, damaged)
        else:
            batch = ProducedBatch(path=run.out, **counts)
            write_title(run.out, description.options.title)
            sync_tree(run.out)  # the stopped run may not have, and its candidates are deleted next
        run.drop_candidates()
        if not guard.includes(required, batch.next_first or 0):
            if damaged is None:
                shutil.rmtree(run.out)  # it has the seed
            run.clear()
            raise guard.error(required)
        if batch.blank:
            shown = ", ".join(batch.blank[:NAMES_SHOWN]) + (", ..." if batch.blank[NAMES_SHOWN:] else "")
            self.settings.warn(f"blank images were skipped ({len(batch.blank):,}): {shown}")
        if batch.without_face:
            self.settings.warn(no_face_warning(batch.without_face))
        if self.settings.notes_seed_use and batch.next_first is not None:
            guard.note_use(batch.next_first)
        return replace(batch, seed=seed if self.has_seed else None)

    def _first_seed(self, damaged: DamagedFolder | None, *, is_drawn: bool) -> bytes:
        """Return the seed for a new run, as opposed to a resumed one.

        If `is_drawn` is false, this is the seed in the options. Otherwise it is a random seed, except that a
        `damaged` folder keeps its original seed.
        """
        if not is_drawn:
            return self.description.options.seed
        return secrets.token_bytes(SEED_BYTES) if damaged is None else damaged.find_seed(self.seeds)

    def _keep_names(self, out: Path, indices: Sequence[int]) -> str | None:
        folder = self.source.loaded
        if (
            self.description.options.public
            or self.settings.names_folder is None
            or not isinstance(folder, ImageFolder)
        ):
            return None
        columns = ", ".join(map(repr, folder.labels.revealing_columns(folder.names)))
        labels = columns and f", or the labels {columns}"
        omitted = f"a private batch does not include the names of files or people{labels}"
        try:
            path = keep_names(self.settings.names_folder, folder, indices, batch_name=out.name)
        except OSError as error:
            self.settings.warn(
                f"{omitted}. They cannot be kept in {self.settings.names_folder} ({error.strerror}), so keep "
                f"{folder.path}, which contains them"
            )
            return None
        self.settings.on_message(f"{omitted}. They are saved in {path}")
        return str(path)

    def _annotate(self, folder: Path, on_progress: Progress) -> dict[str, object]:
        """Return the columns that `classify` and `annotate` add to the batch's table."""
        predicted = None if self.classify is None else self.classify(folder, on_progress)
        added = (predicted, self.annotate(folder))
        return {name: column for table in added if isinstance(table, dict) for name, column in table.items()}

    def _make(
        self,
        description: BatchDescription,
        run: UnfinishedRun,
        on_progress: Progress,
        damaged: DamagedFolder | None,
    ) -> ProducedBatch:
        is_new = not run.holds_work
        if self.source.generator is not None and may_hold_own_data(self.release_filter):
            note_own_reference(self.source.generator)
        try:
            with (
                open_workers(self.source.loaded.width * self.source.loaded.height) as calls,
                self._engine(description, calls, stores=damaged is None) as engine,
            ):
                job = BatchJob(
                    loaded=self.source.loaded,
                    model_stages=self.source.stages,
                    options=description.options,
                    device=description.device,
                    release_filter=self.release_filter,
                    settings=self.settings,
                    engine=engine,
                    calls=calls,
                    on_progress=on_progress,
                    annotate=lambda folder: self._annotate(folder, on_progress),
                    mark=self.mark,
                    verdict=self.source.verdict(self.release_filter),
                    label_secret=self.seeds.label_secret,
                    keep_names=lambda indices: self._keep_names(run.out, indices),
                )
                return job.write(run.out, run=run, damaged=damaged)
        except GpuUnavailableError as error:
            if run.holds_work and isinstance(error, GpuFullError):
                error.advice += f". To change --micro-batch, first delete the stopped run {run.folder}"
            raise  # the candidates stay for the next attempt
        except CannotRepair:
            if is_new:  # so that the corrected command is not refused
                run.clear()
            raise
        except CheckpointError, ConfigError, DatasetError, FilterError, MissingPackageError:
            # The options or the input are wrong, so make way for the corrected command. On a cluster, the fault may
            # be that of one worker, which must not cost the work of the others.
            if is_new and not self.settings.is_on_ray:
                run.clear()
            raise

    @contextmanager
    def _engine(self, description: BatchDescription, calls: WorkerCalls, *, stores: bool) -> Iterator[Engine]:
        if not stores or self.mark is not None:  # marked images are stored by this process
            description = replace(description, store_url=None)
        if self.settings.is_on_ray:
            with open_ray_engine(
                description, workers=self.settings.workers, address=self.settings.ray_address
            ) as engine:
                yield engine
        else:
            renderer = description.open_renderer(self.source.loaded, workers=self.settings.workers)
            yield LocalEngine(
                renderer,
                release_filter=self.release_filter,
                store=self.settings.store if stores else None,
                calls=calls,
            )
