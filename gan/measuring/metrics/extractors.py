"""The pretrained networks whose features the metrics use. Results of different networks are not comparable.

A Fréchet distance is called FID only if it was measured with the standard Inception-v3 weights. Those weights
are read from a given path or from torch's cache, and are never downloaded. The same network with torchvision's weights
is `inception-torchvision`.
"""

import hashlib
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Protocol

import numpy as np
import torch
from numpy.typing import NDArray
from PIL import Image

from facechain.gan.base.device import CPU, full_precision
from facechain.gan.base.errors import ConfigError, MissingPackageError
from facechain.gan.models import face_embedding
from facechain.gan.models.efficientnet import IMAGENET_MEAN, IMAGENET_STD
from facechain.gan.models.published_weights import cached_weights_path
from facechain.gan.models.resnet_weights import WEIGHTS as RESNET_WEIGHTS
from facechain.gan.real_faces.datasets import Pixels
from facechain.system.install_advice import install_advice

from . import dinov2, inception_torchvision
from .frechet import BATCH, GPU_BATCH, INPUT_SIDE, batches_on, extract_features, open_extractor
from .frechet import RESIZER as EFFICIENTNET_RESIZER

EFFICIENTNET = "efficientnet-lite0"
INCEPTION = "inception"
DLIB_FACE = "dlib-face"
RESNET18 = "resnet18"
DINOV2 = "dinov2"
INCEPTION_TORCHVISION = "inception-torchvision"
NAMES = (EFFICIENTNET, INCEPTION, DLIB_FACE, RESNET18, DINOV2, INCEPTION_TORCHVISION)

CANONICAL_INCEPTION = "6726825d0af5f729cebd5821db510b11b1cfad8faad88a03f1befd49fb9129b2"
"""The SHA-256 of the standard Inception-v3 weights file, with which FID is defined.

The file is torch-fidelity's conversion of the 2015 TensorFlow weights.
"""
INCEPTION_FILE = "weights-inception-2015-12-05-6726825d.pth"
INCEPTION_URL = f"https://github.com/toshas/torch-fidelity/releases/download/v0.2.0/{INCEPTION_FILE}"
INCEPTION_RESIZER = "tensorflow1-bilinear-299"
INCEPTION_BATCH = 32
DLIB_SIDE = face_embedding.SIDE
DLIB_RESIZER = "pillow-bicubic-150"
CPU_BATCH = 8
"""Number of images per forward pass on a CPU for dlib's face recognition, ResNet-18 and DINOv2."""

Floats = NDArray[np.float64]
OnImages = Callable[[int], object]


@dataclass(frozen=True, slots=True, kw_only=True)
class Features:
    """A feature network's output for N images."""

    pooled: Floats
    """One feature vector per image, with shape (N, D)."""
    logits: Floats | None = None
    """Class logits (N, C) for the Inception score, if the network is a classifier."""


class FeatureNetwork(Protocol):
    """A pretrained network that maps images to feature vectors for evaluation."""

    name: str
    """The network's name as it appears in metric names, such as `fd_NAME`."""
    canonical: bool
    """Whether this is the standard Inception network, whose metrics may be called FID, KID and Inception score."""
    resizer: str
    weights_sha256: str

    def features(self, images: Pixels, on_images: OnImages = ...) -> Features:
        """Return the features of (N, H, W, 3) uint8 images."""


def open_network(
    name: str,
    *,
    inception_weights: Path | None = None,
    resnet_weights: Path | None = None,
    dinov2_weights: Path | None = None,
    device: torch.device = CPU,
    torchvision_weights: Path | None = None,
) -> FeatureNetwork:
    """Load the pretrained feature network `name`, which must be one of `NAMES`, onto `device`.

    Raises:
        ConfigError: the name is unknown, or the network's package or weights are missing.
    """
    if name == EFFICIENTNET:
        return EfficientNetLite0(device)
    if name == INCEPTION:
        return InceptionV3(inception_weights or _cached_inception(), device)
    if name == INCEPTION_TORCHVISION:
        return TorchvisionInceptionV3(torchvision_weights, device)
    if name == DLIB_FACE:
        return DlibFace(device)
    if name == RESNET18:
        return ResNet18(resnet_weights, device)
    if name == DINOV2:
        return Dinov2Small(dinov2_weights, device)
    raise ConfigError(f"unknown feature network {name}", advice=f"choose one of {', '.join(NAMES)}")


class EfficientNetLite0:
    """Computes 1280 features per image with EfficientNet-Lite0, whose ImageNet weights are installed from PyPI."""

    name = "efficientnet_lite0"
    canonical = False
    resizer = EFFICIENTNET_RESIZER

    def __init__(self, device: torch.device = CPU) -> None:
        self._extractor = open_extractor(device)
        self.weights_sha256 = self._extractor.weights_sha256

    def features(self, images: Pixels, on_images: OnImages = lambda _: None) -> Features:
        """Return a vector of 1280 features for each image."""
        return Features(pooled=extract_features(self._extractor, images, on_images=on_images))


class InceptionV3:
    """The 2015 Inception-v3 network from torch-fidelity, which outputs 2048 features and 1008 class logits.

    Raises:
        ConfigError: the weights file is missing or for another network, or torch-fidelity is not installed.
    """

    resizer = INCEPTION_RESIZER

    def __init__(self, weights: Path, device: torch.device = CPU) -> None:
        self.weights_sha256 = _digest(weights)
        self.canonical = self.weights_sha256 == CANONICAL_INCEPTION
        self.name = "inception" if self.canonical else f"inception_{self.weights_sha256[:8]}"
        self._module, self._device = _load_inception(weights, is_known=self.canonical).to(device), device

    def features(self, images: Pixels, on_images: OnImages = lambda _: None) -> Features:
        """Return the pooled features (N, 2048) and logits (N, 1008)."""
        batches = batches_on(self._device, images, cpu_batch=INCEPTION_BATCH)
        return _with_logits(lambda batch: self._module(batch.contiguous()), batches, self._device, on_images)


class TorchvisionInceptionV3:
    """Inception-v3 with torchvision's weights, which outputs 2048 features and 1000 class logits.

    Raises:
        ExplainedError: see `open_inception`.
    """

    name = "inception_torchvision"
    canonical = False
    resizer = inception_torchvision.RESIZER

    def __init__(self, weights: Path | None, device: torch.device = CPU) -> None:
        self._network, self._device = inception_torchvision.open_inception(weights, device), device
        self.weights_sha256 = inception_torchvision.WEIGHTS.sha256

    def features(self, images: Pixels, on_images: OnImages = lambda _: None) -> Features:
        """Return the pooled features (N, 2048) and logits (N, 1000)."""
        batches = batches_on(self._device, images, cpu_batch=BATCH)
        return _with_logits(self._network, batches, self._device, on_images)


class DlibFace:
    """dlib's face recognition network, which gives 128 features for each whole, uncropped image.

    The features are used only to compute quality metrics, not to identify anyone.

    Raises:
        ConfigError: its weights are not installed.
    """

    name = "dlib_face"
    canonical = False
    resizer = DLIB_RESIZER

    def __init__(self, device: torch.device = CPU) -> None:
        self._module, self._device = face_embedding.FaceEmbedding().to(device), device
        self.weights_sha256 = face_embedding.SHA256

    def features(self, images: Pixels, on_images: OnImages = lambda _: None) -> Features:
        """Return dlib's face embedding (N, 128) of each whole image, without cropping it to the face first."""
        return _enlarged_features(
            lambda part: self._module(part * 2 - 1), images, DLIB_SIDE, self._device, on_images
        )


class ResNet18:
    """Computes 512 features per image with ResNet-18, pretrained on ImageNet.

    No training preset uses this network, so it is an independent judge of a generator.

    Raises:
        ExplainedError: see `PublishedWeights.load`.
    """

    name = RESNET18
    canonical = False
    resizer = f"pillow-bicubic-{INPUT_SIDE}"
    weights_sha256 = RESNET_WEIGHTS.sha256

    def __init__(self, weights: Path | None, device: torch.device = CPU) -> None:
        from torchvision.models import resnet18
        from torchvision.transforms import Normalize

        network = resnet18()
        network.load_state_dict(RESNET_WEIGHTS.load(weights))
        network.fc = torch.nn.Identity()
        self._module = torch.nn.Sequential(Normalize(IMAGENET_MEAN, IMAGENET_STD), network)
        self._module.eval().to(device).to(memory_format=torch.channels_last)
        self._device = device

    def features(self, images: Pixels, on_images: OnImages = lambda _: None) -> Features:
        """Return a vector of 512 features for each image."""
        return _enlarged_features(self._module, images, INPUT_SIDE, self._device, on_images)


class Dinov2Small:
    """Computes 384 features per image with DINOv2-small, a self-supervised vision transformer.

    Training never uses this network, so it is an independent judge of a generator.

    Raises:
        ExplainedError: see `open_dinov2`.
    """

    name = DINOV2
    canonical = False
    resizer = f"pillow-bicubic-{INPUT_SIDE}"
    weights_sha256 = dinov2.SHA256[dinov2.WEIGHTS_FILE]

    def __init__(self, folder: Path | None, device: torch.device = CPU) -> None:
        self._class_tokens, self._device = dinov2.open_dinov2(folder, device), device

    def features(self, images: Pixels, on_images: OnImages = lambda _: None) -> Features:
        """Return the features (N, 384). They are the transformer's class token, which summarises a whole image."""
        return _enlarged_features(self._class_tokens, images, INPUT_SIDE, self._device, on_images)


@torch.inference_mode()
def _with_logits(
    network: Callable[[torch.Tensor], Sequence[torch.Tensor]],
    batches: Iterable[torch.Tensor],
    device: torch.device,
    on_images: OnImages,
) -> Features:
    """Return the features and the logits, which `network` computes in that order."""
    pooled, logits = [], []
    for batch in batches:
        with full_precision(device):
            outputs = network(batch)
        pooled.append(outputs[0].cpu().double().numpy())
        logits.append(outputs[1].cpu().double().numpy())
        on_images(len(batch))
    return Features(pooled=np.concatenate(pooled), logits=np.concatenate(logits))


@torch.inference_mode()
def _enlarged_features(
    network: Callable[[torch.Tensor], torch.Tensor],
    images: Pixels,
    side: int,
    device: torch.device,
    on_images: OnImages,
) -> Features:
    """Resize images to `side` pixels, scale their values to [0, 1], and return the features that `network` computes."""
    batches, size = [], CPU_BATCH if device == CPU else GPU_BATCH
    for start in range(0, len(images), size):
        large = [
            np.asarray(Image.fromarray(image).resize((side, side), Image.Resampling.BICUBIC))
            for image in images[start : start + size]
        ]
        batch = torch.from_numpy(np.stack(large)).to(device).permute(0, 3, 1, 2)
        with full_precision(device):
            batches.append(network(batch / 255).cpu().double().numpy())
        on_images(len(large))
    return Features(pooled=np.concatenate(batches))


def _cached_inception() -> Path:
    path = cached_weights_path(INCEPTION_FILE)
    if not path.exists():
        raise ConfigError(
            f"the canonical Inception weights are not at {path}, and facechain does not download them",
            advice=f"download {INCEPTION_URL} and pass it with --inception-weights PATH, or use --network "
            f"{INCEPTION_TORCHVISION}, whose results are reported under different metric names",
        )
    return path


def _load_inception(weights: Path, *, is_known: bool) -> torch.nn.Module:
    try:
        from torch_fidelity.feature_extractor_inceptionv3 import FeatureExtractorInceptionV3
    except ImportError as error:
        raise MissingPackageError(
            f"torch-fidelity is not installed ({error})", advice=install_advice("evaluation")
        ) from error
    try:
        # This rejects pickled code, which torch-fidelity would run. It would also reject the standard file's old format.
        if not is_known:
            torch.load(weights, map_location="cpu", weights_only=True)
        module: torch.nn.Module = FeatureExtractorInceptionV3(
            "inception", ["2048", "logits_unbiased"], feature_extractor_weights_path=str(weights)
        )
    except Exception as error:  # torch raises a dozen unrelated types for a damaged file
        first = str(error).splitlines()[0] if str(error) else type(error).__name__
        raise ConfigError(
            f"{weights} does not contain Inception weights ({first:.300})", advice=f"use {INCEPTION_FILE}"
        ) from error
    return module


def _digest(path: Path) -> str:
    try:
        with path.open("rb") as file:
            return hashlib.file_digest(file, "sha256").hexdigest()
    except OSError as error:
        raise ConfigError(f"cannot read the weights {path}: {error.strerror}") from error
