"""Makes one batch in its folder, continues a run that was stopped, or repairs a folder that was damaged.

    with produce_batch(producer, out) as batch:
        submit(batch.path)

If the process ends anywhere in that statement, the same statement goes on with the same seed and images.

A power cut can empty or truncate a folder's files. To repair them, the batch is made again from its seed, beside
the folder. If the result is the same batch, its files replace the damaged ones, so the registration and the link
stay valid. A folder does not record its filter's version, its encoding, or which of its options were defaults. Each
form that a release has written is therefore tried in turn.
"""

import secrets
import shutil
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import asdict, replace
from itertools import product
from pathlib import Path
from typing import Any, Final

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
from facechain.gan.models.generators.lineage import note_own_reference
from facechain.gan.models.latents import parse_seed
from facechain.gan.producing.clusters.clustering import DEFAULT_CLUSTERS
from facechain.gan.producing.filtering.release_filter import TooFewFacesError
from facechain.media.dataset.folder_damage import is_damaged, needs_repair
from facechain.media.dataset.layout import IMAGES
from facechain.system.files.synced import sync_tree

from .batch_records import ProducedBatch
from .candidate_log import CandidateLog
from .damaged_folder import DamagedFolder
from .data_set import write_title
from .existing_images.private_names import keep_names
from .filtering.recognizer_filter import no_face_warning
from .folder import building_folder, check_new, read_records, start_building
from .image_spool import scratch_file
from .messages import Messages
from .pipeline import write_batch
from .producer import Producer
from .seed_guard import SeedGuard
from .selection import Progress
from .source import may_hold_own_data
from .unfinished_run import UnfinishedRun, open_run, stopped_description, unfinished_folder

NAMES_SHOWN: Final = 10
CLUSTERING_SEED: Final = parse_seed("0")
"""Seeds the clustering of a batch that has no seed of its own, as it does by default in `facechain cluster`."""


@contextmanager
def produce_batch(
    producer: Producer, out: Path, on_progress: Progress = lambda *_: None, *, restores_images: bool = False
) -> Iterator[ProducedBatch]:
    """Produce a batch in the folder `out` and yield it, so that the `with` block can deliver it.

    If the `with` block fails, the next call yields the same batch without generating it again. With
    `restores_images`, a folder from which images were deleted is repaired too.

    Raises:
        BatchFolderError: `out` exists, or belongs to an interrupted run of another batch.
    """
    if not unfinished_folder(out).exists() and not (needs_repair if restores_images else is_damaged)(out):
        check_new(out)
    with open_run(out) as run:
        stopped = stopped_description(out)
        continued = (
            producer.continuing(stopped).with_clusters(stopped.clusters if stopped else None).with_filter()
        )
        if continued.framing_warning not in {None, producer.framing_warning}:
            producer.settings.messages.warn(f"{continued.framing_warning}")
        yield _complete(continued, run, on_progress, restores_images=restores_images)


def _complete(
    producer: Producer, run: UnfinishedRun, on_progress: Progress, *, restores_images: bool
) -> ProducedBatch:
    options, messages = producer.options, producer.settings.messages
    is_drawn = producer.has_seed and not options.seed
    producer = _with_seed(producer, options.seed or CLUSTERING_SEED)
    stopped = run.stopped_seed(
        producer.description, producer.options.seed, producer.seeds, is_seed_drawn=is_drawn
    )
    damaged = DamagedFolder.find(run.out, producer.settings.find_submitted, restores_images=restores_images)
    counts = None if stopped is None or damaged is not None else run.written()
    if damaged is not None:
        damaged.check_command(public=options.public, marks=producer.mark is not None)
    elif counts is None:
        check_new(run.out)
    if stopped is not None:
        producer = _with_seed(producer, stopped)
    elif is_drawn:
        producer = _with_seed(
            producer, damaged.find_seed(producer.seeds) if damaged else secrets.token_bytes(SEED_BYTES)
        )
    guard = SeedGuard(producer=producer, is_drawn=is_drawn)
    required = guard.check_before(run.out) if producer.has_seed else []
    if producer.source.generator is not None and may_hold_own_data(producer.release_filter):
        note_own_reference(producer.source.generator)
    if damaged is not None:
        messages.note(f"{run.out} has {damaged.what}; generating the batch again to repair them")
        producer, batch = repair(producer, damaged, on_progress)
        run.begin(producer.description, producer.options.seed, is_seed_drawn=is_drawn)
        run.save_written(run.out, asdict(batch))
    elif stopped is None:
        guard.warn_of_repeats()
        run.begin(producer.description, producer.options.seed, is_seed_drawn=is_drawn)
        batch = _make(producer, run, on_progress)
    else:
        messages.note(f"continuing the stopped run of {run.out}")
        batch = _make(producer, run, on_progress) if counts is None else _written(producer, run, counts)
    run.drop_candidates()
    if not guard.includes(required, batch.next_first or 0):
        if damaged is None:
            shutil.rmtree(run.out)  # it has the seed
        run.clear()
        raise guard.error(required)
    _warn_of_images(batch, messages)
    if producer.settings.notes_seed_use and batch.next_first is not None:
        guard.note_use(batch.next_first)
    return replace(batch, path=run.out, seed=producer.options.seed if producer.has_seed else None)


def _warn_of_images(batch: ProducedBatch, messages: Messages) -> None:
    if batch.blank:
        shown = ", ".join(batch.blank[:NAMES_SHOWN]) + (", ..." if batch.blank[NAMES_SHOWN:] else "")
        messages.warn(f"blank images were skipped ({len(batch.blank):,}): {shown}")
    if batch.without_face:
        messages.warn(no_face_warning(batch.without_face))


def _with_seed(producer: Producer, seed: bytes) -> Producer:
    return replace(producer, options=replace(producer.options, seed=seed))


def _written(producer: Producer, run: UnfinishedRun, counts: dict[str, Any]) -> ProducedBatch:
    """Return the batch that a stopped run had already written."""
    write_title(run.out, producer.options.title)
    sync_tree(run.out)  # the stopped run may not have, and its candidates are deleted next
    return ProducedBatch(path=run.out, **counts)


def _make(producer: Producer, run: UnfinishedRun, on_progress: Progress) -> ProducedBatch:
    is_new = not run.holds_work
    try:
        producer.check()
        # A folder of images is read again, because it may have changed.
        with (
            run.candidates(are_kept=producer.source.folder is None) as candidates,
            building_folder(run.out) as folder,
        ):
            batch = write_batch(producer, folder, candidates, on_progress, store=producer.store)
            batch = replace(batch, names_file=_keep_names(producer, folder, run.out.name))
            run.save_written(folder, asdict(batch))
            on_progress("save to disk", 0, 1)
    except GpuUnavailableError as error:
        if run.holds_work and isinstance(error, GpuFullError):
            error.advice += f". To change --micro-batch, first delete the stopped run {run.folder}"
        raise  # the candidates stay for the next attempt
    except CheckpointError, ConfigError, DatasetError, FilterError, MissingPackageError:
        # The options or the input are wrong, so make way for the corrected command. On a cluster, the fault may
        # be that of one worker, which must not cost the work of the others.
        if is_new and not producer.settings.is_on_ray:
            run.clear()
        raise
    on_progress("save to disk", 1, 1)
    return batch


def _keep_names(producer: Producer, folder: Path, batch_name: str) -> str | None:
    """Save the names that a private batch from a folder of images omits, and return the file that has them."""
    images, messages, names_folder = (
        producer.source.folder,
        producer.settings.messages,
        producer.settings.data_dir.names,
    )
    if producer.options.public or images is None:
        return None
    columns = ", ".join(map(repr, images.labels.revealing_columns(images.names)))
    labels = columns and f", or the labels {columns}"
    omitted = f"a private batch does not include the names of files or people{labels}"
    indices = [record.generator_index for record in read_records(folder)]
    try:
        path = keep_names(names_folder, images, indices, batch_name=batch_name)
    except OSError as error:
        messages.warn(
            f"{omitted}. They cannot be kept in {names_folder} ({error.strerror}), so keep {images.path}, which "
            "contains them"
        )
        return None
    messages.note(f"{omitted}. They are saved in {path}")
    return str(path)


def repair(
    producer: Producer, damaged: DamagedFolder, on_progress: Progress
) -> tuple[Producer, ProducedBatch]:
    """Repair a folder and the image store. Return the batch, with the form of the producer that made it.

    Raises:
        CannotRepair: no form gives the same batch. The folder and the store are then unchanged.
    """
    producer.check()
    failure: Exception | None = None
    for filtered in _filters(producer):
        try:
            if repaired := _try_forms(filtered, damaged, on_progress):
                return repaired
            failure = None
        except (FilterError, TooFewImagesError) as error:  # a stricter filter may leave too few images
            failure = error
    raise failure or damaged.refusal("these options do not produce the same files")


def _filters(producer: Producer) -> Iterator[Producer]:
    yield producer
    for earlier in producer.reference.earlier_forms() if producer.reference else ():
        with suppress(TooFewFacesError):
            yield producer.with_reference(earlier).with_filter()


def _try_forms(
    producer: Producer, damaged: DamagedFolder, on_progress: Progress
) -> tuple[Producer, ProducedBatch] | None:
    """Try each default number of clusters and each encoding. The candidates are generated only once."""
    options, producers = producer.options, [producer]
    if (
        options.clustering.clusters is None
        and options.clustering.for_count(options.count).clusters != DEFAULT_CLUSTERS <= options.count
    ):
        producers.append(producer.with_clusters(DEFAULT_CLUSTERS))
    encodings = (False, True) if options.portraits or producer.source.real_faces else (False,)
    with scratch_file(damaged.path.parent) as pixels, scratch_file(damaged.path.parent) as log:
        for form, is_plain in product(producers, encodings):
            building = start_building(damaged.path)
            try:
                batch = write_batch(
                    form, building, CandidateLog(pixels, log), on_progress, store=None, is_plain=is_plain
                )
                if (lost := damaged.lost_files(building)) is None:
                    continue
                if form.store is not None:  # only now, or it would keep images that no folder refers to
                    form.store.put_all(file.read_bytes() for file in (building / IMAGES).iterdir())
                damaged.restore(lost, building)
            finally:
                shutil.rmtree(building, ignore_errors=True)
            return form, batch
    return None
