"""Generate a batch of images on a Ray cluster, with the same result as in a single process.

This needs the pip extra `ray`. Each small group of images (micro-batch) is one Ray task, which Ray runs again a few
times if its worker dies. A worker keeps its generator, and its filter that rejects lookalikes of training faces, from one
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

from numpy.typing import NDArray

from ...media.errors import REFUSED
from ...media.workers.ray_cluster import connected as connected  # noqa: PLC0414 - released under this path
from ..data.datasets import Pixels
from ..errors import CheckpointError, ConfigError, FilterError, ProducerError
from ..faces.generation import Renderer
from ..faces.load_generator import file_digest, open_any_generator
from ..faces.portrait_options import PortraitOptions
from .engine import Candidates, OnDone, apply_release_filter
from .folder import EncodedImages, encode_images, join_encoded
from .imagestore import ImageStore
from .release_filter import ReleaseFilter

ENCODE_IMAGES = 512
"""Most images that one Ray task encodes."""
MAX_RETRIES = 3
"""How often Ray repeats a task whose worker died. A task that exhausts the memory would do so every time."""

Rows = dict[str, NDArray[Any]]  # released under this path


class WorkersDiedError(ProducerError):
    """Every attempt at a Ray task ended with the death of its worker."""

    exit_code = REFUSED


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
    reference_digest: str | None = None
    """The digest of the real faces from which the recorded filter was built. A worker's copy must have it too."""
    device: str = "cpu"
    """`cpu`, or `cuda` to give each rendering task a GPU."""
    portraits: PortraitOptions | None = None


class RayEngine:
    """Renders, filters and encodes images on Ray workers. Use it inside `with connected(...)`."""

    def __init__(self, work: RayWork, *, workers: int) -> None:
        self._work = work
        self._workers = workers
        self._id = uuid4()

    def candidates(self, blocks: range) -> Iterator[Candidates]:
        import ray

        gpus = int(self._work.device == "cuda")
        if gpus and not ray.cluster_resources().get("GPU"):  # the tasks would wait for ever
            raise ConfigError("the Ray cluster has no GPU", hint="add a worker with one, or use --device cpu")
        # Without max_calls=0, Ray would start a new worker for each task that uses a GPU.
        render = ray.remote(num_cpus=1, num_gpus=gpus, max_calls=0, max_retries=MAX_RETRIES)(_render)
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

        step = min(ENCODE_IMAGES, -(-len(indices) // self._workers))
        starts = range(0, len(indices), step)
        remote = ray.remote(num_cpus=1, max_retries=MAX_RETRIES)(_encode_part)
        pending = {}
        for start in starts:
            part = slice(start, start + step)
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
    except (
        ray.exceptions.OutOfMemoryError,
        ray.exceptions.WorkerCrashedError,
        ray.exceptions.NodeDiedError,
    ) as error:
        raise WorkersDiedError(
            f"a task's Ray worker died {MAX_RETRIES + 1} times, probably for lack of memory ({type(error).__name__})",
            hint="lower --workers or --micro-batch, or give the workers more memory",
        ) from error


class _RenderingWorker:
    """A Ray worker that loads the generator once, then renders and filters many small groups of images."""

    loaded: ClassVar[dict[UUID, _RenderingWorker]] = {}
    """The instance in this process, under the id of the `RayEngine` that it works for."""

    def __init__(self, work: RayWork) -> None:
        digest = file_digest(work.generator) if work.generator.is_file() else None
        if digest != work.digest:
            raise CheckpointError(
                f"a Ray worker has another generator, or none, at {work.generator}",
                hint="copy the same file to every worker",
            ).with_values(expected=work.digest.hex(), got="none" if digest is None else digest.hex())
        self._filter = work.make_filter() if work.make_filter is not None else None
        if work.reference_digest not in {None, getattr(self._filter, "reference_digest", None)}:
            raise FilterError(
                "a Ray worker has other reference faces than those that the release filter records",
                hint="copy the same data set to every worker",
            )
        self._renderer = Renderer(
            open_any_generator(work.generator)[0],
            seed=work.seed,
            device=work.device,
            micro_batch=work.micro_batch,
            workers=1,
            portraits=work.portraits,
        )

    def render(self, block: int) -> Candidates:
        images = self._renderer.render_micro_batch(block)
        accepted = apply_release_filter(self._filter, images)
        return Candidates(block=block, images=images, accepted=accepted, computed_by=self._renderer.facts)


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
