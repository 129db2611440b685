"""Classifiers that begin with ResNet-18."""

import sys
from dataclasses import replace

import huggingface_hub
import pytest
import torch
from safetensors.torch import load_file
from torchvision.models import resnet18

from facechain.cli.errors import ExitCode
from facechain.cli.main import run
from facechain.gan.base.errors import CheckpointError, ConfigError, MissingPackageError
from facechain.gan.models.expression.checkpoints import load_classifier
from facechain.gan.models.expression.config import FER_RESNET
from facechain.gan.models.expression.inference import views
from facechain.gan.models.expression.network import ExpressionClassifier, ResNetTrunk
from facechain.gan.models.resnet_weights import WEIGHTS
from facechain.gan.research.expression.training_run import ExpressionRun

SMALL = replace(
    FER_RESNET,
    classifier=replace(FER_RESNET.classifier, resolution=24, crop=22, enlarged=32, widths=(64, 128)),
    batch=16,
    total_images=320,
    warmup_images=16,
    small_crop=24,
    shift_pixels=1.0,
    erase_pixels=6,
)


def test_the_trunk_sees_a_grey_image_as_resnet_sees_it_in_colour(resnet_file):
    whole, trunk = resnet18().eval(), ResNetTrunk(3).eval()
    whole.load_state_dict(load_file(resnet_file))
    trunk.take(WEIGHTS.load(None))
    grey = torch.randn(2, 1, 48, 48, generator=torch.Generator().manual_seed(0))
    expected = torch.nn.Sequential(*list(whole.children())[:7])(grey.expand(-1, 3, -1, -1))
    torch.testing.assert_close(trunk(grey), expected, atol=1e-3, rtol=1e-3)


def test_a_run_learns_beyond_the_first_stage_and_resumes_without_the_file(
    resnet_file, expression_faces, cpu, tmp_path
):
    def start(name, file, *, resume=False):
        return ExpressionRun(
            tmp_path / name,
            config=SMALL,
            faces=expression_faces,
            device=cpu,
            resume=resume,
            resnet_weights=file,
        )

    whole = start("whole", resnet_file).run()
    assert whole.selection_accuracy > 0.8
    before, stages = load_file(resnet_file), load_classifier(whole.classifier).module.trunk[0].stages
    for name, value in stages[0].state_dict().items():
        assert torch.equal(value.half(), before[f"layer1.{name}"].half()), name
    assert not torch.equal(stages[1][0].conv1.weight.half(), before["layer2.0.conv1.weight"].half())

    stopped = start("parts", resnet_file)
    assert not stopped.run(stop=lambda: stopped.trainer.step == 2).finished
    resumed = start("parts", tmp_path / "gone", resume=True).run()
    assert resumed.classifier.read_bytes() == whole.classifier.read_bytes()


def test_other_weights_are_refused(expression_data, expression_run, tmp_path, capsys):
    other = expression_run / "expression.safetensors"
    words = [
        "--data",
        expression_data,
        "--out",
        tmp_path,
        "--preset",
        "fer-resnet",
        "--resnet-weights",
        other,
    ]
    assert run(["expression", "train", *map(str, words)]) == ExitCode.USAGE
    assert WEIGHTS.sha256 in capsys.readouterr().err


def test_without_a_download_the_message_names_the_other_way(monkeypatch, tmp_path):
    monkeypatch.setattr(huggingface_hub.constants, "HF_HUB_OFFLINE", True)
    monkeypatch.setattr(huggingface_hub.constants, "HF_HUB_CACHE", str(tmp_path))
    with pytest.raises(CheckpointError, match=r"cannot download.*--resnet-weights"):
        WEIGHTS.load(None)
    monkeypatch.setitem(sys.modules, "huggingface_hub", None)
    with pytest.raises(MissingPackageError, match=r"--resnet-weights.*'pretrained' extra"):
        WEIGHTS.load(None)


@pytest.mark.parametrize("side", [44, 65, 96])
def test_views_are_enlarged_and_the_head_knows_what_is_left_of_them(side):
    config = replace(FER_RESNET.classifier, enlarged=side)
    shown = torch.cat(views(torch.zeros(1, 1, 48, 48), config))
    assert shown.shape[1:] == (1, side, side)
    assert ExpressionClassifier(config).trunk(shown).shape[-1] == config.last_side


@pytest.mark.parametrize("changes", [{"stem": 32}, {"widths": (64, 96)}, {"enlarged": 43}, {"enlarged": 257}])
def test_shapes_that_cannot_be_are_refused(changes):
    with pytest.raises(ConfigError, match=next(iter(changes))):
        replace(FER_RESNET.classifier, **changes)
