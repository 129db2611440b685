"""Generating copes with a GPU that others use, and leaves the caller's PyTorch as it was. The GPU is simulated."""

import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace

import numpy as np
import onnx
import pytest
import torch

from facechain.cli.main import run
from facechain.gan.base.device import DeviceError, open_device, torch_threads
from facechain.gan.base.errors import ConfigError, GpuFullError
from facechain.gan.models.expression.annotate_batch_folder import FaceClassifier
from facechain.gan.models.generators import onnx_generator
from facechain.gan.models.generators.generation import Renderer
from facechain.gan.models.generators.load_generator import open_any_generator
from facechain.gan.producing import pipeline
from support.pretend_cuda import A100, FULL, NEARLY_FULL, pretend_cuda

PRECISIONS = """
import torch
from facechain.gan.base.device import full_precision

backends = torch.backends
owners = backends, backends.cudnn, backends.cudnn.conv, backends.cuda.matmul

def inherited():
    own, seen = backends.fp32_precision, []
    for backends.fp32_precision in ("ieee", "tf32", own):
        seen += [owner.fp32_precision for owner in owners]
    return seen

for owner in (None, *owners):
    if owner is not None:
        owner.fp32_precision = "tf32"
    before = inherited()
    with full_precision(torch.device("cuda")):
        assert [owner.fp32_precision for owner in owners[2:]] == ["ieee", "ieee"]
    assert inherited() == before, (before, inherited())
"""


@pytest.fixture(autouse=True)
def gpu_expected(monkeypatch):
    monkeypatch.setattr(onnx_generator, "is_gpu_expected", lambda: True)


def renderer_of(generator, device, micro_batch=2):
    return Renderer(open_any_generator(generator)[0], seed=bytes(32), device=device, micro_batch=micro_batch)


@pytest.mark.parametrize("generator", ["portraits", "celeba-32"])
@pytest.mark.parametrize("card", [FULL, NEARLY_FULL], ids=["full", "nearly full"])
def test_auto_generates_on_the_cpu_if_the_gpu_is_full(generator, card, caplog):
    expected = renderer_of(generator, "cpu").render_micro_batch(0)
    with pretend_cuda(card):
        renderer = renderer_of(generator, "auto")
        assert np.array_equal(renderer.render_micro_batch(0), expected)
        with pytest.raises(GpuFullError, match="--device cpu"):
            renderer_of(generator, "cuda")
    assert renderer.facts["device"] == "cpu"
    assert "running on the CPU instead of GPU 0: the GPU is out of memory" in caplog.text


def test_a_batch_that_began_on_the_gpu_is_not_finished_on_the_cpu_unasked(tmp_path, monkeypatch, capsys):
    def interrupt(*_, **__):
        raise KeyboardInterrupt

    command = [
        "produce",
        "--generator=celeba-32",
        "--count=4",
        "--micro-batch=2",
        "--no-submit",
        f"--out={tmp_path}/batch",
    ]
    monkeypatch.setattr(pipeline, "is_gpu_expected", lambda: True)
    with monkeypatch.context() as patch, pretend_cuda(A100):
        patch.setattr(pipeline, "write_batch_records", interrupt)
        assert run(command) == 130
    with pretend_cuda(FULL):
        assert run(command) == 5
        assert "begun on a GPU" in capsys.readouterr().err
        assert run([*command, "--device=cpu"]) == 0


def test_a_gpu_with_room_for_only_the_weights_is_skipped():
    with pretend_cuda(replace(A100, free_bytes=9 * 2**20)):
        assert renderer_of("celeba-32", "auto").facts["device"] == "cuda"
        assert renderer_of("celeba-32", "auto", micro_batch=128).facts["device"] == "cpu"


def test_the_next_gpu_is_used_without_becoming_the_current_one():
    with pretend_cuda(FULL, A100) as machine:
        assert renderer_of("celeba-32", "auto").gpu == torch.device("cuda", 1)
    assert machine.current == 0


def test_a_gpu_that_fills_up_later_is_an_error():
    with pretend_cuda(A100) as machine:
        renderer = renderer_of("celeba-32", "auto")
        machine.cards = (FULL,)
        with pytest.raises(GpuFullError) as raised:
            renderer.render_micro_batch(1)
    assert raised.value.exit_code == 5


def test_expressions_are_predicted_on_the_cpu_if_the_gpu_is_full():
    with pretend_cuda(NEARLY_FULL) as machine:
        assert FaceClassifier("auto")(np.zeros((1, 48, 48, 3), np.uint8)).shape == (1, 7)
    assert set(machine.convolutions) == {"cpu"}


def test_training_does_not_move_to_the_cpu_if_the_gpu_is_full():
    with pretend_cuda(FULL), pytest.raises(torch.cuda.OutOfMemoryError):
        open_device("auto", bf16=False)


def test_portraits_with_a_zero_in_a_reshape_are_drawn_on_the_cpu(tmp_path, caplog):
    model = onnx.load(open_any_generator("portraits")[0].path)
    names = {node.input[1] for node in model.graph.node if node.op_type == "Reshape"}
    shape = next(item for item in model.graph.initializer if item.name in names)
    sides = onnx.numpy_helper.to_array(shape).copy()
    assert sides[0] == -1
    sides[0] = 0  # in ONNX, this keeps the input's size
    shape.CopyFrom(onnx.numpy_helper.from_array(sides, shape.name))
    onnx.save(model, path := tmp_path / "generator.onnx")
    with pretend_cuda(A100):
        assert renderer_of(path, "auto").facts["device"] == "cpu"
        with pytest.raises(ConfigError, match="PyTorch cannot run"):
            renderer_of(path, "cuda")
    assert "generating on the CPU, because PyTorch cannot run" in caplog.text


def test_a_forked_process_is_told_to_spawn(monkeypatch):
    def refuse(*_):
        raise RuntimeError(
            "Cannot re-initialize CUDA in forked subprocess. To use CUDA with multiprocessing, ..."
        )

    monkeypatch.setattr(torch, "addmm", refuse)
    with pretend_cuda(A100), pytest.raises(DeviceError) as raised:
        open_device("cuda", bf16=False)
    assert "`spawn`" in raised.value.advice


@pytest.mark.parametrize("dtype", [torch.float64, torch.bfloat16])
@pytest.mark.parametrize(
    "generator, device", [("celeba-32", "cpu"), ("celeba-32", "cuda"), ("portraits", "cuda")]
)
def test_the_default_dtype_changes_no_pixel(generator, device, dtype):
    with pretend_cuda(A100):
        expected = renderer_of(generator, device, 1).render_micro_batch(0)
        torch.set_default_dtype(dtype)
        try:
            assert np.array_equal(renderer_of(generator, device, 1).render_micro_batch(0), expected)
        finally:
            torch.set_default_dtype(torch.float32)


def test_the_callers_threads_and_random_numbers_stay(monkeypatch):
    monkeypatch.setattr("facechain.gan.base.device.cpu_quota_cores", lambda: 1)
    monkeypatch.setattr("os.environ", {})
    state = torch.get_rng_state()
    with torch_threads(3):
        FaceClassifier("auto")(renderer_of("celeba-32", "auto").render_micro_batch(0))
        assert torch.get_num_threads() == 3
    assert torch.equal(torch.get_rng_state(), state)


def test_overlapping_threads_restore_the_number_that_new_threads_get():
    first_is_inside, second_is_inside = threading.Event(), threading.Event()

    def first():
        with torch_threads(7):
            first_is_inside.set()
            second_is_inside.wait()

    def in_new_thread(work):
        with ThreadPoolExecutor(1) as pool:
            return pool.submit(work).result()

    def second():
        with torch_threads(7):
            second_is_inside.set()
            thread.join()

    before = in_new_thread(torch.get_num_threads)
    (thread := threading.Thread(target=first)).start()
    first_is_inside.wait()
    in_new_thread(second)
    assert in_new_thread(torch.get_num_threads) == before


@pytest.mark.slow
def test_precisions_are_still_inherited_afterwards():
    """A precision cannot be set back to its default, so this needs a process of its own."""
    subprocess.run([sys.executable, "-c", PRECISIONS], check=True)
