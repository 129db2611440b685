"""Downloads the face detector YuNet (Wu et al. 2023, MIT licence), verifies its hash, and runs it."""

import hashlib
import re
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final

import cv2
import numpy as np
import platformdirs

from facechain.consensus.base.steps import Step
from facechain.media.faces.alignment import Array
from facechain.media.onnx_network import OnnxNetwork
from facechain.system.errors import ConfigError, MissingPackageError
from facechain.system.files.atomic_write import write_file
from facechain.system.files.hub_download import download_once, raise_if_disk_is_full
from facechain.system.install_advice import install_advice

from .centerface import CenterFace
from .search import FaceSearch, Sensitivity

REPOSITORY: Final = "opencv/face_detection_yunet"
FILE: Final = "face_detection_yunet_2023mar.onnx"
SHA256: Final = "8f2383e4dd3cfbb4553ea8718107fc0423210dc964f9f4280604804ed2552fa4"
FILE_BYTES_MAX: Final = 2**20
CONFIDENCE_MIN: Final = 0.3
"""YuNet reports no face below this confidence. It can be low, because doubtful faces are checked again later."""
OVERLAP_MAX: Final = 0.3
"""Of two detected boxes whose intersection over union is higher than this, only the more confident one is kept."""
STRIDES: Final = (8, 16, 32)
"""YuNet predicts a face for each cell of three grids. These are the widths of their cells in pixels."""
_BY_HAND: Final = f"download https://huggingface.co/{REPOSITORY}/resolve/main/{FILE} on any computer, then pass it once with --detector"


def open_detector(
    path: Path | str | None = None,
    *,
    sensitivity: Sensitivity = Sensitivity.NORMAL,
    also_detector: Path | str | None = None,
) -> FaceSearch:
    """Load the YuNet face detector.

    Args:
        path: the YuNet model file, which is copied into the user's cache. By default a cached copy is used,
            or the file is downloaded from huggingface.co.
        sensitivity: `"high"` misses fewer faces, but is slower and mistakes more objects for faces.
        also_detector: the ONNX file of CenterFace, a second detector. The faces that it finds are added to
            YuNet's.

    Raises:
        MissingPackageError: no file was specified, and the package that downloads it is not installed.
        ConfigError: the download failed, or a file is not the expected detector model.
    """
    second = None if also_detector is None else CenterFace(Path(also_detector))
    name = "YuNet 2023mar" + (" and CenterFace" if second else "")
    return FaceSearch(
        _YuNet(_weights(path)),
        name=name + (", high sensitivity" if sensitivity == Sensitivity.HIGH else ""),
        checks_results=True,
        sensitivity=sensitivity,
        second_network=second,
    )


def _weights(named: Path | str | None) -> bytes:
    """Return YuNet's checked file. One that the user names is kept, so that later runs need no option or network."""
    copy, kept = platformdirs.user_cache_path("facechain", appauthor=False) / FILE, None
    with suppress(ConfigError, OSError):
        kept = _read_checked(copy)
    if named is None:
        return kept or _read_checked(_cached_or_downloaded())
    weights = _read_checked(Path(named))
    if kept is None:
        with suppress(OSError):  # without a writable cache, the user names the file again
            copy.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
            write_file(copy, weights)
    return weights


def _read_checked(file: Path) -> bytes:
    with file.open("rb") as opened:
        weights = opened.read(FILE_BYTES_MAX)
    digest = hashlib.sha256(weights).hexdigest()
    if digest != SHA256:
        raise ConfigError(
            f"{file} is not the YuNet face detector",
            expected=f"SHA-256 {SHA256}",
            got=digest,
            advice=_BY_HAND,
        )
    return weights


class _YuNet:
    """A callable that runs the face detector YuNet on an RGB image, and returns one row of numbers per face.

    The rows are those of OpenCV's `FaceDetectorYN`, which takes twice as long.
    """

    def __init__(self, weights: bytes) -> None:
        self._network = OnnxNetwork(_for_any_size(weights))

    def __call__(self, image: Array) -> Array:
        below, right = (-side % STRIDES[-1] for side in image.shape[:2])
        if below or right:
            image = cv2.copyMakeBorder(image, 0, below, 0, right, cv2.BORDER_CONSTANT)
        blue_green_red = image.transpose(2, 0, 1)[None, ::-1]
        rows = _decode(self._network.outputs(input=blue_green_red), image.shape[1])
        rows = rows[np.isfinite(rows).all(axis=1)]
        if len(rows) < 2:
            return rows
        boxes = rows[:, :4].clip(-(2**14), 2**14).astype(np.int32)  # OpenCV computes their areas in 32 bits
        return rows[list(cv2.dnn.NMSBoxes(boxes.tolist(), rows[:, 14].tolist(), 0, OVERLAP_MAX))]


def _for_any_size(weights: bytes) -> bytes:
    """Remove the image size of 640 x 640 pixels from YuNet's file, because ONNX Runtime would insist on it.

    The file ends with the shapes of its tensors, in Protocol Buffers. Each dimension that follows from the
    image size (20, 40, 80, or 128 and more) gets a field number that ONNX does not know, which leaves it open.
    This suits only the file with the hash `SHA256`.
    """
    network, start, shapes = weights.rpartition(b"\x0a\x05input\x12\x18")
    return (
        network + start + re.sub(rb"(?<=\x0a\x03)\x08|(?<=\x0a\x02)\x08(?=[\x14\x28\x50])", b"\x78", shapes)
    )


def _decode(outputs: Sequence[Array], width: int) -> Array:
    """Convert YuNet's outputs for an image that is `width` pixels wide to one row for each possible face.

    A row has the box (left, top, width, height), five (x, y) landmarks and the confidence.
    """
    rows = [np.empty((0, 15), np.float32)]
    for at, stride in enumerate(STRIDES):
        classes, objects, boxes, landmarks = outputs[at :: len(STRIDES)]
        squares = (classes * objects).ravel()
        (cells,) = (squares >= CONFIDENCE_MIN**2).nonzero()
        if len(cells):
            corners = np.array(np.divmod(cells, width // stride)[::-1], np.float32).T
            centres, sides = (corners + boxes[0, cells, :2]) * stride, np.exp(boxes[0, cells, 2:]) * stride
            points = (corners[:, None] + landmarks[0, cells].reshape(-1, 5, 2)).reshape(-1, 10) * stride
            rows.append(np.column_stack((centres - sides / 2, sides, points, np.sqrt(squares[cells]))))
    return np.concatenate(rows)


def _cached_or_downloaded() -> Path:
    """Return YuNet's file. A cached copy with the right SHA-256 is used without any request, whatever its revision."""
    try:
        from huggingface_hub import constants
    except ImportError as error:
        raise MissingPackageError(
            "cannot download the face detector without the huggingface-hub package",
            advice=Step(_BY_HAND, ", or ", install_advice("pretrained")),
        ) from error
    cached = list(
        Path(constants.HF_HUB_CACHE, f"models--{REPOSITORY.replace('/', '--')}").glob(f"snapshots/*/{FILE}")
    )
    for file in cached:
        with suppress(ConfigError, OSError):
            _read_checked(file)
            return file
    try:
        return download_once(REPOSITORY, FILE, force_download=bool(cached))
    except Exception as error:  # those of its HTTP library pass through, and that changes between releases
        raise_if_disk_is_full(error)
        reason = str(error).strip().partition("\n")[0].removesuffix(": None.")
        raise ConfigError(f"cannot download the face detector: {reason}", advice=_BY_HAND) from error
