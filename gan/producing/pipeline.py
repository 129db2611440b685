"""The pipeline through which every batch passes, from its generator to its folder.

A chunk of images moves on as soon as a stage has finished it, so the CPUs encode while a GPU or a Ray cluster
generates. Only the clustering and the records need all images. The pixels wait for them in a file beside the batch.
"""

import math
from collections.abc import Iterable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import ExitStack
from functools import partial
from itertools import batched, chain
from pathlib import Path
from typing import Final

from threadpoolctl import threadpool_limits

from facechain.gan.base.errors import GpuUnavailableError
from facechain.gan.models.generators.generation import Renderer
from facechain.media.dataset.layout import IMAGES
from facechain.media.marks.origin_label import OriginLabel
from facechain.media.pixels.png_encoding import PngEncoding
from facechain.system.files.synced import close_to_others
from facechain.system.gpus import is_gpu_expected

from . import stages
from .batch_clusters import BatchClusters, load_libraries_meanwhile
from .batch_records import ProducedBatch, write_batch_records
from .candidate_log import CandidateLog, Draw
from .chunk import Chunk
from .clusters.clustering import WITHHELD, Clustering, SmallClusters
from .existing_images.image_folder import FolderReader, ImageFolder
from .image_spool import scratch_file
from .imagestore import ImageStore
from .producer import Producer
from .selection import Progress, Selection
from .workers import Workers, chunk_images, open_workers

SIGNED_AT_ONCE: Final = 8
"""The most images in a chunk that is signed. A signer can be slow, and Ctrl-C waits for the chunks under way."""
STORED_AT_ONCE: Final = 256


def write_batch(
    producer: Producer,
    folder: Path,
    candidates: CandidateLog,
    on_progress: Progress,
    *,
    store: ImageStore | None,
    is_plain: bool = False,
) -> ProducedBatch:
    """Fill the new `folder` with a batch, and copy its images to `store`.

    1. Generate faces, and filter out those that are too close to a real face.
    2. Choose among the others, without duplicates, until the batch is full.
    3. Describe each face. If small clusters are withheld, cluster now, so that their images get no file.
    4. Watermark, label, encode, sign, hash and write the images.
    5. Cluster them, and meanwhile copy the files to the store, now that the batch is certain to have them.
    6. Write the records that go on the chain, while the store is synced.

    With `is_plain`, the files get the standard encoding and no origin, as some stored batches have them.
    """
    options, source = producer.options, producer.source
    if source.real_faces or not options.public:
        close_to_others(folder)
    encoding = PngEncoding.for_new_files(are_portraits=options.portraits is not None and not is_plain)
    finish = [
        stages.find_faces(producer.release_filter),
        stages.watermark(options.watermarks, options.seed),
        stages.label(producer.classifier),
        stages.encode(encoding, OriginLabel.REAL_FACES if source.real_faces and not is_plain else None),
        stages.sign(producer.mark),
        stages.hash_images(perceptual=options.public),
        stages.write(folder / IMAGES),
    ]
    selection = Selection(
        options, candidates, chunk_images=_chunk_images(producer), available=source.available
    )
    with ExitStack() as stack:
        scratch = stack.enter_context(scratch_file(folder.parent))
        workers, generate_and_filter = _open_workers(producer, stack, began_on_gpu=candidates.began_on_gpu())
        load_libraries_meanwhile()
        chunks: Iterator[Chunk] = workers.watch(selection.choose(generate_and_filter, on_progress))
        first = next(chunks)
        chunks, clusters = chain([first], chunks), BatchClusters(options, first.pixels, scratch)
        if options.clustering.small is SmallClusters.WITHHOLD:
            for _ in clusters.collect(workers.run(chunks, [clusters.describe])):
                pass
            clustering = _wait_for(clustered := clusters.start(selection, workers), on_progress)
            selection.withhold(clustering.labels == WITHHELD)
            images = _written(workers.run(selection.chunks(), finish), selection, on_progress)
        else:
            finished = clusters.collect(workers.run(chunks, [clusters.describe, *finish]))
            images = _written(finished, selection, on_progress)
            clustered = clusters.start(selection, workers)
        synced = None
        if store is not None:
            _copy_to_store(images, folder, store, workers, on_progress)
            synced = stack.enter_context(ThreadPoolExecutor(1, "sync")).submit(store.sync, images.file_hashes)
        clustering = _wait_for(clustered, on_progress)
        on_progress("write the records", 0, 1)
        clustering = clustering.without(clustering.labels == WITHHELD)
        batch = write_batch_records(producer, folder, images, selection, clustering, workers=workers)
        if synced is not None:
            synced.result()
    on_progress("write the records", 1, 1)
    return batch


def _chunk_images(producer: Producer) -> int:
    images = chunk_images(producer.source.loaded.width * producer.source.loaded.height)
    if producer.mark is not None:
        images = min(images, SIGNED_AT_ONCE)
    if producer.classifier is not None:
        images = math.ceil(images / stages.LABELLED_AT_ONCE) * stages.LABELLED_AT_ONCE
    return images


def _open_workers(producer: Producer, stack: ExitStack, *, began_on_gpu: bool) -> tuple[Workers, Draw]:
    """Return the workers, and the function that generates and filters with them. `stack` ends them."""
    options, settings, loaded = producer.options, producer.settings, producer.source.loaded
    renderer: Renderer | FolderReader | None = None
    if settings.is_on_ray:
        from .ray_workers import open_ray_workers

        ray = stack.enter_context(open_ray_workers(producer))
    elif isinstance(loaded, ImageFolder):
        renderer = FolderReader(loaded, micro_batch=options.micro_batch)
    else:
        renderer = Renderer(
            loaded,
            seed=options.seed,
            device=settings.device,
            micro_batch=options.micro_batch,
            workers=settings.workers,
            portraits=options.portraits,
        )
        if (
            began_on_gpu
            and settings.device == "auto"
            and renderer.facts["device"] == "cpu"
            and is_gpu_expected()
        ):
            raise GpuUnavailableError(
                "this batch was begun on a GPU, but none can be used now",
                advice="try again when the GPU is free, or finish the batch with --device cpu",
            )
    # The limit belongs to the whole process. Sums that were split among threads would differ in the last bits.
    stack.enter_context(threadpool_limits(limits=1))
    workers = stack.enter_context(
        open_workers(options.count, loaded.width * loaded.height, ray.map if renderer is None else None)
    )
    if renderer is None:
        return workers, ray.generate_and_filter
    check = stages.release_filter(
        producer.release_filter, renderer.gpu if isinstance(renderer, Renderer) else None
    )
    generate = partial(stages.generate, renderer, map_codes=workers.map)
    return workers, lambda blocks: workers.run(workers.watch(generate(blocks)), [check])


def _written(chunks: Iterable[Chunk], selection: Selection, on_progress: Progress) -> Chunk:
    """Wait for the chunks, and join them. They are counted once the progress of the selection has ended."""

    def counted() -> Iterator[Chunk]:
        done = 0
        for chunk in chunks:
            done += len(chunk.indices)
            if selection.is_complete:
                on_progress("encode", done, len(selection.indices))
            yield chunk

    return Chunk.joined(counted())


def _copy_to_store(
    images: Chunk, folder: Path, store: ImageStore, workers: Workers, on_progress: Progress
) -> None:
    groups = batched(images.indices, STORED_AT_ONCE, strict=False)
    chunks, done = (Chunk(indices=indices, pixels=images.pixels) for indices in groups), 0
    for chunk in workers.run(chunks, [stages.copy_to_store(folder / IMAGES, store)]):
        on_progress("store", done := done + len(chunk.indices), len(images.indices))


def _wait_for(clustered: Future[Clustering], on_progress: Progress) -> Clustering:
    if not clustered.done():
        on_progress("cluster", 0, 1)
        clustered.result()
        on_progress("cluster", 1, 1)
    return clustered.result()
