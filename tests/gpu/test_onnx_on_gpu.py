"""ONNX generators on a real GPU. All but `portraits` need ONNX Runtime's GPU package (docs/clusters.md)."""

import numpy as np
import pytest

from facechain.gan.models.generators.generation import Renderer
from facechain.gan.models.generators.load_generator import open_any_generator
from facechain.system.install_advice import ONNX_RUNTIME_GPU, installed_onnx_runtimes
from support.commands import output
from support.onnx_generators import write_generator

pytestmark = pytest.mark.gpu

SEED = bytes(range(32))


def test_auto_draws_portraits_on_the_gpu_with_the_cpus_pixels(tmp_path, capsys):
    command = ("generate", "--generator", "portraits", "--count", "200", "--seed", "gpu")
    gpu, cpu = (
        output(capsys, *command, "--device", device, "--out", str(tmp_path / device))
        for device in ("auto", "cpu")
    )
    assert (gpu["device"], cpu["device"]) == ("cuda", "cpu")
    assert gpu["manifest_sha256"] == cpu["manifest_sha256"]


@pytest.mark.skipif(ONNX_RUNTIME_GPU not in installed_onnx_runtimes(), reason=f"needs {ONNX_RUNTIME_GPU}")
def test_another_generator_repeats_on_the_gpu_and_is_within_rounding_of_the_cpu(tmp_path):
    loaded, _ = open_any_generator(write_generator(tmp_path / "g.onnx"))
    first, second, cpu = (
        Renderer(loaded, seed=SEED, device=device).render_micro_batch(1) for device in ("cuda", "cuda", "cpu")
    )
    assert np.array_equal(first, second)
    assert np.abs(first.astype(int) - cpu).max() <= 1
