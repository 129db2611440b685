"""Looks for signs of an NVIDIA GPU, and recognises its failures in the messages of PyTorch and ONNX Runtime."""

import ctypes
import os
import re
import shutil
from pathlib import Path
from typing import Final

from .install_advice import ONNX_RUNTIME_GPU, installed_onnx_runtimes
from .platforms import IS_POSIX

CONTROL_DEVICE: Final = Path("/dev/nvidiactl")
GPU_OUT_OF_MEMORY: Final = (
    r"CUDA (error: |driver error: |failure 2: )?out of memory|(CUBLAS|CUDNN)_STATUS_\w*ALLOC\w*_FAILED"
)
"""A pattern for the messages that report a full GPU."""
GPU_OUTAGE: Final = (
    r"CUDA (driver )?error: (.*busy or unavailable|uncorrectable|unspecified launch failure|unknown error"
    r"|the launch timed out|no CUDA-capable device|initialization error|system not yet|context is destroyed"
    r"|driver shutting down)|CUDA (unknown error|driver initialization failed)|No CUDA GPUs are available"
    r"|(CUBLAS|CUDNN)_STATUS_(EXECUTION_FAILED|INTERNAL_ERROR)|CUBLAS_STATUS_NOT_INITIALIZED|unhandled cuda error"
)
"""A pattern for PyTorch's messages about a GPU that is taken, not ready yet or was reset. Those of bugs are left out."""
OUTAGE_ADVICE: Final = "check the GPU with nvidia-smi and try again"


def is_cuda_failure(message: str) -> bool:
    """Return whether an error of ONNX Runtime comes from one of NVIDIA's libraries, and not from the network's file."""
    return re.search(r"CU(DA|DNN|BLAS)\w* (failure|error)|CU(DNN|BLAS)_STATUS_", message) is not None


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
