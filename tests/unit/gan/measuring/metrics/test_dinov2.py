from pathlib import Path

import numpy as np
import pytest
import torch
from PIL import Image

from facechain.gan.base.errors import CheckpointError
from facechain.gan.measuring.metrics import dinov2
from facechain.gan.measuring.metrics.extractors import open_network
from support.faces import made_faces


@pytest.fixture(scope="module")
def folder() -> Path:
    try:
        return dinov2._download()
    except CheckpointError as error:
        pytest.skip(str(error))


def test_the_features_are_the_class_token_of_the_published_network(folder: Path) -> None:
    from transformers import AutoModel

    images = made_faces(people=1, per_person=1).images
    large = np.asarray(Image.fromarray(images[0]).resize((224, 224), Image.Resampling.BICUBIC)) / 255
    shown = torch.from_numpy((large - (0.485, 0.456, 0.406)) / (0.229, 0.224, 0.225)).permute(2, 0, 1).float()
    with torch.no_grad():
        expected = AutoModel.from_pretrained(folder)(shown[None]).last_hidden_state[:, 0]
    network = open_network("dinov2")
    np.testing.assert_allclose(network.features(images).pooled, expected.numpy(), atol=1e-3)
    assert (network.name, network.canonical) == ("dinov2", False)


def test_no_gradient_passes_through_it(folder: Path) -> None:
    tokens = dinov2.open_dinov2(folder)(torch.rand(1, 3, 28, 28, requires_grad=True))
    assert tokens.shape == (1, 384)
    assert not tokens.requires_grad


def test_missing_and_other_files_are_refused(tmp_path: Path) -> None:
    with pytest.raises(CheckpointError, match=r"cannot read .*config\.json"):
        open_network("dinov2", dinov2_weights=tmp_path)
    (tmp_path / "config.json").write_text("{}")
    with pytest.raises(CheckpointError, match=r"does not match config\.json from facebook/dinov2-small"):
        open_network("dinov2", dinov2_weights=tmp_path)
