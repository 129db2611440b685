"""Downloads the face detector YuNet (Wu et al. 2023, MIT licence), verifies its hash, and runs it with OpenCV."""

from __future__ import annotations

import hashlib
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final

import cv2
import numpy as np

from ...errors import ConfigError, MissingPackageError
from ...system.packages import install_hint
from ..alignment import Array
from .centerface import CenterFace
from .search import FaceSearch, Sensitivity

REPOSITORY: Final = "opencv/face_detection_yunet"
FILE: Final = "face_detection_yunet_2023mar.onnx"
SHA256: Final = "8f2383e4dd3cfbb4553ea8718107fc0423210dc964f9f4280604804ed2552fa4"
FILE_BYTES_MAX: Final = 2**20
CONFIDENCE_MIN: Final = 0.3
"""YuNet reports no face below this confidence. It can be low, because doubtful faces are checked again later."""
BOXES_MAX: Final = 2**20
"""Most raw boxes that OpenCV merges into faces: more than a tile can have. Its default of 5,000 loses faces in a crowd."""
_BY_HAND: Final = f"download https://huggingface.co/{REPOSITORY}/resolve/main/{FILE} on any computer, and name it with --detector"


def open_detector(
    path: Path | str | None = None,
    *,
    sensitivity: Sensitivity = Sensitivity.NORMAL,
    also_detector: Path | str | None = None,
) -> FaceSearch:
    """Load the face detector YuNet.

    Args:
        path: YuNet's file. By default the cached copy is used, or the file is downloaded from huggingface.co.
        sensitivity: `"high"` misses fewer faces, but is slower and covers more things that are no faces.
        also_detector: the ONNX file of CenterFace, a second detector whose faces are added.

    Raises:
        MissingPackageError: no file is named, and the package that downloads it is not installed.
        ConfigError: the download failed, or a file is not the detector that it should be.
    """
    second = None if also_detector is None else CenterFace(Path(also_detector))
    name = "YuNet 2023mar" + (" and CenterFace" if second else "")
    return FaceSearch(
        _YuNet(_read_checked(_cached_or_downloaded() if path is None else Path(path))),
        name=name + (", high sensitivity" if sensitivity == Sensitivity.HIGH else ""),
        checks_results=True,
        sensitivity=sensitivity,
        second_network=second,
    )


def _read_checked(file: Path) -> bytes:
    with file.open("rb") as opened:
        weights = opened.read(FILE_BYTES_MAX)
    digest = hashlib.sha256(weights).hexdigest()
    if digest != SHA256:
        raise ConfigError(
            f"{file} is not the face detector YuNet", expected=f"SHA-256 {SHA256}", got=digest, hint=_BY_HAND
        )
    return weights


class _YuNet:
    """A callable that runs the face detector YuNet on an RGB image, and returns one row of numbers per face.

    A lock serialises calls, because OpenCV's detector is not thread-safe.
    """

    def __init__(self, weights: bytes) -> None:
        self._weights, self._lock = weights, threading.Lock()
        with _opencv_errors_only():
            self._network = cv2.FaceDetectorYN.create(
                "onnx", np.frombuffer(weights, np.uint8), np.empty(0, np.uint8), (32, 32), CONFIDENCE_MIN
            )
        self._network.setTopK(BOXES_MAX)

    def __reduce__(self) -> tuple[object, ...]:
        return _YuNet, (self._weights,)

    def __call__(self, image: Array) -> Array:
        with self._lock:
            self._network.setInputSize((image.shape[1], image.shape[0]))
            rows: Array | None = self._network.detect(cv2.cvtColor(image, cv2.COLOR_RGB2BGR))[1]
        return np.empty((0, 15)) if rows is None else rows[np.isfinite(rows).all(axis=1)]


@contextmanager
def _opencv_errors_only() -> Iterator[None]:
    """Silence OpenCV 5's warning about its own default target. OpenCV before 4.13 has no such warning or switch."""
    logging = getattr(cv2.utils, "logging", None)
    level = logging and logging.setLogLevel(logging.LOG_LEVEL_ERROR)
    try:
        yield
    finally:
        if logging:
            logging.setLogLevel(level)


def _cached_or_downloaded() -> Path:
    """Return YuNet's file. A cached copy with the right SHA-256 is used without any request, whatever its revision."""
    try:
        from huggingface_hub import constants, hf_hub_download
    except ImportError as error:
        raise MissingPackageError(
            "cannot download the face detector without the package huggingface-hub",
            hint=f"{_BY_HAND}, or {install_hint('pretrained')}",
        ) from error
    cached = list(
        Path(constants.HF_HUB_CACHE, f"models--{REPOSITORY.replace('/', '--')}").glob(f"snapshots/*/{FILE}")
    )
    for file in cached:
        with suppress(ConfigError, OSError):
            _read_checked(file)
            return file
    try:
        return Path(hf_hub_download(REPOSITORY, FILE, force_download=bool(cached)))
    except Exception as error:  # those of its HTTP library pass through, and that changes between releases
        reason = str(error).partition("\n")[0]
        raise ConfigError(f"cannot download the face detector ({reason})", hint=_BY_HAND) from error
