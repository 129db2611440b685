"""The commands of a producer on the stand-in for NVIDIA GPUs, and the choice of a device."""

from collections import Counter
from contextlib import closing
from dataclasses import replace

import numpy as np
import pytest
import torch
from torch import distributed

from facechain.cli.main import run
from facechain.gan.base.device import DeviceError, open_device
from facechain.gan.base.errors import ConfigError
from facechain.gan.base.provenance_records import read_stages
from facechain.gan.measuring.metrics.extractors import open_network
from facechain.gan.models.generators import onnx_generator, portraits_on_gpu
from facechain.gan.models.generators.load_generator import open_any_generator
from facechain.gan.producing.source import BatchSource
from facechain.gan.real_faces.datasets import open_dataset
from facechain.gan.research.portrait_training.run import PortraitRun, open_labels
from facechain.gan.training.distributed import open_group
from support.commands import output
from support.faces import made_faces, write_folder, write_zip
from support.onnx_generators import write_generator
from support.portrait_training import SMALL, detector_for, skin_coloured_faces
from support.pretend_cuda import A100, FULL, NEARLY_FULL, T4, TOO_OLD, pretend_cuda

MISTAKES = {
    "mixed operands": lambda card, host: card + host,
    "concatenation": lambda card, host: torch.cat([card * 2, host]),
    "two cards": lambda card, host: card + host.to("cuda:1"),
    "a module left behind": lambda card, _: torch.nn.Linear(2, 2)(card),
    "numpy": lambda card, _: card.numpy(),
    "asarray": lambda card, _: np.asarray(card[0]),
    "a generator of the host": lambda card, _: torch.randn(
        2, device=card.device, generator=torch.Generator()
    ),
}


@pytest.mark.parametrize("mistake", MISTAKES)
def test_the_stand_in_refuses_what_a_card_refuses(mistake):
    with pretend_cuda(A100, A100), pytest.raises((RuntimeError, TypeError), match=r"cuda"):
        MISTAKES[mistake](torch.ones(2, 2, device="cuda"), torch.ones(2, 2))


@pytest.fixture(scope="module")
def data(tmp_path_factory):
    return str(write_zip(made_faces(people=160, per_person=2), tmp_path_factory.mktemp("data") / "faces.zip"))


@pytest.mark.parametrize("card, precision", [(A100, "bfloat16"), (T4, "float32")])
def test_training_runs_on_the_card_and_uses_only_native_bfloat16(data, tmp_path, capsys, card, precision):
    arguments = ("--preset", "tiny", "--set", "bf16=true", "--images", "32")
    with pretend_cuda(card) as machine:
        output(capsys, "train", "--data", data, "--out", str(tmp_path), *arguments)
    assert set(machine.convolutions) == {"cuda:0"}
    assert machine.precisions[precision] > 0
    assert bool(machine.precisions["bfloat16"]) == (card is A100)


def test_a_filtered_batch_is_rendered_on_the_card_in_float32(data, run_folder, tmp_path, capsys, monkeypatch):
    # The sample for the framing check is drawn on the CPU, so that its result is the same on every device.
    sample = BatchSource.of_generator(*open_any_generator(run_folder)).sample()
    monkeypatch.setattr(BatchSource, "sample", lambda _: sample)
    reference = ("--reference", data, "--false-match-rate", "1e-4", "--holdout-share", "0.3")
    batch = ("--count", "8", "--clusters", "2", "--micro-batch", "8", "--seed", "1", "--no-submit")
    places = (
        "--generator",
        str(run_folder),
        "--out",
        str(tmp_path / "batch"),
        "--store",
        str(tmp_path / "store"),
    )
    with pretend_cuda() as machine:
        result = output(capsys, "produce", *reference, *batch, *places)
    assert (result["images"], result["filter"]) == (8, "top-1-similarity")
    assert (set(machine.convolutions), set(machine.precisions)) == ({"cuda:0"}, {"float32"})


def test_pytorch_draws_the_cpus_portraits_on_the_card(tmp_path, capsys):
    command = ("generate", "--count=5", "--micro-batch=1", "--seed=1")
    on_cpu = output(capsys, *command, "--device=cpu", f"--out={tmp_path}/cpu")
    with pretend_cuda(A100) as machine:
        on_card = output(capsys, *command, "--device=cuda", f"--out={tmp_path}/card")
    assert on_card["device"] == "cuda"
    assert set(machine.precisions) == {"tf32"}
    assert on_card["manifest_sha256"] == on_cpu["manifest_sha256"]


def test_portraits_do_without_cudnn_if_its_convolutions_round(tmp_path, capsys, monkeypatch):
    exact = portraits_on_gpu._OPERATORS["Conv"]

    def convolve(*inputs, **attributes):
        return exact(*inputs, **attributes) * (1.001 if torch.backends.cudnn.enabled else 1)

    monkeypatch.setitem(portraits_on_gpu._OPERATORS, "Conv", convolve)
    command = ("generate", "--count=1", "--micro-batch=1", "--seed=1")
    on_cpu = output(capsys, *command, "--device=cpu", f"--out={tmp_path}/cpu")
    with pretend_cuda(A100):
        on_card = output(capsys, *command, "--device=cuda", f"--out={tmp_path}/card")
    assert (on_card["device"], on_card["manifest_sha256"]) == ("cuda", on_cpu["manifest_sha256"])
    assert torch.backends.cudnn.enabled


def test_a_card_whose_portraits_differ_is_not_used(tmp_path, capsys, monkeypatch):
    monkeypatch.setitem(portraits_on_gpu._OPERATORS, "Round", torch.floor)
    monkeypatch.setattr(onnx_generator, "is_gpu_expected", lambda: True)
    command = ("generate", "--count=1", "--micro-batch=1", f"--out={tmp_path}")
    with pretend_cuda(A100):
        assert run([*command, "--device=cuda"]) == 3
        assert "portraits differ" in capsys.readouterr().err
        assert output(capsys, *command)["device"] == "cpu"


@pytest.mark.skipif(torch.cuda.is_available(), reason="it needs a machine without a GPU")
def test_portraits_wait_for_a_card_that_is_not_there_yet(tmp_path, capsys):
    command = ["generate", "--count=1", "--device=cuda"]
    codes = [
        run([*command, f"--generator={name}", f"--out={tmp_path}"]) for name in ("portraits", "celeba-32")
    ]
    assert codes[0] == codes[1]
    assert capsys.readouterr().err.count("found no CUDA device") == 2


def test_private_training_clips_in_full_precision(data, tmp_path, capsys, monkeypatch):
    pytest.importorskip("opacus")
    from facechain.gan.training.dp import step

    clipped_sum, precisions = step.clipped_sum, Counter()

    def watched(*arguments, **options):
        before = machine.precisions.copy()
        result = clipped_sum(*arguments, **options)
        precisions.update(machine.precisions - before)
        return result

    monkeypatch.setattr(step, "clipped_sum", watched)
    with pretend_cuda(A100) as machine:
        output(capsys, "train", f"--data={data}", f"--out={tmp_path}", "--preset=tiny", "--dp-epsilon=10")
    assert set(precisions) == {"float32"}
    assert machine.precisions["tf32"] > 0


def test_an_evaluation_runs_all_its_networks_on_the_card(data, run_folder, capsys, monkeypatch):
    monkeypatch.setattr(
        "facechain.gan.measuring.metrics.evaluate.measure_speed", lambda *_: []
    )  # it only renders, for seconds
    with pretend_cuda() as machine:
        output(
            capsys,
            "evaluate",
            "--generator",
            str(run_folder),
            "--data",
            data,
            "--count",
            "10",
            "--rounds",
            "2",
        )
    assert (set(machine.convolutions), set(machine.precisions)) == ({"cuda:0"}, {"float32"})


def test_an_onnx_generator_is_evaluated_although_only_torch_can_use_the_card(data, tmp_path, capsys):
    generator = str(write_generator(tmp_path / "generator.onnx", side=16))
    with pretend_cuda():
        result = output(
            capsys, "evaluate", "--generator", generator, "--data", data, "--count", "10", "--no-distances"
        )
    assert [speed["batch"] for speed in result["speed"]] == [1, 8, 64]


@pytest.mark.usefixtures("transformer_file")
def test_portraits_are_labelled_trained_and_exported_on_the_card(tmp_path):
    data = write_folder(skin_coloured_faces(30), tmp_path / "faces")
    faces, config = open_dataset(data, resolution=128), replace(SMALL, total_images=8)
    with pretend_cuda(T4) as machine:
        device = open_device("cuda", bf16=config.bf16)
        labels = open_labels(tmp_path / "run", data, faces, detector_for, device=device)
        training = PortraitRun(
            tmp_path / "run", faces=faces, labels=labels, config=config, device=device, holdout_share=0.4
        )
        with closing(training):
            assert training.run().generator.name == "generator.onnx"
    assert machine.convolutions.most_common(1)[0][0] == "cuda:0"


def test_a_feature_network_gives_the_same_features_on_a_card():
    name = "dlib-face"
    images = made_faces(people=2, per_person=1).images
    expected = open_network(name).features(images).pooled
    with pretend_cuda(A100) as machine:
        found = open_network(name, device=torch.device("cuda", 0)).features(images).pooled
    assert set(machine.convolutions) == {"cuda:0"}
    assert found == pytest.approx(expected, abs=1e-4)


def test_auto_skips_a_card_that_cannot_compute(run_folder, tmp_path, caplog):
    with pretend_cuda(TOO_OLD) as machine:
        assert run(["generate", "--generator", str(run_folder), "--count", "2", "--out", str(tmp_path)]) == 0
    assert set(machine.convolutions) == {"cpu"}
    assert "cannot use GPU 0 (CUDA error: no kernel image" in caplog.text
    assert ("device", "cpu") in read_stages(tmp_path / "stage.json")[-1].details
    with pretend_cuda(TOO_OLD, A100) as machine:
        device = open_device("auto", bf16=True)
    assert (device.torch_device, device.bf16, machine.current) == (torch.device("cuda", 1), True, 1)


@pytest.mark.parametrize(
    "card, device, advice",
    [
        (FULL, "cuda", "out of memory"),
        (NEARLY_FULL, "cuda", "--micro-batch"),
        (TOO_OLD, "cuda", "build of PyTorch"),
    ],
)
def test_a_full_or_unusable_card_gives_advice(tmp_path, capsys, card, device, advice):
    with pretend_cuda(card):
        assert (
            run(
                ["generate", "--generator=celeba-32", "--count=2", "--out", str(tmp_path), "--device", device]
            )
            == 5
        )
    text = capsys.readouterr().err.partition("error: ")[2]
    assert advice in text
    assert "--device cpu" in text


@pytest.fixture
def joined(monkeypatch):
    """Make this the process of local rank 1 on a second host. NCCL needs real cards, so its calls are only listed."""
    calls = []
    for name, value in {"RANK": "3", "WORLD_SIZE": "4", "LOCAL_RANK": "1"}.items():
        monkeypatch.setenv(name, value)
    monkeypatch.setattr(
        distributed, "init_process_group", lambda *given, **more: calls.append((*given, more))
    )
    monkeypatch.setattr(distributed, "destroy_process_group", lambda: None)
    return calls


def test_each_process_of_torchrun_selects_its_own_card(joined):
    with pretend_cuda(A100, T4) as machine, open_group(cuda=True) as group:
        assert machine.current == 1
        device = open_device("auto", bf16=True, number=group.local_rank)
    assert joined == [("nccl", {"device_id": device.torch_device})]
    assert (device.torch_device.index, device.bf16) == (1, False)


@pytest.mark.parametrize(
    "cards, error, text",
    [((A100,), ConfigError, "no GPU 1"), ((A100, TOO_OLD), DeviceError, "cannot use GPU 1")],
)
def test_a_process_of_torchrun_without_a_card_stops_before_it_joins(joined, cards, error, text):
    with pretend_cuda(*cards), pytest.raises(error, match=text), open_group(cuda=True):
        pass
    assert joined == []
