"""Open a renderer for measuring a generator of any kind, and measure its latency and throughput."""

import time
from dataclasses import dataclass
from statistics import median

from facechain.gan.base.device import CPU, Device
from facechain.gan.models.generators.generation import (
    DEFAULT_MICRO_BATCH,
    AnyGenerator,
    Renderer,
    default_micro_batch,
)
from facechain.gan.models.generators.onnx_generator import OnnxGenerator

SIZES = (1, 8, 64, 256)
CALLS = 5


def open_renderer(
    loaded: AnyGenerator, device: Device, *, seed: bytes, micro_batch: int | None = None
) -> Renderer:
    """Return a renderer on `device`. An ONNX generator stays on the CPU if only PyTorch can use the GPU."""
    if not isinstance(loaded, OnnxGenerator):
        return Renderer(loaded, seed=seed, device=device, micro_batch=micro_batch or DEFAULT_MICRO_BATCH)
    return Renderer(
        loaded,
        seed=seed,
        device="cpu" if device.torch_device == CPU else "auto",
        micro_batch=micro_batch or default_micro_batch(loaded.width, loaded.height),
    )


@dataclass(frozen=True, slots=True, kw_only=True)
class Speed:
    """How fast a generator renders when it makes `batch` images per call, on one CPU thread or on a GPU."""

    batch: int
    latency_ms: float
    """Median time of one call of the generator, in milliseconds, measured after a warm-up."""
    images_per_second: float


def measure_speed(loaded: AnyGenerator, device: Device) -> list[Speed]:
    """Measure a generator's latency and throughput, once for each number of images per call in `SIZES`.

    An ONNX generator, whose images may be large, is measured only up to its default micro-batch.
    """
    speeds, most = [], max(SIZES)
    if isinstance(loaded, OnnxGenerator):
        most = default_micro_batch(loaded.width, loaded.height)
    for size in (size for size in SIZES if size <= most):
        renderer = open_renderer(loaded, device, seed=bytes(32), micro_batch=size)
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
