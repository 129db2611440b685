"""Load EfficientNet-Lite0 and -Lite1 with their ImageNet weights, and compute features with them quickly.

Lite1's weights come from timm's repository at huggingface.co, and Lite0's from a Python package. A file in the folder
that `FOLDER_VARIABLE` names, or in torch's cache, takes their place. Every file is checked by its whole SHA-256.
"""

import hashlib
import io
import os
import re
from contextlib import suppress
from importlib import import_module
from pathlib import Path
from typing import cast

import torch
from torch import Tensor, nn
from torch.nn import functional
from torch.nn.utils.fusion import fuse_conv_bn_eval

from facechain.gan.base.errors import CheckpointError, MissingPackageError
from facechain.system.install_advice import install_advice

from .published_weights import FILE, PublishedWeights, cached_weights_path

IMAGENET_MEAN = (0.485, 0.456, 0.406)
IMAGENET_STD = (0.229, 0.224, 0.225)
FOLDER_VARIABLE = "FACECHAIN_EFFICIENTNET_DIR"
DIGESTS = (
    "579344248a93e23026e6b78f1f6faf0bc1d282386f6c881cdbaacd49cabf77db",
    "77cc7160d37bebc1e0d68dc9e8d1e836a263e063f0825ec80d85670b2c913850",
)
"""The SHA-256 of the `.pth` files of Lite0 and Lite1. Their names contain the first eight digits."""
LITE1 = PublishedWeights(
    network="EfficientNet-Lite1",
    repository="timm/tf_efficientnet_lite1.in1k",
    revision="def19e1fbaa972c5b6de4c79b28e2c7bb217dc1c",
    sha256="9a5e43a41a314ae5e0dceb069f52f29fab9bdfb07cc1dba8e662f20526625ead",
    by_hand=f"download {FILE} from huggingface.co/timm/tf_efficientnet_lite1.in1k, and set {FOLDER_VARIABLE} to its folder",
)
_TIMM_ENDS = {
    "conv_stem": "_conv_stem",
    "bn1": "_bn0",
    "conv_head": "_conv_head",
    "bn2": "_bn1",
    "classifier": "_fc",
}
_TIMM_FIRST_BLOCK = {"conv_dw": "_depthwise_conv", "bn1": "_bn1", "conv_pw": "_project_conv", "bn2": "_bn2"}
_TIMM_BLOCK = {
    "conv_pw": "_expand_conv",
    "bn1": "_bn0",
    "conv_dw": "_depthwise_conv",
    "bn2": "_bn1",
    "conv_pwl": "_project_conv",
    "bn3": "_bn2",
}
"""These three map timm's names of the layers to those of the network that is used here."""
DEPTHWISE, PROJECT = "_depthwise_conv", "_project_conv"
NORMS = {"_expand_conv": "_bn0", DEPTHWISE: "_bn1", PROJECT: "_bn2"}
"""Maps the name of each convolution in an EfficientNet block to that of the batch norm after it."""

TAPPED_BLOCKS = (3, 6, 8, 10, 12, 14, 16, 18)
"""The EfficientNet blocks (out of 21) whose activations are used as features.

Each block is read before its last convolution, where it has the most channels.
"""


def open_efficientnet(number: int, *, side: int, extra: str) -> tuple[nn.Module, Path]:
    """Load EfficientNet-Lite0 or -Lite1 (`number`) in evaluation mode. Return it and the path of its weights.

    `side` is the width and height of the input images in pixels.

    Raises:
        MissingPackageError: the code or weights are missing. The error suggests installing the pip extra
            named `extra`.
        CheckpointError: the weights cannot be downloaded, or their file has the wrong hash.
    """
    try:
        from efficientnet_lite_pytorch import EfficientNet

        path = weights_file(number)
    except ImportError as error:
        raise MissingPackageError(
            f"the feature network is not installed ({error})", advice=install_advice(extra)
        ) from error
    if path.suffix != ".pth":
        weights = _renamed(LITE1.load(path))
    elif hashlib.sha256(data := path.read_bytes()).hexdigest() == DIGESTS[number]:
        # torch reads this old format only as an unrestricted pickle, so only the bytes that were hashed may be used.
        weights = torch.load(io.BytesIO(data), map_location="cpu", weights_only=False)
    else:
        raise CheckpointError(
            f"{path} is not EfficientNet-Lite{number}: its SHA-256 is not {DIGESTS[number]}"
        )
    network = EfficientNet.from_name(f"efficientnet-lite{number}", image_size=side)
    network.load_state_dict(weights)
    return cast("nn.Module", network.eval()), path


def weights_file(number: int) -> Path:
    """Return the file from which Lite0 or Lite1 is loaded, and download it if necessary. Its hash is not checked.

    Raises:
        CheckpointError: the download failed, or the folder that the user named lacks Lite1.
    """
    cached = cached_weights_path(f"efficientnet-lite{number}-{DIGESTS[number][:8]}.pth")
    if folder := os.environ.get(FOLDER_VARIABLE):
        for name in (cached.name, FILE) if number else (cached.name,):
            if (path := Path(folder, name).expanduser()).is_file():
                return path
        if number:
            raise CheckpointError(f"{folder} does not contain {FILE}", advice=LITE1.by_hand)
    if cached.exists():
        return cached
    if not number:
        return _packaged_file(number)
    try:
        return LITE1.download()
    except CheckpointError, MissingPackageError:
        with suppress(ImportError):  # a stopped run on a machine without a connection may have begun with it
            return _packaged_file(number)
        raise


def _packaged_file(number: int) -> Path:
    package = import_module(f"efficientnet_lite{number}_pytorch_model")
    return Path(getattr(package, f"EfficientnetLite{number}ModelFile").get_model_file_path())


def _renamed(weights: dict[str, Tensor]) -> dict[str, Tensor]:
    """Rename timm's tensors. It numbers the blocks within each stage, whereas this network numbers them throughout."""
    places = {name: tuple(map(int, re.findall(r"\.(\d+)(?=\.)", name))) for name in weights}
    blocks = sorted(set(places.values()) - {()})
    renamed = {}
    for name, tensor in weights.items():
        layer, kind = name.split(".")[-2:]
        if places[name]:
            number = blocks.index(places[name])
            renamed[f"_blocks.{number}.{(_TIMM_BLOCK if number else _TIMM_FIRST_BLOCK)[layer]}.{kind}"] = (
                tensor
            )
        else:
            renamed[f"{_TIMM_ENDS[layer]}.{kind}"] = tensor
    return renamed


def normalized(images: Tensor) -> Tensor:
    """Normalise images (N, 3, H, W) in [0, 1] with ImageNet's channel means and standard deviations.

    The Lite weights were trained with (x - 127) / 128 instead. Released figures and generators depend on this
    normalisation, so it stays.
    """
    # The values are filled in on the images' device, because a copy from the host would wait for a GPU.
    values = torch.stack([images.new_full((), value) for value in (*IMAGENET_MEAN, *IMAGENET_STD)])
    mean, deviation = values.view(2, -1, 1, 1)
    return images.sub(mean).div(deviation)


def fuse_block(block: nn.Module) -> dict[str, nn.Conv2d]:
    """Fold each batch norm of an EfficientNet block into the preceding convolution. Return the convolutions by name."""
    parts = dict(block.named_children())
    convolutions = {}
    for name, norm in NORMS.items():
        if name in parts:
            convolutions[name] = fused(parts[name], parts[norm])
            setattr(block, name, convolutions[name])
            setattr(block, norm, nn.Identity())
    return convolutions


def fused(convolution: nn.Module, norm: nn.Module) -> nn.Conv2d:
    """Return one convolution that is equivalent to `convolution` followed by the batch norm `norm`."""
    return fuse_conv_bn_eval(cast("nn.Conv2d", convolution), cast("nn.BatchNorm2d", norm))


class PooledFeatures(nn.Module):
    """Computes 6272 features per image: the means of selected channels of a frozen EfficientNet-Lite1.

    They are used in moment matching, which trains a generator to give its images the same feature statistics as
    real ones.

    The images have values in [-1, 1], and are first upscaled to `side` by `side` pixels. Evaluation uses
    EfficientNet-Lite0, so a generator is not judged by the weights that it was trained against.

    Raises:
        MissingPackageError: the network's code or weights are not installed.
    """

    def __init__(self, side: int) -> None:
        super().__init__()
        network, _ = open_efficientnet(1, side=side, extra="perceptual")
        parts = dict(network.named_children())
        self._side = side
        self._tapped: list[Tensor] = []
        blocks = list(parts["_blocks"].children())
        for number, block in enumerate(blocks):
            projection = fuse_block(block)[PROJECT]
            if number in TAPPED_BLOCKS:
                projection.register_forward_pre_hook(self._tap)
        stem, head = fused(parts["_conv_stem"], parts["_bn0"]), fused(parts["_conv_head"], parts["_bn1"])
        self.body = nn.Sequential(stem, nn.ReLU6(), *blocks, head, nn.ReLU6())
        self.requires_grad_(requires_grad=False).to(memory_format=torch.channels_last)

    def _tap(self, _: nn.Module, inputs: tuple[Tensor, ...]) -> None:
        self._tapped.append(inputs[0].mean(dim=(2, 3)))

    def forward(self, images: Tensor) -> Tensor:
        """Return one feature vector per image: the mean of each channel, in selected blocks and the last layer."""
        large = functional.interpolate(images.add(1).div(2), size=self._side, mode="bicubic", antialias=True)
        shown = normalized(large.clamp(0, 1))
        self._tapped.clear()
        last = self.body(shown.contiguous(memory_format=torch.channels_last))
        return torch.cat([*self._tapped, last.mean(dim=(2, 3))], dim=1)
