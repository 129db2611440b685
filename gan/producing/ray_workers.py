"""Runs stages of the pipeline on a Ray cluster, with the same result as in a single process.

This needs the extra `ray`. Each chunk is one Ray task, which Ray runs again a few times if its worker dies. A worker
keeps its generator and its release filter from one task to the next. It builds that filter from the data set itself,
so real faces never enter Ray's object store.
"""

import logging
from collections import deque
from collections.abc import Generator, Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from functools import lru_cache, partial
from itertools import islice
from pathlib import Path
from typing import Any, Final
from uuid import UUID, uuid4

from threadpoolctl import threadpool_limits

from facechain.consensus.base.exit_codes import ExitCode
from facechain.gan.base.errors import CheckpointError, FilterError, GpuUnavailableError
from facechain.gan.models.generators.generation import Renderer
from facechain.gan.models.generators.load_generator import file_digest, find_built_in, open_any_generator
from facechain.media.portraits.options import PortraitOptions
from facechain.system.errors import ExplainedError
from facechain.system.resources import usable_cores
from facechain.system.workers.ray_cluster import cluster_cores, cluster_gpus, connected, joins_cluster
from facechain.system.workers.ray_tasks import TASKS_PER_SLOT, RayTasks

from . import stages
from .chunk import Chunk
from .filtering.build_release_filter import ReferenceFaces
from .producer import Producer
from .workers import Stage

MAX_RETRIES: Final = 3
"""How often Ray repeats a task whose worker died. A task that exhausts the memory would do so every time."""
GPU_WAIT_SECONDS: Final = 900
"""How long a cluster that was joined may take to start its first worker with a GPU."""


class WorkersDiedError(ExplainedError):
    """Every attempt at a Ray task ended with the death of its worker."""

    exit_code = ExitCode.REFUSED


@dataclass(frozen=True, slots=True, kw_only=True)
class _Drawing:
    """What a worker needs to generate and filter. Its copies of the generator and the faces must have these hashes."""

    generator: Path
    digest: bytes
    seed: bytes = field(repr=False)
    micro_batch: int
    portraits: PortraitOptions | None
    device: str
    reference: ReferenceFaces | None
    reference_digest: str | None
    batch: UUID = field(default_factory=uuid4)
    """Makes a worker open its files again for each batch."""


class RayWorkers:
    """The workers of a connected cluster. They use GPUs only for the device `cuda`."""

    def __init__(self, producer: Producer) -> None:
        self._settings, self._tasks = producer.settings, RayTasks()
        self._drawing = _Drawing(
            generator=producer.source.loaded.path.resolve(),
            digest=producer.source.generator_digest or b"",
            seed=producer.options.seed,
            micro_batch=producer.options.micro_batch,
            portraits=producer.options.portraits,
            device="cuda" if producer.settings.device == "cuda" else "cpu",
            reference=producer.reference,
            reference_digest=producer.reference_digest,
        )

    def generate_and_filter(self, blocks: range) -> Generator[Chunk]:
        return self.map(partial(_draw, self._drawing), blocks, gpus=int(self._drawing.device == "cuda"))

    def map(self, work: partial[Chunk], items: Iterable[object], *, gpus: int = 0) -> Generator[Chunk]:
        """Yield the result of a task for each item, in order. The number of tasks follows the cluster as it grows."""
        # Without max_calls=0, Ray would start a new worker for each task that uses a GPU.
        start = self._tasks.starter(
            work.func, num_cpus=1, num_gpus=gpus, max_calls=0, max_retries=MAX_RETRIES
        )
        tasks = (start(*work.args, item) for item in items)
        running = deque(islice(tasks, self._tasks_at_once(gpus)))
        if gpus and not cluster_gpus():
            self._wait_for_gpu(list(running))
        while running:
            most = self._tasks_at_once(gpus)
            for _ in range(len(running)):
                chunk = self._result(running.popleft())
                running.extend(islice(tasks, max(0, most - len(running))))
                yield chunk

    def _tasks_at_once(self, gpus: int) -> int:
        return self._settings.workers or TASKS_PER_SLOT * max(1, cluster_gpus() if gpus else cluster_cores())

    def _wait_for_gpu(self, tasks: list[Any]) -> None:
        """Give an autoscaler the time to start a worker for the tasks, which would otherwise wait for ever."""
        import ray

        if joins_cluster(self._settings.ray_address):
            logging.getLogger(__name__).warning(
                "the Ray cluster has no GPU yet; waiting up to %d minutes for a GPU worker to start",
                GPU_WAIT_SECONDS // 60,
            )
            if ray.wait(tasks, timeout=GPU_WAIT_SECONDS)[0] or cluster_gpus():
                return
        raise GpuUnavailableError(
            "the Ray cluster has no GPU", advice="add a worker with a GPU, or use --device cpu"
        )

    def _result(self, task: Any) -> Chunk:
        """Return a task's result, or raise its own error. Ray's wrapper has a whole traceback as its message."""
        import ray

        try:
            chunk: Chunk = self._tasks.result(task)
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
        return chunk


@contextmanager
def open_ray_workers(producer: Producer) -> Iterator[RayWorkers]:
    """Join or start a cluster, and provide its workers."""
    settings = producer.settings
    with connected(workers=settings.workers or usable_cores(), address=settings.ray_address):
        yield RayWorkers(producer)


def _draw(drawing: _Drawing, block: int) -> Chunk:
    renderer, release_filter = _open(drawing)
    with threadpool_limits(limits=1):  # sums split by thread would differ in the last bits
        (chunk,) = stages.generate(renderer, range(block, block + 1))
        return chunk if release_filter is None else release_filter.work(chunk)


@lru_cache(maxsize=1)
def _open(drawing: _Drawing) -> tuple[Renderer, Stage | None]:
    """Load a worker's own generator and faces. A built-in generator comes from the worker's installation."""
    path = find_built_in(drawing.digest) or drawing.generator
    if not path.is_file() or file_digest(path) != drawing.digest:
        raise CheckpointError(
            f"the generator at {path} is missing or different on one of the Ray workers",
            advice="copy the same file to every worker",
        )
    renderer = Renderer(
        open_any_generator(path)[0],
        seed=drawing.seed,
        device=drawing.device,
        micro_batch=drawing.micro_batch,
        workers=1,
        portraits=drawing.portraits,
    )
    release_filter = None if drawing.reference is None else drawing.reference.open_filter()
    if release_filter and release_filter.reference_digest != drawing.reference_digest:
        raise FilterError(
            "the reference faces on one of the Ray workers do not match those recorded by the release filter",
            advice="copy the same data set, and any --recognizer, to every worker",
        )
    return renderer, stages.release_filter(release_filter, renderer.gpu)
