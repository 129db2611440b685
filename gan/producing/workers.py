"""Runs chunks through a list of stages, on all cores of this machine or on a Ray cluster.

Neighbouring stages that may run in the same place are run in one call, so that a chunk seldom travels between
processes. Each such call reads only a few chunks ahead, which bounds the memory, and keeps their order.
"""

from collections.abc import Callable, Generator, Iterable, Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass
from enum import Enum, auto
from functools import partial, reduce
from itertools import groupby
from typing import Final

from facechain.gan.models.generators.call_memory import calls_that_fit
from facechain.system.resources import spare_memory_bytes, usable_cores
from facechain.system.workers.worker_calls import WorkerCalls

from .chunk import Chunk

CHUNK_PIXELS: Final = 32 * 128 * 128
"""About how many pixels a chunk has. Encoding them takes far longer than sending them to a worker."""
WORKER_BYTES: Final = 160 * 2**20
WORKER_PIXEL_BYTES: Final = 128
"""The memory that is set aside for a worker: `WORKER_BYTES`, and this much for each pixel of one image."""
IMAGE_SECONDS: Final = 2e-4
PIXEL_SECONDS: Final = 1e-7
"""Roughly what an image and each of its pixels cost. It only decides whether worker processes start at once."""

type Work = Callable[[Chunk], Chunk]
type Cluster = Callable[[partial[Chunk], Iterable[Chunk]], Generator[Chunk]]
"""Applies a function to chunks on other machines."""


class Place(Enum):
    """Where a stage may run."""

    ANY_MACHINE = auto()
    ANY_PROCESS = auto()
    """In a worker process on this machine. If that worker dies, the call is repeated."""
    ANY_THREAD = auto()
    """In this process, which has the stage's key, its model or its real faces."""
    MAIN_THREAD = auto()


@dataclass(frozen=True, slots=True)
class Stage:
    """A step of the pipeline."""

    work: Work
    place: Place


class Workers:
    """The threads, processes and machines of one batch. `open_workers` provides them."""

    def __init__(self, calls: WorkerCalls, cluster: Cluster | None, running: ExitStack) -> None:
        self._calls, self._cluster, self._running = calls, cluster, running

    def run(self, chunks: Iterable[Chunk], stages: Iterable[Stage | None]) -> Iterator[Chunk]:
        """Yield the chunks in their order, once they have passed all stages that are not None."""
        for place, group in groupby(filter(None, stages), self._place_of):
            work = partial(_apply, [stage.work for stage in group])
            if place is Place.MAIN_THREAD:
                chunks = map(work, chunks)
            elif place is Place.ANY_MACHINE and self._cluster is not None:
                chunks = self.watch(self._cluster(work, chunks))
            else:
                chunks = self.watch(self._calls.map(work, chunks, here=place is Place.ANY_THREAD))
        return iter(chunks)

    def call[ItemT, ResultT](self, work: Callable[[ItemT], ResultT], item: ItemT) -> ResultT:
        """Return the result of `work` for one item, from a process of this machine."""
        return self._calls.call(work, item)

    def map[ItemT, ResultT](
        self, work: Callable[[ItemT], ResultT], items: Iterable[ItemT]
    ) -> Iterator[ResultT]:
        """Yield the result of `work` for each item, in order, from the processes of this machine."""
        return self.watch(self._calls.map(work, items))

    def watch[ItemT](self, items: Generator[ItemT]) -> Generator[ItemT]:
        """Close a generator with the workers, so that its threads write nothing after an error or Ctrl-C."""
        return self._running.enter_context(closing(items))

    def _place_of(self, stage: Stage) -> Place:
        if stage.place is Place.ANY_MACHINE and self._cluster is None:
            return Place.ANY_PROCESS
        return stage.place


def _apply(works: Sequence[Work], chunk: Chunk) -> Chunk:
    return reduce(lambda given, work: work(given), works, chunk)


@contextmanager
def open_workers(images: int, image_pixels: int, cluster: Cluster | None = None) -> Iterator[Workers]:
    """Provide the workers for so many images of this size."""
    seconds = images * (IMAGE_SECONDS + PIXEL_SECONDS * image_pixels)
    calls = WorkerCalls(workers_that_fit(image_pixels), expected_seconds=seconds)
    with closing(calls), ExitStack() as running:
        yield Workers(calls, cluster, running)


def workers_that_fit(image_pixels: int) -> int:
    """Return the number of usable cores, or fewer if images of this size would exhaust the memory."""
    worker_bytes = WORKER_BYTES + WORKER_PIXEL_BYTES * image_pixels
    return min(usable_cores(), calls_that_fit(call_bytes=worker_bytes, spare_bytes=spare_memory_bytes()))


def chunk_images(image_pixels: int) -> int:
    """Return how many images of this size make a chunk."""
    return max(1, CHUNK_PIXELS // image_pixels)
