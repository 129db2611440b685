"""Where a run computes, and what it asks of the processor and the C library."""

import platform
import subprocess
import sys
from pathlib import Path

import pytest
import torch

from facechain.gan.base.device import open_device, torch_threads

CHURN = """
import gc
import sys
from pathlib import Path

def anonymous_mib():
    lines = Path("/proc/self/status").read_text().splitlines()
    return next(int(line.split()[1]) // 1024 for line in lines if line.startswith("RssAnon"))

if sys.argv[1] == "cpu":
    from facechain.gan.base.device import open_device

    open_device("cpu", bf16=False)
before = anonymous_mib()
layers = [b"x" * (24 << 20) for _ in range(4)]
del layers
print(anonymous_mib() - before)
gc.freeze()  # saves a second at exit
"""


@pytest.mark.skipif(platform.machine() != "x86_64", reason="reads the flags of an x86 processor")
def test_a_processor_that_only_imitates_bf16_is_not_asked_for_it() -> None:
    flags = Path("/proc/cpuinfo").read_text().split()
    native = {"avx512_bf16", "amx_bf16", "avx_ne_convert"} & set(flags)
    assert open_device("cpu", bf16=True).bf16 == bool(native)


def test_freed_layers_stay_with_a_process_that_computes_on_a_cpu() -> None:
    before, now = (
        int(subprocess.run([sys.executable, "-c", CHURN, word], capture_output=True, check=True).stdout)
        for word in ("nothing", "cpu")
    )
    assert before < 10
    assert now > 60


def test_a_build_of_torch_without_onednn_computes_in_float32(monkeypatch) -> None:
    monkeypatch.setattr(torch.backends.mkldnn, "is_available", lambda: False)  # as on macOS
    monkeypatch.setattr(torch.ops, "mkldnn", object())
    assert not open_device("cpu", bf16=True).bf16


@pytest.mark.parametrize("chosen, threads", [(None, 2), ("3", 3)])
def test_torch_keeps_to_a_cpu_quota_unless_its_threads_were_chosen(monkeypatch, chosen, threads) -> None:
    monkeypatch.setattr("facechain.gan.base.device.cpu_quota_cores", lambda: 2)
    monkeypatch.setattr("os.environ", {"OMP_NUM_THREADS": chosen} if chosen else {})
    with torch_threads(3):
        assert open_device("cpu", bf16=False).name == f"cpu, {threads} threads"
