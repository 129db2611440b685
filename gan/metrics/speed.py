"""Measure a generator's rendering latency and throughput at several batch sizes."""

from __future__ import annotations

import time
from dataclasses import dataclass
from statistics import median

from ..device import Device
from ..faces.generation import Renderer
from ..model.checkpoints import LoadedGenerator

SIZES = (1, 8, 64, 256)
CALLS = 5


@dataclass(frozen=True, slots=True, kw_only=True)
class Speed:
    """How fast a generator renders when it makes `batch` images per call, on one CPU thread or on a GPU."""

    batch: int
    latency_ms: float
    """Median time of one call of the generator, in milliseconds, measured after a warm-up."""
    images_per_second: float


def measure_speed(loaded: LoadedGenerator, device: Device) -> list[Speed]:
    """Measure a generator's latency and throughput, once for each number of images per call in `SIZES`."""
    speeds = []
    for size in SIZES:
        renderer = Renderer(loaded, seed=bytes(32), device=device, micro_batch=size)
        renderer.render_micro_batch(0)
        seconds = []
        for number in range(1, CALLS + 1):
            started = time.perf_counter()
            renderer.render_micro_batch(number)
            device.synchronize()
            seconds.append(time.perf_counter() - started)
        middle = median(seconds)
        speeds.append(
            Speed(batch=size, latency_ms=round(middle * 1000, 3), images_per_second=round(size / middle, 1))
        )
    return speeds
