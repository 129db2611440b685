"""Runs ONNX networks with ONNX Runtime, and reads the files of the anonymiser's model folder.

ONNX Runtime runs the detector and the painter faster than OpenCV does. There is no fallback to OpenCV, because
every network would then have two ways to run.

The package is imported with the first network, so a node never loads it, and its telemetry is turned off before
that. A program that imports `onnxruntime` earlier must set `ORT_DISABLE_TELEMETRY=1` itself, since this module
can then only turn off the later events.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, redirect_stdout
from importlib import import_module
from pathlib import Path
from types import ModuleType
from typing import Any, ClassVar, Final
from weakref import WeakValueDictionary

import numpy as np

from ..errors import ConfigError, MissingPackageError
from .crop_geometry_and_attributes import Floats

PROBE_FILE: Final = "probe.onnx"
PAINTER_FILE: Final = "painter.onnx"
MAX_FILE_BYTES: Final = 64 * 2**20
MODEL_HINT: Final = "name a folder that `facechain train-anonymizer` has finished"
_FATAL_ONLY: Final = 4
_CPU: Final = "CPUExecutionProvider"
_CUDA: Final = "CUDAExecutionProvider"
_SESSIONS: Final[WeakValueDictionary[tuple[bytes, int], Any]] = WeakValueDictionary()
"""The networks that are in use, by file content and number of threads, so that none is loaded twice."""


class OnnxNetwork:
    """A callable ONNX neural network on the CPU. It is thread-safe.

    If `threads` is given, it replaces the class's number of threads for this network.

    Raises:
        ValueError: `content` is not a network that ONNX Runtime can run.
        MissingPackageError: ONNX Runtime is not installed.
    """

    threads: ClassVar[int] = 1
    """How many threads each network that is loaded from now on may use.

    Raise it only in a process that never forks: a forked child would wait for the missing threads when it exits.
    """

    def __init__(self, content: bytes, *, threads: int | None = None) -> None:
        self._content, self._threads = content, threads or self.threads
        key = (content, self._threads)
        self._session = _SESSIONS[key] = _SESSIONS.get(key) or self._load([_CPU])

    def _load(self, providers: list[object]) -> Any:
        runtime = _runtime_without_telemetry()
        options = runtime.SessionOptions()
        options.intra_op_num_threads = self._threads
        options.add_session_config_entry("session.load_model_format", "ONNX")
        options.add_session_config_entry("session.intra_op.allow_spinning", "0")
        options.enable_mem_pattern = False  # it would store a plan for each size of input, without limit
        options.log_severity_level = _FATAL_ONLY
        with _builtin_errors():
            return runtime.InferenceSession(
                self._content, options, providers=providers, enable_fallback=False
            )

    def on_cuda(self, settings: Mapping[str, str]) -> OnnxNetwork:
        """Return a copy that runs on the first GPU, with these options of ONNX Runtime's CUDA provider.

        Raises:
            ValueError: ONNX Runtime cannot use a GPU. The message says why.
        """
        runtime = _runtime_without_telemetry()
        if _CUDA not in runtime.get_available_providers():
            raise ValueError("this build has no CUDA support")
        with redirect_stdout(sys.stderr):  # it prints its failures to standard output
            # From version 1.21 on, this finds the CUDA libraries that came as Python packages.
            getattr(runtime, "preload_dlls", lambda: None)()
            session = self._load([(_CUDA, dict(settings)), _CPU])
        if _CUDA not in session.get_providers():
            raise ValueError("it could not load the CUDA libraries")
        moved = OnnxNetwork(self._content, threads=self._threads)
        moved._session = session
        return moved

    @property
    def inputs(self) -> Sequence[Any]:
        """The inputs that a caller must give, each with a `name`, a `type` and a `shape`."""
        return list(self._session.get_inputs())

    @property
    def metadata(self) -> Mapping[str, str]:
        """The entries that the file's author added to it."""
        with _builtin_errors():
            return dict(self._session.get_modelmeta().custom_metadata_map)

    def __reduce__(self) -> tuple[object, ...]:
        return OnnxNetwork, (self._content,)

    def __call__(self, **inputs: Floats) -> Floats:
        return self.outputs(**inputs)[0]

    def outputs(self, **inputs: Floats) -> list[Floats]:
        """Run the network on its named inputs, and return all of its outputs in the order of its file."""
        arrays = {name: np.ascontiguousarray(array, dtype=np.float32) for name, array in inputs.items()}
        with _builtin_errors():
            return list(self._session.run(None, arrays))


def runtime_version() -> str:
    """Return the version of ONNX Runtime."""
    return str(_runtime_without_telemetry().__version__)


def _runtime_without_telemetry() -> ModuleType:
    """Import ONNX Runtime so that it sends no usage data to Microsoft and stores no identifier of the machine.

    Its official builds do both by default, starting at import.
    """
    os.environ["ORT_DISABLE_TELEMETRY"] = "1"
    try:
        runtime = import_module("onnxruntime")
    except ModuleNotFoundError as error:
        raise MissingPackageError(
            f"ONNX Runtime is not installed ({error}), and anonymising and ONNX generators need it",
            hint="install the package onnxruntime; on an Intel Mac that needs Python 3.13 or older, and on "
            "systems without its wheels, a build of your own",
        ) from error
    runtime.disable_telemetry_events()  # for Windows' event tracing, and if the caller imported it earlier
    return runtime


@contextmanager
def _builtin_errors() -> Iterator[None]:
    """Convert the errors of ONNX Runtime, which have no common base class, to MemoryError or ValueError."""
    try:
        yield
    except MemoryError:
        raise
    except Exception as error:
        is_memory = any(
            words in str(error) for words in ("bad_alloc", "bad allocation", "to allocate memory")
        )
        raise (MemoryError if is_memory else ValueError)(str(error)) from error


def read_model_file(path: Path) -> bytes:
    try:
        if path.stat().st_size > MAX_FILE_BYTES:
            raise ConfigError(
                f"{path} is larger than the limit of {MAX_FILE_BYTES >> 20} MiB", hint=MODEL_HINT
            )
        return path.read_bytes()
    except OSError as error:
        raise ConfigError(f"cannot read {path}: {error.strerror}", hint=MODEL_HINT) from error
