"""Generate a batch of images on a Ray cluster, with the same result as in a single process.

This needs the pip extra `ray`. Ray Data hands small groups of images (micro-batches) to its workers, and
reassigns the work of a worker that died. Each worker has its own generator, and its own filter that rejects
lookalikes of training faces. The worker builds that filter from the data set itself, so real faces never
enter Ray's object store.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import numpy as np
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

Rows = dict[str, NDArray[Any]]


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

    def candidates(self, blocks: range) -> Iterator[Candidates]:
        import ray.data

        context = ray.data.DataContext.get_current()
        context.enable_progress_bars = False
        context.print_on_execution_start = False
        rows = ray.data.from_items([{"block": block} for block in blocks], override_num_blocks=len(blocks))
        rendered = rows.map_batches(
            _RenderingWorker,
            fn_constructor_args=(self._work,),
            batch_size=1,
            compute=ray.data.ActorPoolStrategy(size=min(self._workers, len(blocks))),
            num_cpus=1,
        )
        waiting: dict[int, Candidates] = {}
        following = iter(blocks)
        wanted = next(following, None)
        row: dict[str, Any]
        for row in rendered.iter_rows():
            finished = Candidates(
                block=int(row["block"]), images=np.array(row["images"]), accepted=np.array(row["accepted"])
            )
            waiting[finished.block] = finished
            while wanted is not None and wanted in waiting:
                yield waiting.pop(wanted)
                wanted = next(following, None)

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
            encoded[start] = ray.get(ready)
            on_done(len(encoded[start].files))
        return join_encoded([encoded[start] for start in starts])


class _RenderingWorker:
    """A Ray worker that loads the generator once, then renders and filters many small groups of images."""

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

    def __call__(self, rows: Rows) -> Rows:
        """Render the small groups of faces (micro-batches) whose numbers are in `rows["block"]`.

        Return those numbers, the images, and whether each image passed the filter that rejects lookalikes of
        training faces.
        """
        images = np.stack([self._renderer.render_micro_batch(int(block)) for block in rows["block"]])
        accepted = np.stack([apply_release_filter(self._filter, part) for part in images])
        return {"block": rows["block"], "images": images, "accepted": accepted}


def _encode_part(work: RayWork, indices: Sequence[int], images: Pixels) -> EncodedImages:
    encoded = encode_images([int(index) for index in indices], images)
    if work.store_url is not None:
        store = ImageStore(work.store_url)
        for data in encoded.files:
            store.put(data)
    return encoded
