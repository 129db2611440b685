"""What most tests of the producer share: one small trained generator."""

import shutil
from collections.abc import Iterator, Mapping, Sequence
from copy import deepcopy
from dataclasses import replace
from functools import cache
from pathlib import Path

import pytest
import torch

from facechain.gan.base.device import Device, open_device
from facechain.gan.base.errors import CheckpointError
from facechain.gan.base.plots import loss_curves
from facechain.gan.models import resnet_weights, vision_transformer
from facechain.gan.models.checkpoints import LoadedGenerator, load_generator
from facechain.gan.models.efficientnet import PooledFeatures
from facechain.gan.models.face_embedding import FaceEmbedding
from facechain.gan.models.presets import TINY
from facechain.gan.training import fine_tune_on_feature_sums, moment_matching, train_generator
from facechain.gan.training.train_generator import TrainingRun
from support.faces import made_faces


@pytest.fixture(autouse=True, scope="session")
def _one_drawing(tmp_path_factory: pytest.TempPathFactory) -> Iterator[None]:
    """Draw the losses of the first training alone, and give its picture to the others: a drawing takes as long as they do."""
    drawn = tmp_path_factory.mktemp("drawn") / "losses.png"

    def draw(stats: Sequence[Mapping[str, float]], path: Path) -> None:
        if not drawn.exists():
            loss_curves(stats, drawn)
        shutil.copyfile(drawn, path)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(train_generator, "loss_curves", draw)
        yield


@cache
def _built_once(network: type[torch.nn.Module], *arguments: int) -> torch.nn.Module:
    return network(*arguments)


@pytest.fixture
def _teachers_loaded_once(monkeypatch: pytest.MonkeyPatch) -> None:
    """Give each trainer its own copy of the pretrained networks, instead of reading their files again."""
    monkeypatch.setattr(moment_matching, "FaceEmbedding", lambda: deepcopy(_built_once(FaceEmbedding)))
    for module in (moment_matching, fine_tune_on_feature_sums):
        monkeypatch.setattr(
            module, "PooledFeatures", lambda side: deepcopy(_built_once(PooledFeatures, side))
        )


@pytest.fixture(scope="session")
def cpu() -> Device:
    torch.set_num_threads(1)
    return open_device("cpu", bf16=False)


@pytest.fixture(scope="session")
def run_folder(cpu: Device, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A finished run of the tiny preset."""
    folder = tmp_path_factory.mktemp("runs") / "tiny"
    faces = made_faces(people=12, per_person=3)
    TrainingRun(folder, config=replace(TINY, total_images=32), faces=faces, device=cpu).run()
    return folder


@pytest.fixture(scope="session")
def resnet_file() -> Path:
    """The published weights, downloaded once for a machine."""
    try:
        return resnet_weights.WEIGHTS.download()
    except CheckpointError as error:
        pytest.skip(str(error))


@pytest.fixture(scope="session")
def transformer_file() -> Path:
    """The weights that the portrait discriminator needs, downloaded once for a machine."""
    try:
        return vision_transformer.weights_file()
    except CheckpointError as error:
        pytest.skip(str(error))


@pytest.fixture
def loaded(run_folder: Path) -> LoadedGenerator:
    return load_generator(run_folder / "generator.safetensors")
