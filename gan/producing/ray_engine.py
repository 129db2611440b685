"""Generate a batch of images on a Ray cluster, with the same result as in a single process.

This needs the pip extra `ray`. Each small group of images (micro-batch) is one Ray task, which Ray runs again a few
times if its worker dies. A worker keeps its generator, and its filter that rejects lookalikes of training faces, from one
task to the next. It builds that filter from the data set itself, so real faces never enter Ray's object store.
"""

import logging
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from copy import deepcopy
from dataclasses import dataclass, replace
from itertools import islice
from pathlib import Path
from typing import Any, ClassVar
from uuid import UUID, uuid4

from facechain.consensus.base.exit_codes import ExitCode
from facechain.gan.base.errors import GpuUnavailableError, ImageStoreError
from facechain.gan.models.generators.generation import Renderer
from facechain.gan.models.generators.portrait_options import PortraitOptions
from facechain.gan.producing.existing_images.image_folder import FolderReader
from facechain.gan.producing.filtering.release_filter import ReleaseFilter
from facechain.gan.real_faces.datasets import Pixels
from facechain.media.pixels.png_encoding import PngEncoding
from facechain.system.errors import ExplainedError
from facechain.system.files.synced import make_folders
from facechain.system.files.temporary import temporary_file
from facechain.system.resources import usable_cores
from facechain.system.workers.ray_cluster import cluster_cores, cluster_gpus, connected, joins_cluster
from facechain.system.workers.ray_tasks import TASKS_PER_SLOT, RayTasks

from .description import BatchDescription, check_same_faces, open_renderer, open_same_generator
from .engine import Candidates, LocalEngine, OnDone
from .folder import EncodedImages, encode_images, join_encoded
from .imagestore import ImageStore
from .provenance import ProduceOptions

ENCODE_IMAGES = 512
"""Most images that one Ray task encodes."""
MAX_RETRIES = 3
"""How often Ray repeats a task whose worker died. A task that exhausts the memory would do so every time."""
STORE_PROBE = b"facechain: a Ray worker can write to this store\n"
GPU_WAIT_SECONDS = 900
"""How long a cluster that was joined may take to start its first worker with a GPU."""


class WorkersDiedError(ExplainedError):
    """Every attempt at a Ray task ended with the death of its worker."""

    exit_code = ExitCode.REFUSED


@dataclass(frozen=True, slots=True, kw_only=True)
class RayWork:
    """A job for `RayEngine` whose filter the caller builds. `facechain produce` sends a `BatchDescription` instead."""

    generator: Path
    digest: bytes
    """SHA-256 of the generator's file: a worker whose copy differs must not take part."""
    seed: bytes
    micro_batch: int
    make_filter: Callable[[], ReleaseFilter] | None
    store_url: str | None
    reference_digest: str | None = None
    """The digest of the real faces from which the recorded filter was built. A worker's copy must have it too."""
    device: str = "cpu"
    """`cpu`, or `cuda` to give each rendering task a GPU."""
    portraits: PortraitOptions | None = None

    def open_renderer(self, *, workers: int | None) -> Renderer | FolderReader:
        options = ProduceOptions(
            count=1, seed=self.seed, micro_batch=self.micro_batch, portraits=self.portraits
        )
        loaded = open_same_generator(self.generator, self.digest)
        return open_renderer(loaded, options, device=self.device, workers=workers)

    def open_filter(self) -> ReleaseFilter | None:
        release_filter = None if self.make_filter is None else self.make_filter()
        check_same_faces(release_filter, self.reference_digest)
        return release_filter


@contextmanager
def open_ray_engine(
    description: BatchDescription, *, workers: int | None, address: str | None
) -> Iterator[RayEngine]:
    """Join or start a cluster, and provide an engine on it. Its workers use GPUs only for the device `cuda`."""
    work = replace(description, device="cuda" if description.device == "cuda" else "cpu")
    with connected(workers=workers or usable_cores(), address=address):
        yield RayEngine(work, workers=workers, may_grow=joins_cluster(address))


class RayEngine:
    """Renders, filters and encodes images on Ray workers. Use it inside `with connected(...)`.

    `workers` is the number of tasks at a time. With None, it follows the cluster's cores or GPUs. `may_grow` says
    that a cluster without a GPU may still get one.
    """

    def __init__(
        self, work: BatchDescription | RayWork, *, workers: int | None, may_grow: bool = False
    ) -> None:
        self._work = work
        self._workers = workers
        self._may_grow = may_grow
        self._id = uuid4()
        self._tasks = RayTasks()
        self._has_warned_of_store = False

    def candidates(self, blocks: range) -> Iterator[Candidates]:
        with _marking_store(self._work.store_url) as marker:
            yield from self._candidates(blocks, marker)

    def _candidates(self, blocks: range, marker: str | None) -> Iterator[Candidates]:
        import ray

        gpus = int(self._work.device == "cuda")
        # Without max_calls=0, Ray would start a new worker for each task that uses a GPU.
        render = self._tasks.starter(_render, num_cpus=1, num_gpus=gpus, max_calls=0, max_retries=MAX_RETRIES)
        tasks = (render(self._id, self._work, block, marker) for block in blocks)
        most = self._tasks_at_once()
        running = list(islice(tasks, most))
        if gpus and not cluster_gpus():
            self._wait_for_gpu(running)
        finished: dict[int, Candidates] = {}
        for block in blocks:
            if block % most == 0:
                most = self._tasks_at_once()
            while block not in finished:
                (ready,), running = ray.wait(running)
                running += islice(tasks, max(0, most - len(running)))
                result, shares_store = _result_of(self._tasks, ready)
                if not shares_store:
                    self._warn_of_store()
                # Copies are writable, and free their place in Ray's object store.
                finished[result.block] = deepcopy(result)
            yield finished.pop(block)

    def _warn_of_store(self) -> None:
        if not self._has_warned_of_store:
            self._has_warned_of_store = True
            logging.getLogger(__name__).warning(
                "warning: a Ray worker does not share the image store %s with this machine, so its copies of the "
                "images will stay on its own disk. The batch folder is not affected. To keep the copies together, "
                "pass a shared folder or a bucket to --store",
                self._work.store_url,
            )

    def _tasks_at_once(self) -> int:
        count_slots = cluster_gpus if self._work.device == "cuda" else cluster_cores
        return self._workers or TASKS_PER_SLOT * max(1, count_slots())

    def _wait_for_gpu(self, tasks: list[Any]) -> None:
        """Give an autoscaler the time to start a worker for the tasks, which would otherwise wait for ever."""
        import ray

        if self._may_grow:
            logging.getLogger(__name__).warning(
                "the Ray cluster has no GPU yet; waiting up to %d minutes for a GPU worker to start",
                GPU_WAIT_SECONDS // 60,
            )
            if ray.wait(tasks, timeout=GPU_WAIT_SECONDS)[0] or cluster_gpus():
                return
        raise GpuUnavailableError(
            "the Ray cluster has no GPU", advice="add a worker with a GPU, or use --device cpu"
        )

    def encode(
        self, indices: Sequence[int], images: Pixels, encoding: PngEncoding, on_done: OnDone
    ) -> EncodedImages:
        import ray

        step = min(ENCODE_IMAGES, -(-len(indices) // (self._workers or cluster_cores())))
        starts = range(0, len(indices), step)
        encode = self._tasks.starter(_encode_part, num_cpus=1, max_retries=MAX_RETRIES)
        pending = {}
        for start in starts:
            part = slice(start, start + step)
            pending[encode(self._work, indices[part], images[part], encoding)] = start
        encoded: dict[int, EncodedImages] = {}
        while pending:
            (ready, *_), _ = ray.wait(list(pending))
            start = pending.pop(ready)
            encoded[start] = _result_of(self._tasks, ready)
            on_done(len(encoded[start].files))
        return join_encoded([encoded[start] for start in starts])


@contextmanager
def _marking_store(url: str | None) -> Iterator[str | None]:
    """Yield the path of a new file in a local store, by which workers can tell that they share it, or else None."""
    folder = None if url is None else ImageStore(url).folder
    with ExitStack() as stack:
        marker = None
        if folder is not None:
            marker = str(folder / uuid4().hex)  # no worker finds this one, in case only they can write there
            with suppress(OSError):
                make_folders(folder)
                marker, _ = stack.enter_context(temporary_file(str(folder)))
        yield marker


def _check_store(url: str | None, marker: str | None) -> bool:
    """Raise `ImageStoreError` if this worker cannot write to the store. Return whether it is the command's store."""
    if url is None:
        return True
    try:
        store = ImageStore(url)
        store.check()
        # One of 256 keys in a bucket: few workers write the same, and few stay if none may be deleted.
        probe = store.put(STORE_PROBE + uuid4().bytes[: 1 if store.folder is None else None])
    except ImageStoreError as error:
        raise ImageStoreError(f"on a Ray worker: {error.message}", advice=error.advice) from error
    with suppress(ImageStoreError):  # the credentials may allow only writing
        store.remove([probe])
    return marker is None or Path(marker).exists()


def _result_of(tasks: RayTasks, task: Any) -> Any:
    """Return a Ray task's result, or raise its own error. Ray's wrapper has a whole traceback as its message."""
    import ray

    try:
        return tasks.result(task)
    except ray.exceptions.RayTaskError as error:
        raise error.cause from error
    except (
        ray.exceptions.OutOfMemoryError,
        ray.exceptions.WorkerCrashedError,
        ray.exceptions.NodeDiedError,
    ) as error:
        raise WorkersDiedError(
            f"the Ray worker running a task died {MAX_RETRIES + 1} times, probably because it ran out of "
            f"memory ({type(error).__name__})",
            advice="lower --workers or --micro-batch, or give the workers more memory",
        ) from error


class _RenderingWorker:
    """A Ray worker that loads the generator once, then renders and filters many small groups of images."""

    loaded: ClassVar[dict[UUID, _RenderingWorker]] = {}
    """The instance in this process, under the id of the `RayEngine` that it works for."""

    def __init__(self, work: BatchDescription | RayWork, marker: str | None) -> None:
        self.shares_store = _check_store(work.store_url, marker)
        self._engine = LocalEngine(
            work.open_renderer(workers=1), release_filter=work.open_filter(), store=None
        )

    def render(self, block: int) -> Candidates:
        (rendered,) = self._engine.candidates(range(block, block + 1))
        return rendered


def _render(
    engine: UUID, work: BatchDescription | RayWork, block: int, marker: str | None
) -> tuple[Candidates, bool]:
    """Return the images of a micro-batch, and whether this worker shares the command's image store."""
    if engine not in _RenderingWorker.loaded:
        _RenderingWorker.loaded = {engine: _RenderingWorker(work, marker)}
    worker = _RenderingWorker.loaded[engine]
    return worker.render(block), worker.shares_store


def _encode_part(
    work: BatchDescription | RayWork, indices: Sequence[int], images: Pixels, encoding: PngEncoding
) -> EncodedImages:
    encoded = encode_images([int(index) for index in indices], images, encoding=encoding)
    if work.store_url is not None:
        is_private = isinstance(work, BatchDescription) and not work.options.public
        ImageStore(work.store_url, is_private=is_private).put_all(encoded.files)
    return encoded
