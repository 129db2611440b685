"""Small models for Adobe's package: they stand in for the trained ones, which are to be had from Adobe alone.

Each of the 100 bits is in one field of a grid of ten by ten: whether its outer stripes are lighter than the inner ones.
"""

import hashlib
from pathlib import Path

import torch
import trustmark.trustmark as package
from torch import nn
from torch.nn.functional import adaptive_avg_pool2d, interpolate, relu

from facechain.media.watermark.trustmark import MODELS

MARGIN = 0.12
"""Of the stripes of a field, black being -1 and white 1."""

CONFIG = """
model:
  target: trustmark.model.TrustMark_Arch
  params:
    cover_key: image
    secret_key: secret
    secret_len: 100
    resolution: 256
    secret_encoder_config: {target: support.trustmarks.Encoder, params: {}}
    secret_decoder_config: {target: support.trustmarks.Decoder, params: {}}
    discriminator_config: {target: trustmark.model.Identity}
    loss_config: {target: trustmark.model.Identity}
    noise_config: {target: trustmark.model.Identity}
"""


def write_models(folder: Path, monkeypatch, *, margin: float = MARGIN) -> Path:
    """Write models, and have the package know their sums as those of the published ones."""
    folder.mkdir(exist_ok=True)
    config, *weights = MODELS
    (folder / config).write_text(CONFIG)
    for name in weights:
        torch.save({"state_dict": {"encoder.margin": torch.tensor(margin)}}, folder / name)
    for name in MODELS:
        digest = hashlib.md5((folder / name).read_bytes()).hexdigest()
        monkeypatch.setitem(package.MODEL_CHECKSUMS, name, digest)
    return folder


class Encoder(nn.Module):
    """Changes a picture as little as each bit needs."""

    def __init__(self, **_: object) -> None:
        super().__init__()
        self.register_buffer("margin", torch.tensor(0.0))

    def forward(self, cover: torch.Tensor, secret: torch.Tensor) -> torch.Tensor:
        signs = secret.reshape(-1, 1, 10, 10) * 2 - 1
        push = relu(self.margin - signs * _stripes(cover)) * signs / 2
        pattern = torch.tensor([1.0, -1.0, -1.0, 1.0], device=cover.device).repeat(10)
        return cover + interpolate(push.repeat_interleave(4, dim=3) * pattern, cover.shape[2:])


class Decoder(nn.Module):
    """Reads them again."""

    def __init__(self, **_: object) -> None:
        super().__init__()

    def forward(self, stego: torch.Tensor) -> torch.Tensor:
        return _stripes(stego).flatten(1)


def _stripes(picture: torch.Tensor) -> torch.Tensor:
    """Return by how much the outer stripes of each field are lighter than the inner ones."""
    means = adaptive_avg_pool2d(picture.mean(dim=1, keepdim=True), (10, 40)).unflatten(3, (10, 4))
    return (means[..., 0] + means[..., 3] - means[..., 1] - means[..., 2]) / 2
