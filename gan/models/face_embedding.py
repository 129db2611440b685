"""Runs dlib's face recognition network in torch, where it is differentiable and ten times as fast on a CPU.

The weights are read from dlib's own file. This is not a general reader of that format: it knows where the
numbers of this one file are, and refuses any other.

The network was trained on crops from the brows to the chin. It recognises people only when it is shown that
part of an image, so callers that compare identities must pass a `Framing` that says where the face is in
their images.
"""

import hashlib
import importlib.util
from dataclasses import dataclass
from pathlib import Path

import numpy as np
import torch
from numpy.typing import NDArray
from torch import Tensor, nn
from torch.nn import functional

from facechain.gan.base.errors import CheckpointError, MissingPackageError
from facechain.gan.real_faces.datasets import HALF_RANGE, Pixels
from facechain.system.install_advice import install_advice

from .layers import RGB
from .published_weights import cached_weights_path

PACKAGE = "face_recognition_models"
FILE = "models/dlib_face_recognition_resnet_model_v1.dat"
SHA256 = "55533b28a95800a551ba546ba62fe69625c7e95a7061c338adffead08719da30"
SIDE = 150
MEAN_LEVELS = (122.782, 117.001, 104.298)
LEVELS = 256
STAGES = ((32, 3), (64, 4), (128, 3), (256, 3), (256, 1))
"""Channels and number of blocks in each stage of dlib's ResNet. Every stage but the first halves the side."""
DIMENSION = 128
TENSOR_VERSION = 2
IMAGES_AT_ONCE = 16


@dataclass(frozen=True, slots=True, kw_only=True)
class Framing:
    """The square region of an image that the face fills. `left`, `top` and `side` are fractions of the image's side."""

    name: str
    left: float
    top: float
    side: float


WHOLE_IMAGE = Framing(name="whole image", left=0.0, top=0.0, side=1.0)
"""The face region for images that the face fills completely, as in the FER2013 data set."""
CELEBA_CROP = Framing(name="CelebA crop", left=10 / 64, top=19 / 64, side=45 / 64)
"""Where the face is in a CelebA aligned image that was cropped to its central square.

It also fits the output of a generator that was trained on such images.
"""


class FaceEmbedding(nn.Module):
    """dlib's frozen face recogniser. It maps images (N, 3, R, R) in [-1, 1] to embeddings (N, 128).

    Args:
        framing: where the face is in each image.

    Raises:
        MissingPackageError: the weights are not installed.
        CheckpointError: the weights file has the wrong hash.
    """

    mean: Tensor
    projection: Tensor

    def __init__(self, framing: Framing = WHOLE_IMAGE) -> None:
        super().__init__()
        self.framing = framing
        weights = _Weights(weights_path())
        channels = STAGES[0][0]
        layers = [weights.convolution(RGB, channels, 7, halves=True), nn.MaxPool2d(3, 2), nn.ReLU()]
        self._stage_ends = set()
        for stage, (width, blocks) in enumerate(STAGES):
            for block in range(blocks):
                layers.append(_Block(weights, channels, width, halves=stage > 0 and block == 0))
                channels = width
            self._stage_ends.add(len(layers))
        self.body = nn.Sequential(*layers)
        self.register_buffer("projection", weights.matrix(channels, DIMENSION))
        self.register_buffer("mean", torch.tensor(MEAN_LEVELS)[:, None, None])
        self.requires_grad_(requires_grad=False).to(memory_format=torch.channels_last)

    def forward(self, images: Tensor) -> Tensor:
        """Return each image's face embedding. Images are first cropped to `self.framing` and scaled to `SIDE` pixels."""
        return self.features(images)[-1]

    def features(self, images: Tensor) -> list[Tensor]:
        """Return the feature maps after each of the network's `STAGES`, and last the embeddings."""
        size = round(SIDE / self.framing.side)
        top, left = (min(round(share * size), size - SIDE) for share in (self.framing.top, self.framing.left))
        large = functional.interpolate(images, size=size, mode="bicubic", antialias=True).clamp(-1, 1)
        shown = ((large[..., top : top + SIDE, left : left + SIDE] + 1) * HALF_RANGE - self.mean) / LEVELS
        state, maps = shown.contiguous(memory_format=torch.channels_last), []
        for depth, layer in enumerate(self.body, 1):
            state = layer(state)
            if depth in self._stage_ends:
                maps.append(state)
        return [*maps, state.mean(dim=(2, 3)) @ self.projection]

    @torch.inference_mode()
    def embed(self, images: Pixels) -> NDArray[np.float32]:
        """Return the face embeddings (N, 128) of any number of uint8 images (N, R, R, 3)."""
        points = np.empty((len(images), DIMENSION), dtype=np.float32)
        for start in range(0, len(images), IMAGES_AT_ONCE):
            part = torch.from_numpy(images[start : start + IMAGES_AT_ONCE].astype(np.float32))
            shown = part.permute(0, 3, 1, 2).to(self.mean.device) / HALF_RANGE - 1
            points[start : start + len(part)] = self(shown).cpu().numpy()
        return points


def weights_path() -> Path:
    """Return the path of dlib's face recognition weights, or raise `MissingPackageError` if they are missing.

    They are looked for in torch's cache, and then in the Python package face-recognition-models.
    """
    kept = cached_weights_path(Path(FILE).name)
    if kept.exists():
        return kept
    spec = importlib.util.find_spec(PACKAGE)  # importing it would need an old setuptools
    if spec is None or not spec.submodule_search_locations:
        raise MissingPackageError(
            f"the face embedding is not installed: found neither {kept} nor the `face-recognition-models` package",
            advice=install_advice("face"),
        )
    return Path(spec.submodule_search_locations[0]) / FILE


class _Block(nn.Module):
    def __init__(self, weights: _Weights, channels: int, width: int, *, halves: bool) -> None:
        super().__init__()
        self._halves = halves
        self.first = weights.convolution(channels, width, 3, halves=halves)
        self.second = weights.convolution(width, width, 3, halves=False)

    def forward(self, images: Tensor) -> Tensor:
        inner = self.second(functional.relu(self.first(images)))
        if self._halves:  # dlib zero-pads tensors of different shapes before adding them
            images = functional.avg_pool2d(images, 2)
            images = functional.pad(images, (0, 0, 0, 0, 0, inner.shape[1] - images.shape[1]))
            inner = functional.pad(inner, (0, images.shape[-1] - inner.shape[-1]) * 2)
        return functional.relu(images + inner)


class _Weights:
    """Reads the tensors of dlib's weights file one after another, from the input layer to the output."""

    def __init__(self, path: Path) -> None:
        self._data = path.read_bytes()
        self._position = 0
        digest = hashlib.sha256(self._data).hexdigest()
        if digest != SHA256:
            raise CheckpointError(
                f"{path} is not dlib's face embedding: its SHA-256 is {digest}, not {SHA256}"
            )

    def matrix(self, rows: int, columns: int = 1) -> Tensor:
        """Read the next matrix of this shape from dlib's weights file.

        In the file, a matrix starts with five length-prefixed integers: a format version and four dimensions.
        Its float32 values follow.
        """
        numbers = [n.to_bytes(4, "little").rstrip(b"\0") for n in (TENSOR_VERSION, rows, columns, 1, 1)]
        header = b"".join(bytes([len(number)]) + number for number in numbers)
        start = self._data.index(header, self._position) + len(header)
        values = np.frombuffer(self._data, "<f4", rows * columns, start).astype(np.float32)
        self._position = start + values.nbytes
        return torch.from_numpy(values).view(rows, columns)

    def convolution(self, channels: int, width: int, kernel: int, *, halves: bool) -> nn.Module:
        """Read the next convolution from dlib's weights file, and return it as a torch layer.

        The per-channel scale and shift that follow it in the file are merged into its weights. It maps
        `channels` channels to `width` channels. With `halves`, it has stride 2.
        """
        layer = nn.Conv2d(channels, width, kernel, stride=2 if halves else 1, padding=0 if halves else 1)
        values = self.matrix(layer.weight.numel() + width).flatten()
        scale, shift = self.matrix(2 * width).flatten().chunk(2)
        kernels = values[:-width].view_as(layer.weight) * scale[:, None, None, None]
        layer.load_state_dict({"weight": kernels, "bias": values[-width:] * scale + shift})
        return layer
