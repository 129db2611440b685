"""Predict the probabilities of the seven facial expressions for greyscale images.

A classifier consists of one or more networks. Each network sees an image six times: three crops of different
size, each plain and mirrored. All the softmax outputs are averaged.

Batches of a fixed size run in parallel, each in float32 on one CPU thread, so that the same images give the
same numbers on any number of cores.
"""

from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Final

import numpy as np
import torch
from numpy.typing import NDArray
from torch import Tensor
from torch.nn import functional

from facechain.gan.base.device import Device, torch_threads
from facechain.gan.base.errors import DatasetError
from facechain.gan.real_faces.datasets import Pixels

from .augment import centre_crop, standardize
from .classes import CLASSES
from .config import ClassifierConfig
from .network import ExpressionClassifier

BATCH: Final = 32

Probabilities = NDArray[np.float32]


def predict(
    module: ExpressionClassifier,
    images: Pixels,
    device: Device,
    *,
    on_images: Callable[[int], object] = lambda _: None,
) -> Probabilities:
    """Return the class probabilities (N, 7) of (N, R, R) uint8 images; each row sums to 1.

    Args:
        module: the classifier, in evaluation mode.
        images: greyscale faces at the classifier's configured resolution.
        device: where to compute; its bf16 setting is ignored.
        on_images: called with the number of images done since the last call.
    """
    side = module.config.resolution
    if images.ndim != 3 or images.shape[1:] != (side, side):
        raise DatasetError(f"the classifier needs images of shape (N, {side}, {side}), not {images.shape}")
    where = device.torch_device
    module = module.to(where)

    @torch.inference_mode()
    def answer(start: int) -> Probabilities:
        part = torch.from_numpy(images[start : start + BATCH].astype(np.float32)).unsqueeze(1).to(where)
        plain = standardize(part)
        return (
            torch.stack([_mean_over_views(member, plain) for member in module.members]).mean(0).cpu().numpy()
        )

    batches: list[Probabilities] = []
    with (
        torch_threads(1) as threads,
        ThreadPoolExecutor(
            threads if where.type == "cpu" else 1, initializer=torch.set_num_threads, initargs=(1,)
        ) as pool,
    ):
        for probabilities in pool.map(answer, range(0, len(images), BATCH)):
            batches.append(probabilities)
            on_images(len(probabilities))
    return np.concatenate(batches) if batches else np.empty((0, len(CLASSES)), dtype=np.float32)


def _mean_over_views(network: ExpressionClassifier, images: Tensor) -> Tensor:
    return torch.stack([torch.softmax(network(view), 1) for view in views(images, network.config)]).mean(0)


def views(images: Tensor, config: ClassifierConfig) -> list[Tensor]:
    """Return the test-time augmentations of images (N, 1, R, R): three central crops, each plain and mirrored.

    One crop has the side `config.crop`, one is smaller, and one is the whole image. All are within the scales
    seen in training. Each is resized to the network's input.
    """
    crop, margin = config.crop, config.resolution - config.crop
    shown = []
    for side in dict.fromkeys((max(1, crop - margin), crop, config.resolution)):
        view = centre_crop(images, side)
        if side != config.view:
            view = functional.interpolate(view, size=config.view, mode="bilinear", antialias=True)
        view = view.contiguous(memory_format=torch.channels_last)
        shown += [view, view.flip(3)]
    return shown
