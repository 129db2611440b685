"""Runs a generator with PyTorch, so that its pixels can be repeated."""

from collections.abc import Callable
from contextlib import nullcontext
from copy import deepcopy
from typing import cast

import numpy as np
import torch
from numpy.typing import NDArray
from torch import Tensor

from facechain.consensus.latent_vectors import SEED_BYTES
from facechain.gan.base.device import (
    Device,
    explaining_gpu_failures,
    full_precision,
    load_on_device,
    torch_threads,
)
from facechain.gan.models.checkpoints import LoadedGenerator
from facechain.gan.models.latents import latent_batch
from facechain.gan.models.matrix_convolutions import use_fast_cpu_layers
from facechain.gan.real_faces.datasets import HALF_RANGE, Pixels


class TorchRenderer:
    """Turns latent vectors into pixels with a `network` on the device `where`.

    On a CPU, each call uses one thread. With more, PyTorch splits its sums among them, and the pixels would depend
    on the number of cores. A GPU also rounds the pixels.
    """

    def __init__(self, network: Callable[[Tensor], Tensor], where: torch.device) -> None:
        self._network, self.where = network, where
        self.facts = {"device": where.type, "torch": str(torch.__version__)}

    @classmethod
    def of(
        cls, loaded: LoadedGenerator, device: Device | str, *, first_way: bool, micro_batch: int
    ) -> TorchRenderer:
        """Return the renderer of a generator that facechain trained, which computes in float32.

        With `first_way`, it computes as some registered images were made: without the faster convolutions on a CPU,
        and with PyTorch's default of TF32 on a GPU. A GPU is tried with one micro-batch, while `auto` can still
        choose another device.
        """

        def load(where: torch.device) -> TorchRenderer:
            module = loaded.module.cpu() if where.type == "cpu" else deepcopy(loaded.module).to(where)
            if where.type == "cpu" and not first_way:
                use_fast_cpu_layers(module)

            def network(latents: Tensor) -> Tensor:
                with nullcontext() if first_way else full_precision(where):
                    return cast("Tensor", module(latents))

            renderer = cls(network, where)
            if where.type == "cuda":
                renderer(latent_batch(bytes(SEED_BYTES), range(micro_batch), loaded.latent_dimension))
            return renderer

        return load_on_device(device, load)

    @torch.inference_mode()
    def __call__(self, latents: NDArray[np.float32]) -> Pixels:
        """Return the uint8 images (N, H, W, 3) of the latent vectors (N, D).

        Raises:
            GpuUnavailableError: the GPU is full or has failed.
        """
        with torch_threads(1) if self.where.type == "cpu" else explaining_gpu_failures():
            return levels(self._network(torch.from_numpy(latents).to(self.where))).cpu().numpy()


def levels(images: Tensor) -> Tensor:
    """Convert images (N, 3, H, W) in [-1, 1] to uint8 (N, H, W, 3) on their device, rounding half to even."""
    scaled = images.float().add(1.0).mul(HALF_RANGE).round().clamp(0, 255).byte()
    return scaled.permute(0, 2, 3, 1).contiguous()
