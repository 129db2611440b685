"""A GPU that is full, late or reset ends a command with a code after which the shipped units restart."""

import configparser
import itertools
import shutil
from pathlib import Path

import pytest
import torch

from facechain.cli.errors import report
from facechain.cli.main import run
from facechain.gan.base import device
from facechain.system import gpus
from support.cluster_charts import skip_cluster_files
from support.onnx_generators import write_generator
from support.pretend_onnx_cuda import pretend_onnx_cuda

pytestmark = pytest.mark.slow

RESTARTED = 5
OPTIONS = ("--generator=g.onnx", "--count=8", "--micro-batch=2", "--out=out")
SERVICE = ("produce", *OPTIONS, "--batches=1", "--no-submit", "--clusters=1", "--data-dir=data")
FULL = "Failed to allocate memory for requested buffer of size 1048576"
ONNX_TROUBLES = {
    FULL: "out of memory",
    "CUDA failure 2: out of memory ; GPU=0": "lower --micro-batch",
    "CUDA failure 100: no CUDA-capable device is detected ; GPU=-1": "no CUDA-capable device",
    f"{'while running a Conv node ' * 20} CUDA failure 999: unknown error ; GPU=0": "999: unknown error",
    "CUDNN failure 5000: CUDNN_STATUS_EXECUTION_FAILED ; GPU=0": "nvidia-smi",
}


@pytest.fixture(autouse=True)
def _generator(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    skip_cluster_files(monkeypatch)
    write_generator(tmp_path / "g.onnx")


def failing_card(message, *, from_use):
    """Return a card that fails from this use on. Use 0 loads the generator, and use 1 is the trial."""
    uses = itertools.count()

    def use(compute=lambda _: None, inputs=None):
        if next(uses) >= from_use:
            raise RuntimeError(message)
        return compute(inputs)

    return pretend_onnx_cuda(on_load=use, on_run=use)


@pytest.mark.parametrize("name", ["facechain.service", "facechain-producer.service"])
def test_the_units_restart_after_trouble_but_not_after_a_misspelt_device(name):
    unit = configparser.ConfigParser(strict=False, interpolation=None)
    unit.read(Path(__file__).parents[3] / "docker" / name)
    final = set(map(int, unit["Service"]["RestartPreventExitStatus"].split()))
    assert RESTARTED not in final
    assert run([*SERVICE, "--device=cdua"]) in final


@pytest.mark.parametrize("command", [("generate", *OPTIONS), SERVICE], ids=["generate", "produce"])
@pytest.mark.parametrize("use", [0, 1, 3], ids=["load", "trial", "mid-run"])
def test_trouble_of_onnx_runtime_is_no_wrong_option(command, use, capsys):
    for message, words in ONNX_TROUBLES.items():
        with failing_card(message, from_use=use):
            assert run([*command, "--device=cuda", f"--out={len(message)}"]) == RESTARTED
        assert words in capsys.readouterr().err


def test_a_micro_batch_that_the_generator_cannot_take_stays_a_wrong_option(capsys):
    with failing_card("The input tensor cannot be reshaped to the requested shape", from_use=1):
        assert run([*SERVICE, "--device=cuda"]) == 3
    assert "cannot be reshaped" in capsys.readouterr().err


def test_a_restarted_producer_generates_only_what_the_full_card_left(capsys):
    with failing_card(FULL, from_use=5):
        assert run(SERVICE) == RESTARTED
    with failing_card(FULL, from_use=3):
        assert run(SERVICE) == 0
    assert "continuing the stopped run" in capsys.readouterr().err
    assert len(list(Path("out/batch-000001/images").iterdir())) == 8


@pytest.mark.parametrize(
    "message",
    [
        "CUDA error: unspecified launch failure",
        "CUDA error: unknown error",
        "CUDA error: CUDA-capable device(s) is/are busy or unavailable",
        "CUDA error: system not yet initialized",
        "cuDNN error: CUDNN_STATUS_EXECUTION_FAILED",
        "No CUDA GPUs are available",
    ],
)
def test_an_outage_in_pytorch_is_not_called_a_bug(message, capsys):
    assert report(RuntimeError(message)) == RESTARTED
    assert "nvidia-smi" in capsys.readouterr().err


@pytest.mark.parametrize("is_built, words", [(True, "nvidia-smi"), (False, "no CUDA support")])
def test_a_card_that_pytorch_cannot_see_is_reported(monkeypatch, caplog, capsys, is_built, words):
    monkeypatch.setattr(torch.cuda, "is_available", lambda: False)
    monkeypatch.setattr(torch.backends.cuda, "is_built", lambda: is_built)
    monkeypatch.setattr(gpus, "CONTROL_DEVICE", Path("nvidiactl"))
    gpus.CONTROL_DEVICE.touch()
    device._warn_once_of_unseen_gpu.cache_clear()
    for name, visible, warnings in (("cpu", "0", 0), ("auto", "", 0), ("auto", "0", 1), ("auto", "0", 1)):
        monkeypatch.setenv("CUDA_VISIBLE_DEVICES", visible)
        assert device.open_device(name, bf16=False).torch_device == device.CPU
        assert caplog.text.count(words) == warnings
    assert run([*SERVICE, "--generator=celeba-32", "--device=cuda"]) == RESTARTED
    assert "seems to have a GPU" in capsys.readouterr().err.partition("error:")[2]


def test_the_advice_to_lower_the_micro_batch_of_a_stopped_run_works(capsys):
    once = [word for word in SERVICE if word != "--batches=1"]
    with failing_card(FULL, from_use=5):
        assert run(once) == RESTARTED
    shutil.rmtree(capsys.readouterr().err.split("first delete the stopped run")[1].strip())
    assert run([*once, "--micro-batch=1"]) == 0
