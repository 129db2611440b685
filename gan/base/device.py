"""Choose the device (CPU or GPU) and the floating-point precision for training and rendering."""

import logging
import os
import re
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager, nullcontext
from dataclasses import dataclass
from functools import cache
from threading import RLock, get_ident
from typing import Any

import torch

from facechain.consensus.base.exit_codes import ExitCode
from facechain.system.errors import ExplainedError
from facechain.system.gpus import GPU_OUT_OF_MEMORY, GPU_OUTAGE, OUTAGE_ADVICE, is_gpu_expected
from facechain.system.resources import cpu_quota_cores

from .errors import ConfigError, GpuFullError, GpuUnavailableError
from .malloc_tuning import keep_freed_memory

CHOICES = ("auto", "cpu", "cuda")
CPU = torch.device("cpu")
_OTHER_BUILD = "install a build of PyTorch that supports your GPU and its driver"
_REMEDIES = {
    GPU_OUTAGE: OUTAGE_ADVICE,
    "forked subprocess": "start this process with the method `spawn` or `forkserver` instead of `fork`",
}
"""The advice for a GPU that cannot compute, by a pattern in PyTorch's message."""

_log = logging.getLogger(__name__)
_cuda_flags = RLock()
"""PyTorch's flags belong to the whole process, so only one thread at a time may change them and compute."""
_thread_counts = RLock()
_usual_threads: dict[int, int] = {}
"""For each thread that is inside `torch_threads`, the number that it is to restore."""


class DeviceError(ExplainedError):
    """A GPU is there, but PyTorch cannot compute on it."""

    exit_code = ExitCode.REFUSED


@dataclass(frozen=True, slots=True, kw_only=True)
class Device:
    """A torch device, and whether to compute in bfloat16 on it."""

    torch_device: torch.device
    bf16: bool

    @property
    def name(self) -> str:
        """A description for reports: the GPU's model, or the number of CPU threads."""
        if self.torch_device.type == "cuda":
            return torch.cuda.get_device_name(self.torch_device)
        return f"cpu, {torch.get_num_threads()} threads"

    @property
    def label(self) -> str:
        """`name` as it is shown to a person. JSON keeps `name`, which has the plural even for one thread."""
        is_one_thread = self.torch_device.type != "cuda" and torch.get_num_threads() == 1
        return "cpu, 1 thread" if is_one_thread else self.name

    def autocast(self) -> AbstractContextManager[object]:
        """Return a context that computes in bfloat16 if `bf16` is set, and otherwise has no effect."""
        if not self.bf16:
            return nullcontext()
        return torch.autocast(self.torch_device.type, dtype=torch.bfloat16)

    def synchronize(self) -> None:
        """Wait for queued GPU work, so that timings include it."""
        if self.torch_device.type == "cuda":
            torch.cuda.synchronize(self.torch_device)


def open_device(name: str, *, bf16: bool, number: int = 0) -> Device:
    """Open the device `auto`, `cpu` or `cuda` (GPU `number`). bfloat16 is enabled only if the hardware supports it.

    `auto` takes the first GPU from `number` on that can compute, and otherwise the CPU. It logs a warning for
    each GPU that it skips, and if PyTorch cannot see one that the machine seems to have. A full GPU is not skipped,
    because a run that was meant for it could take days on a CPU.

    Raises:
        ConfigError: the name is unknown, or `cuda` names a GPU that does not exist.
        DeviceError: `cuda` names a GPU that cannot compute.
    """
    where = _open_first(name, number, select_gpu, lambda: CPU, skipped=DeviceError)
    _respect_cpu_quota()
    return Device(torch_device=where, bf16=bf16 and _supports_bf16(where.type))


def load_on_device[ModelT](device: Device | str, load: Callable[[torch.device], ModelT]) -> ModelT:
    """Return what `load` gives for the device. It should try its model there, to show that the model fits.

    Unlike `open_device`, this changes none of PyTorch's settings, and `auto` also skips a GPU that is full.

    Raises:
        ConfigError: the name is unknown, or `cuda` finds no GPU. It is a `GpuFullError` if the GPU is full.
        DeviceError: `cuda` names a GPU that cannot compute.
    """

    def load_on_gpu(number: int) -> ModelT:
        with explaining_gpu_failures():
            return load(_tried_gpu(number))

    if isinstance(device, Device):
        with explaining_gpu_failures():
            return load(device.torch_device)
    skipped = (DeviceError, GpuUnavailableError)
    return _open_first(device, 0, load_on_gpu, lambda: load(CPU), skipped=skipped)


def _open_first[ResultT](
    name: str,
    first: int,
    on_gpu: Callable[[int], ResultT],
    on_cpu: Callable[[], ResultT],
    *,
    skipped: type[Exception] | tuple[type[Exception], ...],
) -> ResultT:
    """Return the result for the device `name`. With `auto`, the errors `skipped` lead to the next device."""
    if name not in CHOICES:
        raise ConfigError(f"unknown device {name}", advice=f"choose one of {', '.join(CHOICES)}")
    if name == "cuda":
        return on_gpu(first)
    if name == "auto" and torch.cuda.is_available():
        for number in range(first, count := torch.cuda.device_count()):
            try:
                return on_gpu(number)
            except skipped as error:
                what = "running on the CPU instead of" if number == count - 1 else "skipping"
                _log.warning("warning: %s GPU %d: %s", what, number, str(error))
    elif name == "auto" and is_gpu_expected():
        _warn_once_of_unseen_gpu()
    keep_freed_memory()
    return on_cpu()


@contextmanager
def explaining_gpu_failures() -> Iterator[None]:
    """Turn PyTorch's error about a GPU that is full or has failed into a `GpuUnavailableError`, in a `with` block."""
    try:
        yield
    except RuntimeError as error:
        reason = ". ".join(str(error).strip().partition("\n")[0].split(". ")[:2]).rstrip(".")
        if re.search(GPU_OUT_OF_MEMORY, str(error)):
            raise GpuFullError(
                f"the GPU is out of memory ({reason})",
                advice="wait until the GPU is free, lower --micro-batch, or use --device cpu",
            ) from error
        if re.search(GPU_OUTAGE, str(error)):
            raise GpuUnavailableError(
                f"the GPU failed ({reason})", advice=f"{OUTAGE_ADVICE}, or use --device cpu"
            ) from error
        raise


def select_gpu(number: int) -> torch.device:
    """Make GPU `number` the current one of this thread, and check that PyTorch can compute on it.

    `torch.cuda.is_available` only counts GPUs. It is also true for one that is too old for PyTorch's kernels.

    Raises:
        ConfigError: there is no such GPU. It is a `GpuUnavailableError` if PyTorch sees none at all.
        DeviceError: the GPU cannot compute.
    """
    torch.cuda.set_device(gpu := _tried_gpu(number))
    return gpu


def _tried_gpu(number: int) -> torch.device:
    if not torch.cuda.is_available():
        raise _unseen_gpu_error()
    if number >= (count := torch.cuda.device_count()):
        raise ConfigError(
            f"there is no GPU {number}: this machine has {count}, numbered from 0",
            advice=f"start one process for each GPU (torchrun --nproc-per-node {count}), or use --device cpu",
        )
    gpu = torch.device("cuda", number)
    try:
        ones = torch.ones(2, 2, dtype=torch.float32, device=gpu)
        torch.addmm(ones, ones, ones).cpu()  # the copy waits for the result, and so for any error
    except RuntimeError as error:
        reason = str(error).strip().partition("\n")[0]
        if re.search(GPU_OUT_OF_MEMORY, reason):
            raise
        remedy = next((step for sign, step in _REMEDIES.items() if re.search(sign, reason)), _OTHER_BUILD)
        raise DeviceError(
            f"PyTorch {torch.__version__} cannot use GPU {number} ({reason})",
            advice=f"{remedy}, or use --device cpu",
        ) from error
    return gpu


def _unseen_gpu_error() -> GpuUnavailableError:
    found = f"PyTorch {torch.__version__} found no CUDA device"
    if is_gpu_expected():
        found += ", although this machine seems to have a GPU"
    if not torch.backends.cuda.is_built():  # type: ignore[no-untyped-call]
        return GpuUnavailableError(
            f"{found}: this build has no CUDA support", advice=f"{_OTHER_BUILD}, or use --device cpu"
        )
    return GpuUnavailableError(
        found,
        advice=f"check with nvidia-smi that the driver works and supports CUDA {torch.version.cuda}. In a "
        "service or container, also check that it has access to the GPU. Otherwise, use --device cpu",
    )


@cache
def _warn_once_of_unseen_gpu() -> None:
    _log.warning("warning: running on the CPU, because %s", _unseen_gpu_error())


def _respect_cpu_quota() -> None:
    """Lower PyTorch's threads to a container's CPU quota, which it ignores, unless the user has set their number."""
    quota = cpu_quota_cores()
    if (
        quota
        and quota < torch.get_num_threads()
        and not {"OMP_NUM_THREADS", "MKL_NUM_THREADS"} & {*os.environ}
    ):
        torch.set_num_threads(quota)


def full_precision(device: torch.device) -> AbstractContextManager[None]:
    """Make a GPU compute in full float32 in a `with` block, with algorithms that give the same result each time.

    By default, cuDNN rounds the inputs of convolutions to TF32, which changes every image and every feature.
    """
    return repeatable_precision(device, "ieee")


@contextmanager
def repeatable_precision(device: torch.device, precision: str, *, uses_cudnn: bool = True) -> Iterator[None]:
    """Make a GPU multiply float32 as `ieee` or as `tf32` in a `with` block, with the same result each time."""
    if device.type != "cuda":
        yield
        return
    cudnn: Any = torch.backends.cudnn
    with _cuda_flags, ExitStack() as restore:

        def change(owner: object, name: str, value: object) -> None:
            if (before := getattr(owner, name)) != value:
                restore.callback(setattr, owner, name, before)
                setattr(owner, name, value)

        for name, value in (
            ("enabled", cudnn.enabled and uses_cudnn),
            ("deterministic", True),
            ("benchmark", False),
        ):
            change(cudnn, name, value)
        # Reading a precision gives the inherited value, and writing that back would end the inheritance. So the one
        # for all of CUDA comes first. An operation that still differs then has a value of its own.
        restore.callback(setattr, cudnn, "fp32_precision", _own_cuda_precision())
        cudnn.fp32_precision = precision
        for operation in (cudnn.conv, torch.backends.cuda.matmul):
            change(operation, "fp32_precision", precision)
        yield


def _own_cuda_precision() -> str:
    """Return the precision that is set for all of CUDA, which is `none` if it follows that of all backends."""
    backends: Any = torch.backends
    general, backends.fp32_precision = backends.fp32_precision, "none"
    own: str = backends.cudnn.fp32_precision
    backends.fp32_precision = general
    return own


@contextmanager
def torch_threads(count: int) -> Iterator[int]:
    """Make torch compute on `count` CPU threads inside a `with` block, and provide the number that it had before.

    A new thread starts with the number that any thread set last. If another is inside such a block, that is not the
    number to restore.
    """
    with _thread_counts:
        before, is_outermost = torch.get_num_threads(), get_ident() not in _usual_threads
        if is_outermost:
            before = _usual_threads[get_ident()] = next(iter(_usual_threads.values()), before)
        torch.set_num_threads(count)
    try:
        yield before
    finally:
        with _thread_counts:
            torch.set_num_threads(before)
            if is_outermost:
                del _usual_threads[get_ident()]


def _supports_bf16(kind: str) -> bool:
    if kind == "cuda":
        return bool(torch.cuda.is_bf16_supported(including_emulation=False))
    if not torch.backends.mkldnn.is_available():  # type: ignore[no-untyped-call]
        return False  # the builds for macOS have no oneDNN, and lack the operator below
    return bool(torch.ops.mkldnn._is_mkldnn_bf16_supported()) and not _emulates_bf16()  # noqa: SLF001 - no public form


def _emulates_bf16() -> bool:
    """Return whether the CPU has AVX-512 without native bfloat16. oneDNN then emulates it, 2.5 times slower."""
    return _has("avx512") and not (_has("avx512_bf16") or _has("amx_tile"))


def _has(feature: str) -> bool:
    ask = getattr(torch.cpu, f"_is_{feature}_supported", None)  # not part of torch's public API
    return ask is not None and bool(ask())
