"""Looks for signs of an NVIDIA GPU, so that a command can explain why it computes on the CPU."""

from __future__ import annotations

import ctypes
import os
import shutil
from pathlib import Path
from typing import Final

from .install_advice import ONNX_RUNTIME_GPU, installed_onnx_runtimes
from .platforms import IS_POSIX

CONTROL_DEVICE: Final = Path("/dev/nvidiactl")


def is_gpu_expected() -> bool:
    """Return whether NVIDIA's driver or ONNX Runtime's GPU package is installed, and the user has not hidden all GPUs."""
    if os.environ.get("CUDA_VISIBLE_DEVICES") in {"", "-1"}:
        return False
    return bool(
        CONTROL_DEVICE.exists() or shutil.which("nvidia-smi") or ONNX_RUNTIME_GPU in installed_onnx_runtimes()
    )


def has_cuda_driver() -> bool:
    """Return whether the library of NVIDIA's driver can be loaded. No Python package provides it."""
    try:
        ctypes.CDLL("libcuda.so.1" if IS_POSIX else "nvcuda.dll")
    except OSError:
        return False
    return True
