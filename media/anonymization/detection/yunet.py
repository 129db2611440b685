"""Downloads the face detector YuNet (Wu et al. 2023, MIT licence), verifies its hash, and runs it with OpenCV."""

from __future__ import annotations

import hashlib
import threading
from pathlib import Path
from typing import Final

import cv2
import numpy as np

from ...errors import ConfigError, MissingPackageError
from ..alignment import Array
from .search import FaceSearch

REPOSITORY: Final = "opencv/face_detection_yunet"
FILE: Final = "face_detection_yunet_2023mar.onnx"
SHA256: Final = "8f2383e4dd3cfbb4553ea8718107fc0423210dc964f9f4280604804ed2552fa4"
FILE_BYTES_MAX: Final = 2**20
CONFIDENCE_MIN: Final = 0.3
"""YuNet reports no face below this confidence. It can be low, because doubtful faces are checked again later."""
_BY_HAND: Final = f"download {FILE} from huggingface.co/{REPOSITORY} and name it with --detector"


def open_detector(path: Path | str | None = None) -> FaceSearch:
    """Load the face detector from YuNet's file. Without a path, download it from huggingface.co or use the cached copy.

    Raises:
        MissingPackageError: no file is named, and the package that downloads it is not installed.
        ConfigError: the download failed, or the file has another SHA-256.
    """
    file = _download() if path is None else Path(path)
    with file.open("rb") as opened:
        weights = opened.read(FILE_BYTES_MAX)
    digest = hashlib.sha256(weights).hexdigest()
    if digest != SHA256:
        raise ConfigError(
            f"{file} is not the face detector YuNet", expected=f"SHA-256 {SHA256}", got=digest, hint=_BY_HAND
        )
    return FaceSearch(_YuNet(weights), name="YuNet 2023mar", checks_results=True)


class _YuNet:
    """A callable that runs the face detector YuNet on an RGB image, and returns one row of numbers per face.

    A lock serialises calls, because OpenCV's detector is not thread-safe.
    """

    def __init__(self, weights: bytes) -> None:
        self._lock = threading.Lock()
        logging = cv2.utils.logging
        level = logging.setLogLevel(logging.LOG_LEVEL_ERROR)  # OpenCV 5 warns of its own default target
        try:
            self._network = cv2.FaceDetectorYN.create(
                "onnx", np.frombuffer(weights, np.uint8), np.empty(0, np.uint8), (32, 32), CONFIDENCE_MIN
            )
        finally:
            logging.setLogLevel(level)

    def __call__(self, image: Array) -> Array:
        with self._lock:
            self._network.setInputSize((image.shape[1], image.shape[0]))
            rows: Array | None = self._network.detect(cv2.cvtColor(image, cv2.COLOR_RGB2BGR))[1]
        return np.empty((0, 15)) if rows is None else rows[np.isfinite(rows).all(axis=1)]


def _download() -> Path:
    try:
        from huggingface_hub import hf_hub_download
    except ImportError as error:
        raise MissingPackageError(
            "cannot download the face detector without the package huggingface-hub",
            hint=f"pip install 'facechain-node[pretrained]', or {_BY_HAND}",
        ) from error
    try:
        return Path(hf_hub_download(REPOSITORY, FILE))
    except Exception as error:  # those of its HTTP library pass through, and that changes between releases
        reason = str(error).partition("\n")[0]
        raise ConfigError(f"cannot download the face detector ({reason})", hint=_BY_HAND) from error
