"""Choose the device (CPU or GPU) and the floating-point precision for training and rendering."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext
from dataclasses import dataclass

import torch

from .errors import ConfigError
from .malloc_tuning import keep_freed_memory

CHOICES = ("auto", "cpu", "cuda")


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
    """Open the device `auto`, `cpu` or `cuda` (GPU `number`). bfloat16 is enabled only if the hardware supports it."""
    if name not in CHOICES:
        raise ConfigError(f"unknown device {name}", hint=f"choose one of {', '.join(CHOICES)}")
    has_cuda = torch.cuda.is_available()
    if name == "cuda" and not has_cuda:
        raise ConfigError(
            "no CUDA device was found", hint="check the GPU and its driver, or use --device cpu"
        )
    kind = "cuda" if has_cuda and name != "cpu" else "cpu"
    where = torch.device(kind, number) if kind == "cuda" else torch.device(kind)
    if kind == "cpu":
        keep_freed_memory()
    return Device(torch_device=where, bf16=bf16 and _supports_bf16(kind))


@contextmanager
def torch_threads(count: int) -> Iterator[None]:
    """Make torch compute on `count` CPU threads inside a `with` block."""
    before = torch.get_num_threads()
    torch.set_num_threads(count)
    try:
        yield
    finally:
        torch.set_num_threads(before)


def _supports_bf16(kind: str) -> bool:
    if kind == "cuda":
        return bool(torch.cuda.is_bf16_supported())
    return bool(torch.ops.mkldnn._is_mkldnn_bf16_supported()) and not _emulates_bf16()  # noqa: SLF001 - no public form


def _emulates_bf16() -> bool:
    """Return whether the CPU has AVX-512 without native bfloat16. oneDNN then emulates it, 2.5 times slower."""
    return _has("avx512") and not (_has("avx512_bf16") or _has("amx_tile"))


def _has(feature: str) -> bool:
    ask = getattr(torch.cpu, f"_is_{feature}_supported", None)  # absent in torch 2.4
    return ask is not None and bool(ask())
