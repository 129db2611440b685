"""Decides where photographs are anonymised, and hands them to workers without exhausting the memory.

One thread for each worker reads a photograph, waits until its memory is free, and waits for the worker's answer.
Only a few photographs are in memory at a time, however many there are.
"""

import pickle
import sys
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import FIRST_COMPLETED, Future, ThreadPoolExecutor, wait
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass, replace
from functools import partial
from typing import Final

from facechain.media.anonymization.anonymize_review_and_mark import (
    Anonymizer,
    FinishedPhotograph,
    PhotographJob,
    draw_photograph,
)
from facechain.media.faces.detection import FaceSearch
from facechain.media.files.image_finder import FoundImage
from facechain.media.pixels.frames import decoding, open_checked
from facechain.media.pixels.limits import ImageRejected, check_container
from facechain.system.errors import ConfigError, ExplainedError
from facechain.system.resources import usable_cores, usable_memory_bytes
from facechain.system.workers.memory_budget import MemoryBudget
from facechain.system.workers.python_process import can_start
from facechain.system.workers.ray_cluster import connected
from facechain.system.workers.worker_pool import WorkerDiedError, WorkerPool, WorkerStartError

from .ray_workers import JOBS_MAX, RayWorkers, RefusedWorkerError
from .worker import local_workers, raising_memory_error, read_answer

WORKER_BYTES: Final = 250 * 2**20
"""The memory that a worker process needs for its models and a small photograph."""
PIXEL_BYTES: Final = 20
"""The memory that is set aside for each pixel of a photograph. A JPEG of 12 megapixels needs about 13."""
MEMORY_SHARE: Final = 0.75
"""The part of the machine's free memory that all worker processes together may use."""
FEW_IMAGES: Final = 32
FEW_PIXELS: Final = 2_000_000
"""A run of at most `FEW_IMAGES` images and this many pixels in total is done without worker processes.

Starting them would take longer than the work.
"""

type MakeJob = Callable[[FoundImage], PhotographJob]
type Drawn = tuple[PhotographJob, FinishedPhotograph | None]
type Outcomes = Iterator[tuple[int, Callable[[], Drawn]]]
"""For each image, its index and a function that returns its job and unsigned result, or raises its error."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Workers:
    """How many processes anonymise photographs, and where. See `anonymize_files` for the fields."""

    count: int | None = None
    engine: str = "local"
    ray_address: str | None = None

    def __post_init__(self) -> None:
        if self.engine not in {"local", "ray"}:
            raise ConfigError(f"unknown engine {self.engine!a}", advice="choose local or ray")
        if self.ray_address is not None and self.engine != "ray":
            raise ConfigError(
                "a Ray cluster address can be used only with the Ray engine", advice="add --engine ray"
            )
        if self.count is not None and self.count < 1:
            raise ConfigError(f"the number of workers must be at least 1, not {self.count}")


@contextmanager
def draw_all(
    images: Sequence[FoundImage], make_job: MakeJob, anonymizer: Anonymizer, workers: Workers
) -> Iterator[Outcomes]:
    """Run `draw_photograph` on the job of each image, and yield an iterator over the outcomes as they are ready.

    Save each result before taking the next. The workers end with the `with` block.
    """
    is_default = workers == Workers() and not (_is_built_in(anonymizer) and _is_worth_workers(images))
    if is_default or (workers.engine == "local" and not can_start()):
        yield ((at, partial(_draw_here, image, make_job, anonymizer)) for at, image in enumerate(images))
        return
    models = _pickled(anonymizer)
    with ExitStack() as stack:
        pool: WorkerPool | RayWorkers
        if workers.engine == "ray":
            stack.enter_context(
                connected(workers=workers.count or usable_cores(), address=workers.ray_address)
            )
            pool, count, budget = RayWorkers(models), workers.count or JOBS_MAX, sys.maxsize
        else:
            budget = int(MEMORY_SHARE * usable_memory_bytes())
            fitting = budget // (WORKER_BYTES + 2 * len(models))
            count = max(1, min(workers.count or min(usable_cores(), fitting), len(images)))
            pool = local_workers(models, threads=1 if workers.count else max(1, usable_cores() // count))
        threads = ThreadPoolExecutor(count, thread_name_prefix="anonymize")
        stack.callback(threads.shutdown, cancel_futures=True)
        stack.callback(pool.close)
        draw = partial(_draw_in_worker, make_job, pool, MemoryBudget(budget))
        follows_cluster = workers.engine == "ray" and workers.count is None
        ahead = RayWorkers.jobs_at_once if follows_cluster else lambda: 2 * count
        try:
            yield _as_ready(images, partial(threads.submit, draw), ahead=ahead)
        except RefusedWorkerError as error:
            raise error.refusal from None
        except WorkerStartError as error:
            raise ConfigError(
                f"a worker process cannot load facechain or the face detector ({error})",
                advice="every worker needs this version of facechain, and a custom detector must be in a "
                "module that the workers can import",
            ) from error


def _as_ready(
    images: Sequence[FoundImage], start: Callable[[FoundImage], Future[Drawn]], *, ahead: Callable[[], int]
) -> Outcomes:
    """Start work on the images in order, on at most `ahead()` at a time, and yield each outcome when it is ready.

    An image waits while another with the same output name is in progress, so that the first always gets the name.
    """
    waiting = deque(range(len(images)))
    started: dict[Future[Drawn], int] = {}
    names: set[str] = set()
    while waiting or started:
        most = ahead()
        while waiting and len(started) < most and (name := _key(images[waiting[0]])) not in names:
            names.add(name)
            at = waiting.popleft()
            started[start(images[at])] = at
        future = min(wait(started, return_when=FIRST_COMPLETED).done, key=started.__getitem__)
        at = started.pop(future)
        yield at, future.result
        names.remove(_key(images[at]))


def _key(image: FoundImage) -> str:
    return image.output_name.casefold()  # some file systems ignore letter case


def _draw_here(image: FoundImage, make_job: MakeJob, anonymizer: Anonymizer) -> Drawn:
    job = make_job(image)
    with raising_memory_error():
        return job, draw_photograph(job, anonymizer)


def _draw_in_worker(
    make_job: MakeJob, pool: WorkerPool | RayWorkers, memory: MemoryBudget, image: FoundImage
) -> Drawn:
    """Read a photograph, and have a worker anonymise it.

    If the worker runs out of memory or dies, another photograph may be to blame. So this one is tried once more,
    while no other is in progress.
    """
    job = make_job(image)
    request, needed_bytes = pickle.dumps(job), WORKER_BYTES + PIXEL_BYTES * _pixels(job.photograph)
    if needed_bytes < memory.total_bytes:
        with suppress(MemoryError, WorkerDiedError), memory.reserved(needed_bytes):
            return job, read_answer(pool.answer(request))
    with memory.reserved(memory.total_bytes):
        pool.free_memory()
        return job, read_answer(pool.answer(request))


def _pixels(photograph: bytes) -> int:
    """Return the number of pixels that an image file declares; 0 if it will be rejected."""
    with suppress(ImageRejected), decoding():
        check_container(photograph)
        width, height = open_checked(photograph).size
        return width * height
    return 0


def _is_worth_workers(images: Sequence[FoundImage]) -> bool:
    if len(images) > FEW_IMAGES:
        return True
    pixels = 0
    for image in images:
        with suppress(ExplainedError, MemoryError):
            pixels += _pixels(image.read())
        if pixels > FEW_PIXELS:
            return True
    return False


def _is_built_in(anonymizer: Anonymizer) -> bool:
    """Return whether detector and painter are facechain's own. A caller's may have state, or may not be picklable."""
    parts: list[object] = [anonymizer.detector, anonymizer.painter, anonymizer.painter.model]
    if isinstance(anonymizer.detector, FaceSearch):
        parts += filter(None, (anonymizer.detector.network, anonymizer.detector.second_network))
    return all(type(part).__module__.startswith("facechain.") for part in parts)


def _pickled(anonymizer: Anonymizer) -> bytes:
    """Return the models and options for the workers, without the marker, which has the signing key."""
    try:
        return pickle.dumps(replace(anonymizer, marker=None))
    except (AttributeError, TypeError, pickle.PicklingError) as error:
        raise ConfigError(
            f"the detector cannot be sent to worker processes ({error})",
            advice="make the detector picklable, or omit `workers` and `engine`",
        ) from error
