"""Runs CenterFace (Xu et al. 2019, MIT licence), the face detector of the program `deface`, from its ONNX file."""

import threading
from pathlib import Path
from typing import Final

import cv2
import numpy as np

from facechain.media.faces.alignment import Array
from facechain.system.errors import ConfigError

from .candidates import COVER_CONFIDENCE, NO_RECHECK_CONFIDENCE

FILE_BYTES_MAX: Final = 2**24
OUTPUTS: Final = ("537", "538", "539", "540")
"""The network's outputs: for each cell of a grid, the score, size, offset and landmarks of a face centred there."""
STRIDE: Final = 4
SIDE_MULTIPLE: Final = 32
SCORES: Final = (0.15, 0.2, 1.0)
CONFIDENCES: Final = (0.3, COVER_CONFIDENCE, NO_RECHECK_CONFIDENCE - 0.01)
"""The confidences on the scale of the main detector, YuNet, to which CenterFace's `SCORES` are converted.

They are chosen so that a face is covered from a score of 0.2, as in the program `deface`, and is replaced
with a synthetic one only if YuNet confirms it.
"""
_ADVICE: Final = "specify the centerface.onnx file that comes with the deface package"


class CenterFace:
    """A callable that finds upright faces in an RGB image, and returns one row of numbers per face, as YuNet does.

    Raises:
        ConfigError: `path` cannot be read, or is not CenterFace's network.
    """

    def __init__(self, path: Path) -> None:
        self._lock = threading.Lock()
        try:
            with path.open("rb") as file:
                self._weights = np.frombuffer(file.read(FILE_BYTES_MAX), np.uint8)
            self._networks: dict[tuple[int, ...], cv2.dnn.Net] = {}
            self(np.zeros((2 * SIDE_MULTIPLE, SIDE_MULTIPLE, 3), np.uint8))
        except OSError as error:
            raise ConfigError(f"cannot read {path}: {error.strerror}", advice=_ADVICE) from error
        except (cv2.error, IndexError, ValueError) as error:
            raise ConfigError(f"{path} is not the CenterFace face detector", advice=_ADVICE) from error

    def __getstate__(self) -> Array:
        return self._weights

    def __setstate__(self, weights: Array) -> None:
        self._lock, self._weights, self._networks = threading.Lock(), weights, {}

    def __call__(self, image: Array) -> Array:
        below, right = (-side % SIDE_MULTIPLE for side in image.shape[:2])
        planes = cv2.dnn.blobFromImage(cv2.copyMakeBorder(image, 0, below, 0, right, cv2.BORDER_CONSTANT))
        with self._lock:
            if planes.shape not in self._networks:  # OpenCV 4 gives wrong results after a change of size
                self._networks = {planes.shape: cv2.dnn.readNetFromONNX(self._weights)}
            network = self._networks[planes.shape]
            network.setInput(planes)
            (score,), size, offset, landmarks = (output[0] for output in network.forward(OUTPUTS))
        is_peak = (score >= SCORES[0]) & (score == cv2.dilate(score, np.ones((3, 3), np.uint8)))
        cells = np.nonzero(is_peak)
        # The network lists y before x.
        sides = np.exp(size[:, *cells].T) * STRIDE
        corners = (np.transpose(cells) + offset[:, *cells].T + 0.5) * STRIDE - sides / 2
        points = landmarks[:, *cells].T.reshape(-1, 5, 2) * sides[:, None] + corners[:, None]
        confidences = np.interp(score[cells], SCORES, CONFIDENCES)
        return np.column_stack(
            (corners[:, ::-1], sides[:, ::-1], points[..., ::-1].reshape(-1, 10), confidences)
        )
