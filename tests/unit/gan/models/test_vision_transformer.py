"""The frozen vision transformer of the portrait discriminator."""

import pytest
import torch
from sklearn.datasets import load_sample_image
from torch.nn import functional
from torchvision.models import ResNet18_Weights

from facechain.gan.base.errors import CheckpointError
from facechain.gan.models.vision_transformer import (
    INPUT_SIDE,
    LOCAL_FILE,
    WEIGHTS,
    FrozenTransformer,
    TokenCritic,
)


def flower(side):
    pixels = torch.tensor(load_sample_image("flower.jpg")[:, 107:534]).permute(2, 0, 1)[None]
    return functional.interpolate(pixels / 127.5 - 1, side, mode="bicubic", antialias=True)


@pytest.mark.parametrize("side, guesses", [(224, 1), (INPUT_SIDE, 5)])
def test_with_its_published_classifier_it_names_a_flower(transformer_file, side, guesses):
    """It learned at 224 pixels, so it is less sure at half that size."""
    weights = WEIGHTS.load(transformer_file)
    class_token = FrozenTransformer(side)(flower(side))[-1, 0, 0]
    best = functional.linear(class_token, weights["head.weight"], weights["head.bias"]).topk(guesses).indices
    assert "daisy" in [ResNet18_Weights.DEFAULT.meta["categories"][index] for index in best]


@pytest.mark.usefixtures("transformer_file")
def test_calibration_standardises_the_class_token_and_the_patches():
    critic = TokenCritic()
    images = torch.cat([flower(INPUT_SIDE).roll(20 * shift, 3) for shift in range(4)])
    critic.calibrate(images)
    tokens = critic.tokens(images)
    for part in (tokens[:, :, :1], tokens[:, :, 1:]):
        deviation, mean = torch.std_mean(part, dim=(1, 2))
        assert mean.abs().max() < 1e-3
        assert 0.7 < deviation.median() <= deviation.max() < 1


def test_a_local_file_takes_the_place_of_the_download_and_is_checked(tmp_path, monkeypatch):
    monkeypatch.setattr(torch.hub, "get_dir", lambda: tmp_path)
    (tmp_path / "checkpoints").mkdir()
    (tmp_path / "checkpoints" / LOCAL_FILE).write_bytes(b"another file")
    with pytest.raises(CheckpointError, match=f"{LOCAL_FILE} does not match model.safetensors"):
        FrozenTransformer(INPUT_SIDE)
