"""Runs a generator that facechain trained with PyTorch, so that its pixels can be repeated."""

from contextlib import nullcontext

import numpy as np
import torch
from numpy.typing import NDArray

from facechain.gan.base.device import Device, full_precision, open_device, torch_threads
from facechain.gan.models.checkpoints import LoadedGenerator
from facechain.gan.models.matrix_convolutions import use_fast_cpu_layers


class TorchRenderer:
    """Turns latent vectors into images with PyTorch, in float32 on `threads` threads.

    With `first_way`, it computes as some registered images were made: without the faster convolutions on a CPU, and
    with PyTorch's default of TF32 on a GPU.
    """

    def __init__(
        self, loaded: LoadedGenerator, device: Device | str, *, threads: int, first_way: bool
    ) -> None:
        self._device = (open_device(device, bf16=False) if isinstance(device, str) else device).torch_device
        self._module = loaded.module.to(self._device)
        self._threads = threads
        self._first_way = first_way
        if self._device.type == "cpu" and not first_way:
            use_fast_cpu_layers(self._module)
        self.facts = {"device": self._device.type, "torch": str(torch.__version__)}

    def __call__(self, latents: NDArray[np.float32]) -> torch.Tensor:
        """Return the images (N, 3, H, W) in [-1, 1] of the latent vectors (N, D)."""
        flags = nullcontext() if self._first_way else full_precision(self._device)
        with torch.inference_mode(), torch_threads(self._threads), flags:
            images: torch.Tensor = self._module(torch.from_numpy(latents).to(self._device))
        return images
