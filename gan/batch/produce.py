"""Run the whole pipeline for one batch: generate, filter and cluster images, and write the batch folder.

The images can also be uploaded to an image store. No node is contacted. The caller submits the folder
afterwards.
"""

from __future__ import annotations

from collections.abc import Callable
from concurrent.futures import Future
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from threading import Thread
from typing import TypeVar

from ...consensus.enums_and_permissions import StageType
from ...media.errors import MarkError
from ...media.watermark.interface import Watermarks, embed_in
from ...media.watermark.registration_code import watermark_code
from ..clusters.clustering import WITHHELD, Clustering, SmallClusters, cluster_images
from ..clusters.files import write_clustering
from ..device import Device
from ..faces.generation import Renderer, image_name
from ..model.checkpoints import LoadedGenerator
from ..provenance_records import StageRecord, find_label
from .engine import Engine, LocalEngine, MarkingEngine
from .folder import BatchFacts, EncodedImages, Mark, check_new, write_batch
from .imagestore import ImageStore
from .provenance import ProduceOptions, describe_batch
from .release_filter import ReleaseFilter
from .selection import Progress, Selection, select_images

ResultT = TypeVar("ResultT")

NO_FILTER = "none"
CLUSTERING_FOLDER = "clustering"


@dataclass(frozen=True, slots=True, kw_only=True)
class ProducedBatch:
    """The path of a batch that `produce` wrote, with counts of the images that it kept and dropped."""

    path: Path
    count: int
    candidates: int
    rejected: int
    duplicates: int
    withheld: int
    filter: str
    clusters: int
    without_watermark: int = 0


def produce(
    out: Path,
    *,
    loaded: LoadedGenerator,
    model_stages: tuple[StageRecord, ...],
    options: ProduceOptions,
    device: Device,
    release_filter: ReleaseFilter | None = None,
    store: ImageStore | None = None,
    engine: Engine | None = None,
    on_progress: Progress = lambda *_: None,
    annotate: Callable[[Path], object] = lambda _: None,
    mark: Mark | None = None,
    watermarks: Watermarks | None = None,
) -> ProducedBatch:
    """Generate a batch of images in the folder `out`, without those that `release_filter` (if given) rejects.

    If given, `engine` renders, filters and stores the images instead of this process. `annotate` may add
    off-chain files before the folder gets its final name. `watermarks` embeds a watermark in each image.
    `mark` then adds signed metadata to each file before it is hashed, so the same seed gives different files.
    """
    _check(out, loaded, options, store, watermarks)
    renderer = Renderer(loaded, seed=options.seed, device=device, micro_batch=options.micro_batch)
    chosen = engine or LocalEngine(renderer, release_filter=release_filter, store=store)
    if mark is not None:
        chosen = MarkingEngine(chosen, mark=mark, store=store)
    selection = select_images(
        chosen,
        count=options.count,
        micro_batch=options.micro_batch,
        duplicate_rms=options.duplicate_rms,
        on_progress=on_progress,
    )
    clustering, encoded = _cluster(chosen, selection, options, on_progress, is_final=watermarks is None)
    selection, clustering = _drop_withheld(selection, clustering)
    without_watermark = len(selection.indices)
    if watermarks is not None:
        selection, without_watermark = _embed_watermarks(selection, options.seed, watermarks, on_progress)
    if encoded is None:
        encoded = _encode(chosen, selection, on_progress)
    stages = describe_batch(
        encoded=encoded,
        selection=selection,
        clustering=clustering,
        loaded=loaded,
        model_stages=model_stages,
        options=options,
        device=device,
        release_filter=release_filter,
    )
    names = [image_name(index) for index in selection.indices]

    def fill(folder: Path) -> None:
        write_clustering(clustering, names, selection.images, folder / CLUSTERING_FOLDER)
        annotate(folder)

    facts = _facts(options, stages, store)
    write_batch(out, encoded, labels=clustering.labels.tolist(), facts=facts, fill=fill)
    return _summary(out, selection, len(clustering.centroids), release_filter, without_watermark)


def _check(
    out: Path,
    loaded: LoadedGenerator,
    options: ProduceOptions,
    store: ImageStore | None,
    watermarks: Watermarks | None,
) -> None:
    """Check the output path, the options and access to the image store, before any time is spent on rendering."""
    check_new(out)
    options.clustering.check_count(options.count)
    if watermarks is not None:
        watermarks.check_size(loaded.config.generator.resolution, loaded.config.generator.resolution)
    if store is not None:
        store.check()


def _cluster(
    engine: Engine, selection: Selection, options: ProduceOptions, on_progress: Progress, *, is_final: bool
) -> tuple[Clustering, EncodedImages | None]:
    """Group the batch's similar images into clusters and, to save time, encode them as PNG meanwhile.

    Returns (clustering, encoded images). The second item is None if it is too early to encode. That is the
    case if the pixels will still change (`is_final` is false), or if small clusters may be dropped.
    """
    on_progress("cluster", 0, 1)
    clusters = _in_thread(
        partial(cluster_images, selection.images, options=options.clustering, seed=options.seed)
    )
    encoded = None
    if is_final and options.clustering.small is SmallClusters.MERGE:
        encoded = _encode(engine, selection, on_progress)
    clustering = clusters.result()
    on_progress("cluster", 1, 1)
    return clustering, encoded


def _drop_withheld(selection: Selection, clustering: Clustering) -> tuple[Selection, Clustering]:
    withheld = clustering.labels == WITHHELD
    return selection.without(withheld), clustering.without(withheld)


def _embed_watermarks(
    selection: Selection, seed: bytes, watermarks: Watermarks, on_progress: Progress
) -> tuple[Selection, int]:
    """Embed a watermark in each image that was selected for the batch.

    Returns a copy of `selection` with the watermarked pixels, and the number of images in which embedding
    failed.
    """
    images, failed = selection.images.copy(), 0
    for number, index in enumerate(selection.indices):
        try:
            images[number] = embed_in(images[number], watermark_code(seed, index), watermarks)
        except MarkError:
            failed += 1
        on_progress("watermark", number + 1, len(images))
    return replace(selection, images=images), failed


def _facts(options: ProduceOptions, stages: tuple[StageRecord, ...], store: ImageStore | None) -> BatchFacts:
    return BatchFacts(
        public=options.public,
        seed=options.seed,
        micro_batch=options.micro_batch,
        stages=stages,
        model=options.model_statement or find_label(stages, StageType.TRAINING),
        clustering=find_label(stages, StageType.CLUSTERING),
        filter=find_label(stages, StageType.FILTER),
        store=store.url if store is not None else None,
    )


def _summary(
    path: Path, selection: Selection, clusters: int, release_filter: ReleaseFilter | None, unmarked: int
) -> ProducedBatch:
    return ProducedBatch(
        path=path,
        count=len(selection.indices),
        candidates=selection.candidates,
        rejected=selection.rejected,
        duplicates=selection.duplicates,
        withheld=selection.withheld,
        filter=NO_FILTER if release_filter is None else release_filter.name,
        clusters=clusters,
        without_watermark=unmarked,
    )


def _encode(engine: Engine, selection: Selection, on_progress: Progress) -> EncodedImages:
    done = 0

    def advance(count: int) -> None:
        nonlocal done
        done += count
        on_progress("store", done, len(selection.indices))

    return engine.encode(selection.indices, selection.images, advance)


def _in_thread(work: Callable[[], ResultT]) -> Future[ResultT]:
    """Run `work` in a daemon thread. Unlike with an executor, Ctrl-C does not wait for it to finish."""
    future: Future[ResultT] = Future()

    def run() -> None:
        try:
            future.set_result(work())
        except BaseException as error:  # noqa: BLE001 - Future.result() re-raises it
            future.set_exception(error)

    Thread(target=run, name="beside", daemon=True).start()
    return future
