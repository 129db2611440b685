"""A discriminator that judges portraits by their tokens in a frozen vision transformer (ViT).

Each token has attended to the whole image. So this discriminator notices hair, ears and clothes that do not fit
together, which one on convolutional features lets pass (Sauer et al. 2022). The network is ViT-S/16, which learned
from ImageNet's labels (Steiner et al. 2021). It shares no weights with DINOv2, which measures the result.
"""

import math
from pathlib import Path
from typing import Final, cast

import torch
from torch import Tensor, nn
from torch.nn import functional

from .layers import activated, same_size
from .published_weights import FILE, PublishedWeights, cached_weights_path

REPOSITORY: Final = "timm/vit_small_patch16_224.augreg_in21k_ft_in1k"
"""The model's repository at huggingface.co. Its licence is Apache-2.0."""
LOCAL_FILE: Final = "vit-small-79c03c63.safetensors"
"""A file of this name in torch's cache takes the place of the download."""
WEIGHTS: Final = PublishedWeights(
    network="the vision transformer of the portrait discriminator",
    repository=REPOSITORY,
    revision="7e2c55630205e1266030f18370f4c6ed1a514b52",
    sha256="79c03c635cdfd798a364a9d8c4e5c0b7255b975ea2c9616046d4f77ab01435aa",
    by_hand=f"download {FILE} from huggingface.co/{REPOSITORY} and save it as {LOCAL_FILE} in "
    "$TORCH_HOME/hub/checkpoints (by default, $TORCH_HOME is ~/.cache/torch)",
)
INPUT_SIDE: Final = 112
"""The side of the images that portrait training shows to the network, in pixels."""
PATCH: Final = 16
WIDTH: Final = 384
STAGES: Final = 4
"""The tokens are read this many times: after every third block."""
_BLOCKS: Final = 12
_ATTENTION_HEADS: Final = 6
_NORM_EPSILON: Final = 1e-6
_DEVIATION_FLOOR: Final = 0.2
"""This share of the mean deviation is added to each channel's, so that a nearly constant channel is not amplified."""
_TIMM_NAMES: Final = {
    "ln_1.": "norm1.",
    "self_attention.in_proj_": "attn.qkv.",
    "self_attention.out_proj.": "attn.proj.",
    "ln_2.": "norm2.",
    "mlp.0.": "mlp.fc1.",
    "mlp.3.": "mlp.fc2.",
}
"""Maps torchvision's names for the layers of a block to those in the published file."""


def weights_file() -> Path:
    """Return the file that the user supplied, or else the downloaded one. The errors are those of `download`."""
    local = cached_weights_path(LOCAL_FILE)
    return local if local.exists() else WEIGHTS.download()


class FrozenTransformer(nn.Module):
    """ViT-S/16 for square images of `side` pixels.

    Raises:
        MissingPackageError: nothing is installed to download the weights with.
        CheckpointError: the download failed, or the file has the wrong hash.
    """

    positions: Tensor
    class_token: Tensor

    def __init__(self, side: int) -> None:
        from torchvision.models.vision_transformer import EncoderBlock

        super().__init__()
        weights = WEIGHTS.load(weights_file())
        with torch.device("meta"):  # draws no random numbers, and fills no memory
            self.embed = nn.Conv2d(3, WIDTH, PATCH, PATCH)
            self.blocks = nn.ModuleList(
                EncoderBlock(_ATTENTION_HEADS, WIDTH, 4 * WIDTH, 0.0, 0.0) for _ in range(_BLOCKS)
            )
            self.norm = nn.LayerNorm(WIDTH, _NORM_EPSILON)
        self.load_state_dict(
            {name: weights[_published_name(name)] for name in self.state_dict()}, assign=True
        )
        first, grid = weights["pos_embed"][:, :1], _as_maps(weights["pos_embed"][:, 1:])
        grid = functional.interpolate(grid, side // PATCH, mode="bicubic", antialias=True)
        self.register_buffer("positions", grid.flatten(2).mT)
        self.register_buffer("class_token", weights["cls_token"] + first)
        self.requires_grad_(requires_grad=False)

    def forward(self, images: Tensor) -> Tensor:
        """Return the tokens (STAGES, N, 1 + patches, WIDTH) of images in [-1, 1]. The class token comes first.

        They are normalised as the network's next layer would get them.
        """
        patches = self.embed(images).flatten(2).mT + self.positions
        tokens = torch.cat([self.class_token.expand(len(images), -1, -1), patches], dim=1)
        norms = [*(cast("nn.Module", block.ln_1) for block in self.blocks), self.norm]
        stages = []
        for depth, block in enumerate(self.blocks, 1):
            tokens = block(tokens)
            if depth % (_BLOCKS // STAGES) == 0:
                stages.append(norms[depth](tokens))
        return torch.stack(stages).float()


class TokenCritic(nn.Module):
    """Scores images of `INPUT_SIDE` pixels. Each stage has one head for the patches and one for the class token.

    The errors are those of `FrozenTransformer`.
    """

    mean: Tensor
    deviation: Tensor

    def __init__(self) -> None:
        super().__init__()
        # In a tuple, the frozen network stays out of the parameters and the checkpoints.
        self._frozen = (FrozenTransformer(INPUT_SIDE),)
        self.on_patches = nn.ModuleList(
            nn.Sequential(activated(nn.Conv2d(WIDTH, 128, 1)), same_size(128, 64), nn.Conv2d(64, 1, 1))
            for _ in range(STAGES)
        )
        self.on_class = nn.ModuleList(
            nn.Sequential(activated(nn.Linear(WIDTH, 128)), nn.Linear(128, 1)) for _ in range(STAGES)
        )
        self.register_buffer("mean", torch.zeros(STAGES, 1, 2, WIDTH))
        self.register_buffer("deviation", torch.ones(STAGES, 1, 2, WIDTH))

    @torch.no_grad()
    def calibrate(self, real: Tensor) -> None:
        """Measure the mean and the deviation of each channel on photographs, for the class token and the patches."""
        tokens = self._frozen[0].to(real.device)(real)
        for kind, part in enumerate((tokens[:, :, :1], tokens[:, :, 1:])):
            deviation, self.mean[:, 0, kind] = torch.std_mean(part, dim=(1, 2))
            self.deviation[:, 0, kind] = deviation + _DEVIATION_FLOOR * deviation.mean(dim=1, keepdim=True)

    def tokens(self, images: Tensor) -> Tensor:
        """Return the tokens of `FrozenTransformer`, standardised as `calibrate` found."""
        tokens: Tensor = self._frozen[0].to(images.device)(images)
        kinds = torch.arange(tokens.shape[2], device=tokens.device).clamp(max=1)
        return (tokens - self.mean[:, :, kinds]) / self.deviation[:, :, kinds]

    def forward(self, tokens: Tensor) -> list[Tensor]:
        """Return a map of scores from each head for the result of `tokens`, positive for real."""
        scores = []
        for stage, on_patches, on_class in zip(tokens, self.on_patches, self.on_class, strict=True):
            scores += [on_patches(_as_maps(stage[:, 1:])), on_class(stage[:, 0])[:, :, None, None]]
        return [part.float() for part in scores]


def _as_maps(patches: Tensor) -> Tensor:
    """Arrange the tokens (N, S * S, C) of a square image as feature maps (N, C, S, S)."""
    side = math.isqrt(patches.shape[1])
    return patches.mT.reshape(len(patches), -1, side, side)


def _published_name(name: str) -> str:
    for ours, theirs in _TIMM_NAMES.items():
        name = name.replace(ours, theirs)
    return name.replace("embed.", "patch_embed.proj.")
