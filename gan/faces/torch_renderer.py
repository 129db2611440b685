"""Runs a generator that facechain trained with PyTorch, so that its pixels can be repeated."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, nullcontext
from threading import Lock
from typing import Any, Final

import numpy as np
import torch
from numpy.typing import NDArray

from ..device import Device, open_device, torch_threads
from ..model.checkpoints import LoadedGenerator
from ..model.matrix_convolutions import use_fast_cpu_layers

_CUDA_FLAGS: Final = Lock()
"""PyTorch's flags belong to the whole process, so only one thread at a time may change them and render."""


class TorchRenderer:
    """Turns latent vectors into images with PyTorch, in float32 on `threads` threads.

    With `first_way`, it computes as earlier releases did: without the faster convolutions on a CPU (0.1.0), and
    with PyTorch's default of TF32 on a GPU (up to 0.4.0).
    """

    def __init__(
        self, loaded: LoadedGenerator, device: Device | str, *, threads: int, first_way: bool
    ) -> None:
        self._device = (open_device(device, bf16=False) if isinstance(device, str) else device).torch_device
        self._module = loaded.module.to(self._device)
        self._threads = threads
        self._sets_cuda_flags = self._device.type == "cuda" and not first_way
        if self._device.type == "cpu" and not first_way:
            use_fast_cpu_layers(self._module)
        self.facts = {"device": self._device.type, "torch": str(torch.__version__)}

    def __call__(self, latents: NDArray[np.float32]) -> torch.Tensor:
        """Return the images (N, 3, H, W) in [-1, 1] of the latent vectors (N, D)."""
        flags = _repeatable_cuda() if self._sets_cuda_flags else nullcontext()
        with torch.inference_mode(), torch_threads(self._threads), flags:
            images: torch.Tensor = self._module(torch.from_numpy(latents).to(self._device))
        return images


@contextmanager
def _repeatable_cuda() -> Iterator[None]:
    """Make a GPU compute in full float32, with algorithms that give the same result each time.

    By default, cuDNN rounds the inputs of convolutions to TF32, which changes every image.
    """
    cudnn: Any = torch.backends.cudnn
    matmul = torch.backends.cuda.matmul
    settings: list[tuple[object, str, object]] = [(cudnn, "deterministic", True), (cudnn, "benchmark", False)]
    if hasattr(cudnn, "conv"):  # from torch 2.9 on, which raises if its old and new flags are mixed
        settings += [(cudnn.conv, "fp32_precision", "ieee"), (matmul, "fp32_precision", "ieee")]
    else:
        settings += [(cudnn, "allow_tf32", False), (matmul, "allow_tf32", False)]
    with _CUDA_FLAGS, ExitStack() as restore:
        for owner, name, value in settings:
            restore.callback(setattr, owner, name, getattr(owner, name))
            setattr(owner, name, value)
        yield
