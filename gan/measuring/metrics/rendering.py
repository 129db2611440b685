"""Open a renderer for measuring a generator of any kind."""

from facechain.gan.base.device import CPU, Device
from facechain.gan.models.generators.generation import (
    DEFAULT_MICRO_BATCH,
    AnyGenerator,
    Renderer,
    default_micro_batch,
)
from facechain.gan.models.generators.onnx_generator import OnnxGenerator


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
