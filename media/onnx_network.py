"""Runs ONNX networks with ONNX Runtime, and reads the files of the anonymiser's model folder.

ONNX Runtime runs the detector and the painter faster than OpenCV does. There is no fallback to OpenCV, because
every network would then have two ways to run.

The package is imported with the first network, so a node starts without it. Its telemetry is turned off before
that. A program that imports `onnxruntime` earlier must set `ORT_DISABLE_TELEMETRY=1` itself, since this module
can then only turn off the later events.
"""

import io
import os
import re
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, redirect_stdout
from functools import partial
from importlib import import_module
from pathlib import Path
from types import ModuleType
from typing import Any, ClassVar, Final
from weakref import WeakValueDictionary

import numpy as np
from numpy.typing import NDArray

from facechain.consensus.base.display import size_text
from facechain.consensus.base.steps import Step
from facechain.system.errors import ConfigError, MissingPackageError
from facechain.system.gpus import has_cuda_driver
from facechain.system.install_advice import (
    ONNX_RUNTIME_GPU,
    installed_onnx_runtimes,
    onnx_runtime_repair_advice,
)

Floats = NDArray[np.float32]

PROBE_FILE: Final = "probe.onnx"
PAINTER_FILE: Final = "painter.onnx"
MAX_FILE_BYTES: Final = 64 * 2**20
MODEL_ADVICE: Final = "specify the output folder of a completed `facechain train-anonymizer` run"
_FATAL_ONLY: Final = 4
_CPU: Final = "CPUExecutionProvider"
_CUDA: Final = "CUDAExecutionProvider"
_SOURCE_LOCATION: Final = re.compile(
    r"\[ONNXRuntimeError\] : \d+ : \w+ : |(?<!\S)\S+\.(?:cc|h):\d+ [^()\n]{0,300}::\w+\([^()]*\)(?: const)?(?: \[with [^\]]*\])? "
)
"""Matches the status and the C++ signature that precede the reason in ONNX Runtime's messages."""
_SESSIONS: Final[WeakValueDictionary[tuple[bytes, int, bool], Any]] = WeakValueDictionary()
"""The networks that are in use, by file content and settings, so that none is loaded twice."""


class CudaUnavailableError(ValueError):
    """ONNX Runtime's CUDA provider cannot be loaded. `advice` says what to install.

    `may_pass` is true if no Python package is known to be missing, so that the driver may only be late.
    """

    def __init__(self, message: str, *, advice: str, may_pass: bool = False) -> None:
        super().__init__(message)
        self.advice = advice
        self.may_pass = may_pass


class OnnxNetwork:
    """A callable ONNX neural network on the CPU. It is thread-safe.

    If `threads` is given, it replaces the class's number of threads for this network. Without `optimize`, it loads
    faster and runs slower. A network with weights in other files needs `path`, its own file, beside which they lie.

    Raises:
        ValueError: `content` is not a network that ONNX Runtime can run.
        MissingPackageError: ONNX Runtime is not installed.
    """

    threads: ClassVar[int] = 1
    """How many threads each network that is loaded from now on may use.

    Raise it only in a process that never forks: a forked child would wait for the missing threads when it exits.
    """

    def __init__(
        self, content: bytes, *, threads: int | None = None, optimize: bool = True, path: Path | None = None
    ) -> None:
        self._content, self._threads = content, threads or self.threads
        self._optimize, self._path = optimize, path
        if path is not None:  # it shares no session, because the same content can come with other weights
            self._session = self._load([_CPU])
            return
        key = (content, self._threads, optimize)
        self._session = _SESSIONS[key] = _SESSIONS.get(key) or self._load([_CPU])

    def _load(self, providers: list[object]) -> Any:
        runtime = _runtime_without_telemetry()
        options = runtime.SessionOptions()
        options.intra_op_num_threads = self._threads
        options.add_session_config_entry("session.load_model_format", "ONNX")
        options.add_session_config_entry("session.intra_op.allow_spinning", "0")
        options.enable_mem_pattern = False  # it would store a plan for each size of input, without limit
        if not self._optimize:
            options.graph_optimization_level = runtime.GraphOptimizationLevel.ORT_DISABLE_ALL
        options.log_severity_level = _FATAL_ONLY
        with _builtin_errors():
            return runtime.InferenceSession(
                str(self._path) if self._path else self._content,
                options,
                providers=providers,
                enable_fallback=False,
            )

    def on_cuda(self, settings: Mapping[str, str]) -> OnnxNetwork:
        """Return a copy that runs on the first GPU, with these options of ONNX Runtime's CUDA provider.

        Raises:
            ValueError: ONNX Runtime cannot use a GPU. The message says why.
        """
        runtime = _runtime_without_telemetry()
        if not runtime_has_cuda():
            reason = "this build has no CUDA support"
            if ONNX_RUNTIME_GPU in installed_onnx_runtimes():
                reason = f"the onnxruntime package has overwritten {ONNX_RUNTIME_GPU}"
            raise CudaUnavailableError(reason, advice=onnx_runtime_repair_advice(for_gpu=True))
        runtime.set_default_logger_severity(_FATAL_ONLY)  # the provider ignores the session's level
        with redirect_stdout(io.StringIO()) as printed:  # it prints its failures to standard output
            # From version 1.21 on, this finds the CUDA libraries that came as Python packages.
            getattr(runtime, "preload_dlls", lambda: None)()
            session = self._load([(_CUDA, dict(settings)), _CPU])
        if _CUDA not in session.get_providers():
            raise _unloaded_provider_error(printed.getvalue())
        moved = OnnxNetwork(self._content, threads=self._threads, path=self._path)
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
        return partial(OnnxNetwork, path=self._path), (self._content,)

    def __call__(self, **inputs: Floats) -> Floats:
        return self.outputs(**inputs)[0]

    def outputs(self, **inputs: Floats) -> list[Floats]:
        """Run the network on its named inputs, and return all of its outputs in the order of its file."""
        arrays = {name: np.ascontiguousarray(array, dtype=np.float32) for name, array in inputs.items()}
        with _builtin_errors():
            return list(self._session.run(None, arrays))


def _unloaded_provider_error(printed: str) -> CudaUnavailableError:
    """Explain why the CUDA provider did not load, given what ONNX Runtime printed while it tried."""
    missing = re.findall(r"Failed to load (\S+):", printed)
    if not missing and not has_cuda_driver():
        return CudaUnavailableError(
            "the NVIDIA driver was not found",
            advice="install the driver and, if you use a container, start it with --gpus all",
            may_pass=True,
        )
    return CudaUnavailableError(
        f"it could not load the CUDA libraries {', '.join(missing)}".strip(),
        advice=onnx_runtime_repair_advice(for_gpu=True),
        may_pass=not missing,
    )


def runtime_has_cuda() -> bool:
    """Return whether this build of ONNX Runtime is the one for GPUs."""
    return _CUDA in _runtime_without_telemetry().get_available_providers()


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
        runtime.disable_telemetry_events()  # for Windows' event tracing, and if the caller imported it earlier
    except (ImportError, AttributeError) as error:
        # Uninstalling one of its two packages deletes the files that they share, and may leave an empty module.
        listed = next(iter(installed_onnx_runtimes()), None)
        raise MissingPackageError(
            f"ONNX Runtime is not installed{' completely' if listed else ''} ({error}); it is required for "
            "anonymising and for ONNX generators",
            advice=Step(f"install the package {listed} again; ", onnx_runtime_repair_advice())
            if listed
            else "install the package onnxruntime; you may need Python 3.14, or to "
            "build it yourself if there is no wheel for your system",
        ) from error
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
        raise (MemoryError if is_memory else ValueError)(
            _SOURCE_LOCATION.sub("", str(error)).strip()
        ) from error


def read_model_file(path: Path) -> bytes:
    try:
        if path.stat().st_size > MAX_FILE_BYTES:
            raise ConfigError(
                f"{path} is larger than the limit of {size_text(MAX_FILE_BYTES)}", advice=MODEL_ADVICE
            )
        return path.read_bytes()
    except OSError as error:
        raise ConfigError(f"cannot read {path}: {error.strerror}", advice=MODEL_ADVICE) from error
