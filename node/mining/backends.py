"""The nonce search backends that the `mining_backend` setting can select, and how to load each one.

This module imports only the standard library, so that worker processes start quickly.
"""

import ctypes
from collections.abc import Callable, Mapping
from enum import StrEnum
from importlib.util import find_spec
from pathlib import Path
from types import MappingProxyType
from typing import Final

from .hashlib_nonce_search import search

NonceSearchFunction = Callable[[bytes, int, int, int], int | None]
"""The type of a function that searches a range of nonces, and returns one that meets the target, or None.

Its arguments are the block header without its nonce, the target, the first nonce, and the number of nonces.
"""


class MiningBackend(StrEnum):
    """An implementation of the nonce search."""

    AUTO = "auto"
    """Use the fastest installed CPU backend. The GPU is never chosen, so that it stays free for generating images."""
    HASHLIB = "hashlib"
    """A Python loop over `hashlib.sha256`."""
    COMPILED = "compiled"
    """Search for nonces with machine code generated for this CPU. Needs the extra `mining`."""
    CUDA = "cuda"
    """Search for nonces with a kernel on an NVIDIA GPU. Needs the extra `producer`."""


COMPILERS: Final[Mapping[MiningBackend, str]] = MappingProxyType(
    {MiningBackend.COMPILED: "llvmlite", MiningBackend.CUDA: "triton"}
)
"""For each mining backend that generates machine code, the Python package that compiles that code."""


def backend_from_setting(setting: str) -> MiningBackend:
    """Return the backend for a `mining_backend` value. `numba` is accepted as an old name for `compiled`."""
    return MiningBackend.COMPILED if setting == "numba" else MiningBackend(setting)


def compiler_folder(backend: MiningBackend = MiningBackend.COMPILED) -> Path | None:
    """Return the folder from which a backend's compiler package is imported, or None if it is not installed."""
    found = find_spec(COMPILERS[backend])
    return None if found is None or found.origin is None else Path(found.origin).parents[1]


def has_graphics_card() -> bool:
    """Return whether the NVIDIA driver is installed and finds a GPU."""
    try:
        driver = ctypes.CDLL("libcuda.so.1")
    except OSError:
        return False
    count = ctypes.c_int()
    return driver.cuInit(0) == 0 == driver.cuDeviceGetCount(ctypes.byref(count)) and count.value > 0


def resolve_backend(backend: MiningBackend) -> MiningBackend:
    """Return the nonce search backend to use: `backend` itself or, for `auto`, the fastest installed CPU backend.

    Raises:
        ModuleNotFoundError: the requested backend's compiler is not installed.
    """
    if backend is MiningBackend.AUTO:
        return MiningBackend.HASHLIB if compiler_folder() is None else MiningBackend.COMPILED
    if backend in COMPILERS and compiler_folder(backend) is None:
        name = COMPILERS[backend]
        raise ModuleNotFoundError(f"No module named {name!r}", name=name)
    return backend


def open_search(backend: MiningBackend) -> NonceSearchFunction:
    """Return a backend's search function, compiling it if necessary. Errors from the compiler propagate."""
    found = resolve_backend(backend)
    if found is MiningBackend.COMPILED:
        from .llvm_search import CompiledSearch  # noqa: PLC0415 - its compiler is an extra

        return CompiledSearch()
    if found is MiningBackend.CUDA:
        from .cuda import CudaSearch  # noqa: PLC0415 - same

        return CudaSearch()
    return search
