"""Paints synthetic faces into aligned crops, with OpenCV and without torch.

The real face reaches the painting network only through the rounded steering values of `describe`, and in blind mode not
at all. `model/MODEL_CARD.md` describes the networks.
"""

from __future__ import annotations

import hashlib
import io
import threading
import zipfile
from pathlib import Path
from typing import Final

import cv2
import numpy as np

from ..errors import ConfigError
from .face_crop import (
    MASK,
    SIDE,
    SKIN,
    TONE,
    VALUES,
    WINDOW,
    Crops,
    Floats,
    enlarged,
    measure_tone,
    mirrored,
    painter_inputs,
    read_estimates,
    rounded,
    scaled,
    to_pixels,
    to_planes,
    without_face,
)

SHIPPED_MODEL: Final = Path(__file__).with_name("model")
PROBE_FILE: Final = "probe.onnx"
PAINTER_FILE: Final = "painter.onnx"
BACKDROPS_FILE: Final = "backdrops.npz"
MAX_FILE_BYTES: Final = 64 * 2**20
CODE: Final = 32
"""Random numbers that choose the new face."""
CODE_SPREAD: Final = 0.9
"""Below 1, the spread of training, because the rarest codes give the oddest faces."""
EMPHASIS: Final = {"smile": 1.4, "male": 1.6, "older": 1.5}
"""How far beyond its training range each attribute is asked for. Without that, faces drift to young and neutral."""
NEAREST_BACKDROPS: Final = 4
_BACKDROP_COLUMNS: Final = [VALUES.index(name) for name in ("yaw", "red", "green", "blue", "male")]
_HINT: Final = "name a folder that `facechain train-anonymizer` has finished"


class FacePainter:
    """The trained networks of a model folder, by default the shipped one. Several threads may share it.

    Every method that takes `rng` uses fresh system entropy without one. Never seed it from an image: whoever has a
    candidate for the original could then repeat the result.

    Raises:
        ConfigError: a file of the model is missing or damaged.
    """

    def __init__(self, folder: Path | None = None) -> None:
        folder = SHIPPED_MODEL if folder is None else folder
        files = [_read(folder / name) for name in (PROBE_FILE, PAINTER_FILE, BACKDROPS_FILE)]
        self.digest = hashlib.sha256(b"".join(files)).hexdigest()
        """SHA-256 of the three files, joined in this order."""
        self._lock = threading.Lock()
        try:
            self._probe, self._painter = (
                cv2.dnn.readNetFromONNX(np.frombuffer(f, np.uint8)) for f in files[:2]
            )
            with np.load(io.BytesIO(files[2]), allow_pickle=False) as backdrops:
                self._backdrops, self._backdrop_values = backdrops["images"], backdrops["values"]
        except (cv2.error, zipfile.BadZipFile, EOFError, KeyError, ValueError) as error:
            raise ConfigError(f"the anonymizer model in {folder} is damaged", hint=_HINT) from error

    def replace(self, crops: Crops, *, blind: bool = False, rng: np.random.Generator | None = None) -> Crops:
        """The crops with a synthetic face inside the mask and their own pixels outside it."""
        return self.paint(crops, self.describe(crops, blind=blind), rng=rng)

    def describe(self, crops: Crops, *, blind: bool = False) -> Floats:
        """The rounded steering values (N, 10) of the crops; `blind` guesses them from the pixels outside the mask."""
        _check_crops(crops)
        seen = without_face(crops) if blind else crops
        values: Floats = np.mean([self._estimate(seen), mirrored(self._estimate(seen[:, :, ::-1]))], axis=0)
        if not blind:
            values[:, TONE] = measure_tone(crops)
        return rounded(values)

    def paint(self, crops: Crops, values: Floats, *, rng: np.random.Generator | None = None) -> Crops:
        """The crops with random faces that have the given steering values. Pixels inside the mask are not read."""
        _check_crops(crops)
        _check_values(values, len(crops))
        codes = np.random.default_rng(rng).normal(0, CODE_SPREAD, (len(crops), 1, CODE)).astype(np.float32)
        painted, inside = crops.copy(), MASK[WINDOW]
        for crop, row, code in zip(painted, emphasised(values), codes, strict=True):
            window = self._run(self._painter, painter_inputs(crop[None], row[None]) | {"code": code})
            crop[WINDOW][inside] = to_pixels(window)[0, inside]
        return painted

    def synthesize(self, values: Floats, *, rng: np.random.Generator | None = None) -> Crops:
        """Whole synthetic crops with the given steering values, which may be means over several people.

        Hair and background come from an image of the embedded generator with similar values.
        """
        _check_values(values, len(values))
        rng = np.random.default_rng(rng)
        crops = np.empty((len(values), SIDE, SIDE, 3), dtype=np.uint8)
        offered = scaled(self._backdrop_values)
        for crop, row in zip(crops, values, strict=True):
            distances = np.linalg.norm((offered - scaled(row))[:, _BACKDROP_COLUMNS], axis=1)
            chosen = rng.choice(distances.argsort()[:NEAREST_BACKDROPS])
            gain = (row[SKIN].mean() + 1) / (self._backdrop_values[chosen, SKIN].mean() + 1)
            crop[:] = np.clip(enlarged(self._backdrops[chosen]) * gain, 0, 255)
        return self.paint(crops, values, rng=rng)

    def _estimate(self, crops: Crops) -> Floats:
        estimates = np.empty((len(crops), len(VALUES)), dtype=np.float32)
        for row, crop in zip(estimates, crops, strict=True):
            row[:] = self._run(self._probe, {"crops": to_planes(crop[None])})[0]
        return read_estimates(estimates)

    def _run(self, network: cv2.dnn.Net, inputs: dict[str, Floats]) -> Floats:
        with self._lock:
            for name, array in inputs.items():
                network.setInput(np.ascontiguousarray(array), name)
            return np.array(network.forward(), dtype=np.float32)


def emphasised(values: Floats) -> Floats:
    """Steering values (N, 10) as the painting network gets them, with attributes moved away from undecided."""
    result = values.astype(np.float32)
    for name, factor in EMPHASIS.items():
        leaning = 2 * values[:, VALUES.index(name)] - 1
        result[:, VALUES.index(name)] = (1 + factor * np.sign(leaning) * np.sqrt(np.abs(leaning))) / 2
    return result


def _read(path: Path) -> bytes:
    try:
        if path.stat().st_size > MAX_FILE_BYTES:
            raise ConfigError(f"{path} is larger than the limit of {MAX_FILE_BYTES >> 20} MiB", hint=_HINT)
        return path.read_bytes()
    except OSError as error:
        raise ConfigError(f"cannot read {path}: {error.strerror}", hint=_HINT) from error


def _check_crops(crops: Crops) -> None:
    if crops.dtype != np.uint8 or crops.shape[1:] != (SIDE, SIDE, 3):
        raise ValueError(f"crops must be uint8 (N, {SIDE}, {SIDE}, 3), not {crops.dtype} {crops.shape}")


def _check_values(values: Floats, count: int) -> None:
    if values.shape != (count, len(VALUES)) or not np.isfinite(values).all():
        raise ValueError(f"steering values must be finite and of shape ({count}, {len(VALUES)})")
