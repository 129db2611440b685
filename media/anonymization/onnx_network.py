"""Reads the files of a model folder, and runs its ONNX networks with OpenCV."""

from __future__ import annotations

import threading
from pathlib import Path
from typing import Final

import cv2
import numpy as np

from ..errors import ConfigError
from .face_crop import Floats

PROBE_FILE: Final = "probe.onnx"
PAINTER_FILE: Final = "painter.onnx"
MAX_FILE_BYTES: Final = 64 * 2**20
MODEL_HINT: Final = "name a folder that `facechain train-anonymizer` has finished"


class OnnxNetwork:
    """A callable ONNX neural network with one output. It is thread-safe, and runs one call at a time."""

    def __init__(self, content: bytes) -> None:
        self._content, self._lock = content, threading.Lock()
        self._network = cv2.dnn.readNetFromONNX(np.frombuffer(content, np.uint8))

    def __reduce__(self) -> tuple[object, ...]:
        return OnnxNetwork, (self._content,)

    def __call__(self, **inputs: Floats) -> Floats:
        with self._lock:
            for name, array in inputs.items():
                self._network.setInput(np.ascontiguousarray(array, dtype=np.float32), name)
            return np.array(self._network.forward(), dtype=np.float32)


def read_model_file(path: Path) -> bytes:
    try:
        if path.stat().st_size > MAX_FILE_BYTES:
            raise ConfigError(
                f"{path} is larger than the limit of {MAX_FILE_BYTES >> 20} MiB", hint=MODEL_HINT
            )
        return path.read_bytes()
    except OSError as error:
        raise ConfigError(f"cannot read {path}: {error.strerror}", hint=MODEL_HINT) from error
