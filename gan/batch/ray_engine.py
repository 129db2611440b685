"""Generate a batch of images on a Ray cluster, with the same result as in a single process.

This needs the pip extra `ray`. Each small group of images (micro-batch) is one Ray task, which Ray runs again if
its worker dies. A worker keeps its generator, and its filter that rejects lookalikes of training faces, from one
task to the next. It builds that filter from the data set itself, so real faces never enter Ray's object store.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from copy import deepcopy
from dataclasses import dataclass
from itertools import islice
from pathlib import Path
from typing import Any, ClassVar
from uuid import UUID, uuid4

import torch
from numpy.typing import NDArray

from ...media.workers.ray_cluster import connected as connected  # noqa: PLC0414 - released under this path
from ..data.datasets import Pixels
from ..device import open_device
from ..errors import CheckpointError
from ..faces.generation import Renderer
from ..model.checkpoints import load_generator
from .engine import Candidates, OnDone, apply_release_filter
from .folder import EncodedImages, encode_images, join_encoded
from .imagestore import ImageStore
from .release_filter import ReleaseFilter

ENCODE_IMAGES = 512
"""Number of images that one Ray task encodes."""

Rows = dict[str, NDArray[Any]]  # released under this path


@dataclass(frozen=True, slots=True, kw_only=True)
class RayWork:
    """The job description that is sent to every Ray worker.

    It has the paths of the generator and the data set, which each worker loads for itself.
    """

    generator: Path
    digest: bytes
    """SHA-256 of the generator's file: a worker whose copy differs must not take part."""
    seed: bytes
    micro_batch: int
    make_filter: Callable[[], ReleaseFilter] | None
    store_url: str | None


class RayEngine:
    """Renders, filters and encodes images on Ray workers. Use it inside `with connected(...)`."""

    def __init__(self, work: RayWork, *, workers: int) -> None:
        self._work = work
        self._workers = workers
        self._id = uuid4()

    def candidates(self, blocks: range) -> Iterator[Candidates]:
        import ray

        render = ray.remote(num_cpus=1, max_retries=-1)(_render)
        tasks = (render.remote(self._id, self._work, block) for block in blocks)
        running = list(islice(tasks, self._workers))
        finished: dict[int, Candidates] = {}
        for block in blocks:
            while block not in finished:
                (ready,), running = ray.wait(running)
                running += islice(tasks, 1)
                result = _result_of(ready)
                # Copies are writable, and free their place in Ray's object store.
                finished[result.block] = deepcopy(result)
            yield finished.pop(block)

    def encode(self, indices: Sequence[int], images: Pixels, on_done: OnDone) -> EncodedImages:
        import ray

        starts = range(0, len(indices), ENCODE_IMAGES)
        remote = ray.remote(num_cpus=1, max_retries=-1)(_encode_part)
        pending = {}
        for start in starts:
            part = slice(start, start + ENCODE_IMAGES)
            pending[remote.remote(self._work, indices[part], images[part])] = start
        encoded: dict[int, EncodedImages] = {}
        while pending:
            (ready, *_), _ = ray.wait(list(pending))
            start = pending.pop(ready)
            encoded[start] = _result_of(ready)
            on_done(len(encoded[start].files))
        return join_encoded([encoded[start] for start in starts])


def _result_of(task: Any) -> Any:
    """Return a Ray task's result, or raise its own error. Ray's wrapper has a whole traceback as its message."""
    import ray

    try:
        return ray.get(task)
    except ray.exceptions.RayTaskError as error:
        raise error.cause from error


class _RenderingWorker:
    """A Ray worker that loads the generator once, then renders and filters many small groups of images."""

    loaded: ClassVar[dict[UUID, _RenderingWorker]] = {}
    """The instance in this process, under the id of the `RayEngine` that it works for."""

    def __init__(self, work: RayWork) -> None:
        torch.set_num_threads(1)
        loaded = load_generator(work.generator)
        if loaded.digest != work.digest:
            raise CheckpointError(
                f"a Ray worker has another generator at {work.generator}",
                hint="copy the same file to every worker",
            )
        device = open_device("cpu", bf16=False)
        self._renderer = Renderer(
            loaded, seed=work.seed, device=device, micro_batch=work.micro_batch, workers=1
        )
        self._filter = work.make_filter() if work.make_filter is not None else None

    def render(self, block: int) -> Candidates:
        images = self._renderer.render_micro_batch(block)
        return Candidates(block=block, images=images, accepted=apply_release_filter(self._filter, images))


def _render(engine: UUID, work: RayWork, block: int) -> Candidates:
    if engine not in _RenderingWorker.loaded:
        _RenderingWorker.loaded = {engine: _RenderingWorker(work)}
    return _RenderingWorker.loaded[engine].render(block)


def _encode_part(work: RayWork, indices: Sequence[int], images: Pixels) -> EncodedImages:
    encoded = encode_images([int(index) for index in indices], images)
    if work.store_url is not None:
        store = ImageStore(work.store_url)
        for data in encoded.files:
            store.put(data)
    return encoded
