"""dlib's face embedding, computed by torch: it has slopes then, and a CPU takes a tenth of the time.

The weights are read from dlib's own file. This is no reader of its format: it knows where the numbers of that one file lie,
and refuses any other.
"""

from __future__ import annotations

import hashlib
import importlib.util
from pathlib import Path
from typing import cast

import numpy as np
import torch
from torch import Tensor, nn
from torch.nn import functional

from ..data.datasets import HALF_RANGE
from ..errors import CheckpointError, MissingPackageError
from .kept_weights import kept_weights
from .layers import RGB

PACKAGE = "face_recognition_models"
FILE = "models/dlib_face_recognition_resnet_model_v1.dat"
SHA256 = "55533b28a95800a551ba546ba62fe69625c7e95a7061c338adffead08719da30"
SIDE = 150
MEAN_LEVELS = (122.782, 117.001, 104.298)
LEVELS = 256
STAGES = ((32, 3), (64, 4), (128, 3), (256, 3), (256, 1))
"""Channels and blocks; every stage but the first begins by halving the side."""
DIMENSION = 128
TENSOR_VERSION = 2


class FaceEmbedding(nn.Module):
    """Faces (N, 3, R, R) in [-1, 1] that fill their images to (N, 128); near points are similar persons. Never learns.

    Raises:
        MissingPackageError: the weights are not installed.
        CheckpointError: they are others.
    """

    mean: Tensor
    projection: Tensor

    def __init__(self) -> None:
        super().__init__()
        weights = _Weights(weights_path())
        channels = STAGES[0][0]
        layers = [weights.convolution(RGB, channels, 7, halves=True), nn.MaxPool2d(3, 2), nn.ReLU()]
        for stage, (width, blocks) in enumerate(STAGES):
            for block in range(blocks):
                layers.append(_Block(weights, channels, width, halves=stage > 0 and block == 0))
                channels = width
        self.body = nn.Sequential(*layers)
        self.register_buffer("projection", weights.matrix(channels, DIMENSION))
        self.register_buffer("mean", torch.tensor(MEAN_LEVELS)[:, None, None])
        self.requires_grad_(requires_grad=False).to(memory_format=torch.channels_last)

    def forward(self, images: Tensor) -> Tensor:
        """Images of another side than `SIDE` are resized."""
        large = functional.interpolate(images, size=SIDE, mode="bicubic", antialias=True).clamp(-1, 1)
        shown = ((large + 1) * HALF_RANGE - self.mean) / LEVELS
        features = self.body(shown.contiguous(memory_format=torch.channels_last))
        return cast("Tensor", features.mean(dim=(2, 3)) @ self.projection)


def weights_path() -> Path:
    """Where dlib's file is: in torch's folder, else in a package; `MissingPackageError` if in neither."""
    kept = kept_weights(Path(FILE).name)
    if kept.exists():
        return kept
    found = importlib.util.find_spec(PACKAGE)  # importing it would need an old setuptools
    if found is None or not found.submodule_search_locations:
        raise MissingPackageError(
            "the face embedding is not installed",
            expected=f"{kept}, or the package face-recognition-models",
            hint="pip install 'facechain-node[face]'",
        )
    return Path(found.submodule_search_locations[0]) / FILE


class _Block(nn.Module):
    def __init__(self, weights: _Weights, channels: int, width: int, *, halves: bool) -> None:
        super().__init__()
        self._halves = halves
        self.first = weights.convolution(channels, width, 3, halves=halves)
        self.second = weights.convolution(width, width, 3, halves=False)

    def forward(self, images: Tensor) -> Tensor:
        inner = self.second(functional.relu(self.first(images)))
        if self._halves:  # dlib adds tensors of different shapes as if zeros followed
            images = functional.avg_pool2d(images, 2)
            images = functional.pad(images, (0, 0, 0, 0, 0, inner.shape[1] - images.shape[1]))
            inner = functional.pad(inner, (0, images.shape[-1] - inner.shape[-1]) * 2)
        return functional.relu(images + inner)


class _Weights:
    """The tensors of the file in their order, which leads from the image to the embedding."""

    def __init__(self, path: Path) -> None:
        self._data = path.read_bytes()
        self._position = 0
        digest = hashlib.sha256(self._data).hexdigest()
        if digest != SHA256:
            raise CheckpointError(f"{path} is not dlib's face embedding", expected=SHA256, got=digest)

    def matrix(self, rows: int, columns: int = 1) -> Tensor:
        """The next tensor of this shape: its version and four sizes, each after its length, then float32."""
        numbers = [n.to_bytes(4, "little").rstrip(b"\0") for n in (TENSOR_VERSION, rows, columns, 1, 1)]
        header = b"".join(bytes([len(number)]) + number for number in numbers)
        start = self._data.index(header, self._position) + len(header)
        values = np.frombuffer(self._data, "<f4", rows * columns, start).astype(np.float32)
        self._position = start + values.nbytes
        return torch.from_numpy(values).view(rows, columns)

    def convolution(self, channels: int, width: int, kernel: int, *, halves: bool) -> nn.Module:
        """The next convolution, with the affine layer after it folded in."""
        layer = nn.Conv2d(channels, width, kernel, stride=2 if halves else 1, padding=0 if halves else 1)
        values = self.matrix(layer.weight.numel() + width).flatten()
        scale, shift = self.matrix(2 * width).flatten().chunk(2)
        kernels = values[:-width].view_as(layer.weight) * scale[:, None, None, None]
        layer.load_state_dict({"weight": kernels, "bias": values[-width:] * scale + shift})
        return layer
