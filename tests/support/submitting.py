"""What the tests of submit and audit share: commands in this process against a node's real API."""

import shutil
from contextlib import contextmanager
from functools import cache
from pathlib import Path
from typing import Any

import numpy as np
import pytest

from facechain.consensus.enums_and_permissions import StageType
from facechain.gan.producing.folder import BatchFacts
from facechain.gan.real_faces.datasets import Pixels
from facechain.media.dataset.stage_records import StageRecord
from support.api_thread import ApiThread
from support.batch_folders import encode_images, write_batch_folder
from support.chain import make_genesis
from support.pictures import make_picture

SEED = bytes(range(32))


PAST_MS = 1_700_000_000_000
"""Audits look at the real clock, so the network is older than it."""


def serve(monkeypatch: pytest.MonkeyPatch, objects: Path | None = None, **params: Any) -> ApiThread:
    thread = ApiThread(make_genesis(**{"heartbeat_ms": 0, "time_ms": PAST_MS, **params}), objects=objects)
    thread.__enter__()
    monkeypatch.setenv("FACECHAIN_API", thread.url)
    monkeypatch.setenv("FACECHAIN_API_TOKEN", thread.token)
    return thread


def images(folder: Path, count: int = 3, *, start: int = 0) -> Path:
    folder.mkdir()
    for number in range(start, start + count):
        (folder / f"{number:08d}.png").write_bytes(make_picture(number).data)
    return folder


def produced(
    path: Path, count: int = 4, *, seed: int = 3, generation: tuple[tuple[str, str], ...] = ()
) -> Path:
    random = np.random.Generator(np.random.PCG64(seed))
    pixels = random.integers(0, 256, size=(count, 32, 32, 3), dtype=np.uint8)
    return batch_of(path, pixels, model=bytes(32), generation=generation)


def rendered(path: Path, count: int = 4, generator: Path | None = None) -> Path:
    """A batch of a generator file, or of the generator that comes with the package."""
    from facechain.gan.models.generators.load_generator import open_generator

    return batch_of(path, faces_of(generator, count), model=open_generator(generator)[0].digest)


@cache
def faces_of(generator: Path | None, count: int, *, first_way: bool = False) -> Pixels:
    """Return a generator's first faces. Callers share the array, and must not change it."""
    from facechain.gan.base.device import open_device  # here, since most users of this module need no torch
    from facechain.gan.models.generators.generation import Renderer
    from facechain.gan.models.generators.load_generator import open_generator

    loaded, _ = open_generator(generator)
    cpu = open_device("cpu", bf16=False)
    renderer = Renderer(loaded, seed=SEED, device=cpu, micro_batch=64, first_way=first_way)
    return np.stack([image for _, image in renderer.render(range(count))])


def batch_of(
    path: Path, pixels: Pixels, *, model: bytes, generation: tuple[tuple[str, str], ...] = ()
) -> Path:
    stages = (
        StageRecord(label="dataset", stage_type=StageType.DATASET, name="faces"),
        StageRecord(
            label="training",
            stage_type=StageType.TRAINING,
            name="a model",
            inputs=("dataset",),
            artifact=model,
        ),
        StageRecord(
            label="generation",
            stage_type=StageType.GENERATION,
            name="x",
            inputs=("training",),
            details=generation,
        ),
        StageRecord(label="clustering", stage_type=StageType.CLUSTERING, name="k", inputs=("generation",)),
    )
    return write_batch_folder(
        path,
        encode_images(range(len(pixels)), pixels),
        labels=[0] * len(pixels),
        facts=BatchFacts(
            public=True,
            seed=SEED,
            micro_batch=64,
            stages=stages,
            model="training",
            clustering="clustering",
            filter=None,
            store=None,
        ),
    )


def submit(path: Path, *more: str) -> list[str]:
    return ["submit", "--batch", str(path), "--key", "sam", *more]


@contextmanager
def another_outbox(data_dir: Path):
    """Let commands act as on another machine with the same key, which knows nothing of the batches from here."""
    outbox = data_dir / "outbox"
    aside = outbox.rename(data_dir / "outbox-aside")
    yield
    shutil.rmtree(outbox)
    aside.rename(outbox)
