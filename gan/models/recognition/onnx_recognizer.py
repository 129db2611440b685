"""Run a face recogniser that the user gives as an ONNX file in ArcFace's usual form.

It takes one aligned face of 112 x 112 pixels, and returns one vector. Other sizes, such as SphereFace's 96 x 112,
and channels in the last place are accepted too. A similarity transform brings the eyes, the nose and the corners of the
mouth closest to `FIVE_POINTS`.

An ONNX file does not say how it expects its pixels, so `INPUT_FORMS` lists the usual ways.
"""

import hashlib
from collections.abc import Iterable, Sequence
from dataclasses import astuple, dataclass
from pathlib import Path
from typing import Final, Self

import cv2
import numpy as np

from facechain.gan.base.errors import ConfigError
from facechain.gan.real_faces.datasets import Pixels
from facechain.media.faces.alignment import Array, Placement
from facechain.media.faces.crop_geometry_and_attributes import Floats
from facechain.media.formats.onnx_file import OnnxRefused, weight_files
from facechain.media.onnx_network import OnnxNetwork

from .similarity import unit_rows

SIDE: Final = 112
FIVE_POINTS: Final = np.array(
    [38.2946 + 51.6963j, 73.5318 + 51.5014j, 56.0252 + 71.7366j, 41.5493 + 92.3655j, 70.7299 + 92.2041j]
)
"""The usual landmarks (x + iy) in 112 x 112 pixels. They are scaled to the input's height and centred in its width."""
INPUT_SIDES: Final = range(32, 257)
VECTOR_LENGTHS: Final = range(8, 4097)
FILE_BYTES_MAX: Final = 2**31
"""The most that one file of Protocol Buffers, and so of ONNX, can have."""
RGB: Final = 3
FORM_ADVICE: Final = "specify an ONNX file that takes one aligned face of 112x112 pixels and returns one vector, as ArcFace does"

type Face = tuple[Pixels, Array]
"""An RGB image, and the five landmarks of a face in it."""

RANGES: Final[dict[str, tuple[tuple[float, ...], tuple[float, ...]]]] = {
    "-1 to 1": ((127.5,), (1.0,)),
    "0 to 255": ((1.0,), (0.0,)),
    "0 to 1": ((255.0,), (0.0,)),
    "ImageNet's mean and deviation": ((58.395, 57.12, 57.375), (2.1179, 2.0357, 1.8044)),
}
"""For each range of values: by what red, green and blue are divided, and what is then subtracted."""


@dataclass(frozen=True, slots=True, kw_only=True)
class InputForm:
    """The range of values and the order of the colours that a network gets."""

    values: str = "-1 to 1"
    """A key of `RANGES`."""
    is_bgr: bool = False

    def __str__(self) -> str:
        return f"{self.values}, BGR" if self.is_bgr else self.values

    def apply(self, crop: Pixels) -> Floats:
        """Convert an RGB image (H, W, 3) to this form."""
        divisor, shift = (np.array(numbers, np.float32) for numbers in RANGES[self.values])
        scaled = np.asarray(crop / divisor - shift, dtype=np.float32)
        return scaled[..., ::-1] if self.is_bgr else scaled


INPUT_FORMS: Final = tuple(
    InputForm(values=values, is_bgr=is_bgr) for is_bgr in (False, True) for values in RANGES
)
"""All forms, the more usual ones first."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Window:
    """The part of the aligned crop that a set's images show, as the pixels that are missing at each edge of 112 x 112.

    The crop reaches beyond a tightly framed image, and is padded there. A recogniser would tell such images from wider
    ones by that padding alone, so both kinds are cut to the part that they have in common.
    """

    left: int = 0
    top: int = 0
    right: int = 0
    bottom: int = 0

    @classmethod
    def of(cls, faces: Sequence[Face]) -> Self:
        """Return the window of the typical one among these faces. It always includes the five landmarks."""
        missing = []
        for image, landmarks in faces:
            height, width = image.shape[:2]
            x, y = landmarks.mean().real, landmarks.mean().imag
            edges = np.array([complex(0, y), complex(x, 0), complex(width - 1, y), complex(x, height - 1)])
            left, top, right, bottom = _fit(FIVE_POINTS, landmarks).to_crop(edges)
            missing.append((left.real, top.imag, SIDE - 1 - right.real, SIDE - 1 - bottom.imag))
        typical = np.median(missing or [(0, 0, 0, 0)], axis=0).clip(0, (30, 42, 30, 12))
        left, top, right, bottom = map(round, typical.tolist())
        return cls(left=left, top=top, right=right, bottom=bottom)

    def __and__(self, other: Window) -> Window:
        left, top, right, bottom = map(max, astuple(self), astuple(other), strict=True)
        return Window(left=left, top=top, right=right, bottom=bottom)

    def apply(self, crop: Pixels) -> Pixels:
        """Replace what lies outside the window in an aligned crop with the pixels at the window's edge."""
        height, width = crop.shape[:2]
        beside = (height - width) / 2
        top, bottom = (round(edge * height / SIDE) for edge in (self.top, self.bottom))
        left, right = (max(0, round(edge * height / SIDE - beside)) for edge in (self.left, self.right))
        inner = crop[top : height - bottom, left : width - right]
        return np.pad(inner, ((top, bottom), (left, right), (0, 0)), mode="edge")


WHOLE_CROP: Final = Window()
PORTRAIT_WINDOW: Final = Window(left=7, top=23, right=7, bottom=0)
"""The window of a portrait generator's images, which are framed like FairFace's."""


class OnnxRecognizer:
    """Maps faces to embeddings, whose cosine is high for one person. It is thread-safe.

    Raises:
        ConfigError: the file is not a recogniser of that form.
    """

    def __init__(self, path: Path) -> None:
        self.path = path
        self.forms: tuple[InputForm, ...] = (InputForm(),)
        """The ways in which the network gets its pixels. `recognizer_trial` finds those that may be right."""
        try:
            if path.stat().st_size > FILE_BYTES_MAX:
                raise self._refusal("it is larger than 2 GiB")
            content = path.read_bytes()
            weights = self._weight_files(content)
            self.digest = _hash_of_all(content, weights)
            """The SHA-256 of the file, followed by its files of weights in the order of their names."""
            self._network = OnnxNetwork(content, path=path.absolute() if weights else None)
        except OSError as error:
            raise ConfigError(
                f"cannot read the recogniser {error.filename or path}: {error.strerror}"
            ) from error
        except ValueError as error:
            raise self._refusal(f"ONNX Runtime cannot load it ({error!s:.200})") from error
        self._input, self._has_planes, self.height, self.width = self._read_input()
        self._points = (FIVE_POINTS - SIDE / 2) * self.height / SIDE + self.width / 2
        ramp = np.indices((self.height, self.width, RGB)).sum(axis=0).astype(np.uint8)
        self._length = len(self._run(ramp, InputForm()))

    @property
    def dimensions(self) -> int:
        return self._length * len(self.forms)

    def embed(self, faces: Iterable[Face], window: Window = WHOLE_CROP, *, mirror: bool = False) -> Floats:
        """Return an embedding of length 1 for each face. With `mirror`, that of its mirror image is added to it.

        An embedding has one part of equal length for each of the `forms`.
        """
        crops, run = (window.apply(self._crop(*face)) for face in faces), self._run
        rows = [
            run(crop, form) + run(crop[:, ::-1], form) if mirror else run(crop, form)
            for crop in crops
            for form in self.forms
        ]
        parts = unit_rows(np.array(rows, dtype=np.float32).reshape(-1, self._length))
        return parts.reshape(-1, self.dimensions) / np.float32(len(self.forms) ** 0.5)

    def _weight_files(self, content: bytes) -> list[Path]:
        try:
            names = weight_files(content)
        except OnnxRefused:
            return []  # ONNX Runtime says what is wrong with the file
        for name in names:
            if Path(name).is_absolute() or ".." in Path(name).parts:
                raise self._refusal(f"it refers to weights outside its folder, in {name!r:.80}")
            if not (self.path.parent / name).is_file():
                raise ConfigError(
                    f"the recogniser {self.path} stores its weights in the file {name!r:.80}, which is missing",
                    advice="put that file into the recogniser's folder",
                )
        return [self.path.parent / name for name in names]

    def _read_input(self) -> tuple[str, bool, int, int]:
        """Return the name of the network's input, whether its channels come first, and its height and width."""
        inputs = self._network.inputs
        if len(inputs) != 1:
            raise self._refusal(f"it has {len(inputs)} inputs")
        name, kind, shape = inputs[0].name, inputs[0].type, list(inputs[0].shape or ())
        has_planes = shape[1:2] == [RGB]
        sides = [
            side if isinstance(side, int) else SIDE for side in (shape[2:] if has_planes else shape[1:3])
        ]
        is_image = len(shape) == 4 and (has_planes or shape[3] == RGB)
        if not (is_image and all(side in INPUT_SIDES for side in sides)):
            raise self._refusal(f"its input has the shape {shape!s:.80}")
        if kind != "tensor(float)":
            raise self._refusal(f"its input is a {kind}, not a tensor of 32-bit floats")
        return name, has_planes, sides[0], sides[1]

    def _crop(self, image: Pixels, landmarks: Array) -> Pixels:
        side = max(self.height, self.width)
        square = _fit(self._points, landmarks).cut(image, side, interpolation=cv2.INTER_CUBIC)
        return square[: self.height, : self.width]

    def _run(self, crop: Pixels, form: InputForm) -> Floats:
        image = form.apply(crop)[None]
        try:
            output = self._network(
                **{self._input: image.transpose(0, 3, 1, 2) if self._has_planes else image}
            )
        except ValueError as error:
            raise self._refusal(f"it failed on a single face ({error!s:.200})") from error
        vector = np.squeeze(output)
        if vector.ndim != 1 or len(vector) not in VECTOR_LENGTHS or vector.dtype.kind != "f":
            raise self._refusal(f"it returns {vector.dtype} values of shape {list(np.shape(output))}")
        if not np.isfinite(vector).all():
            raise self._refusal("it returns values that are not finite")
        return vector.astype(np.float32)

    def _refusal(self, reason: str) -> ConfigError:
        return ConfigError(f"{self.path} is not a face recogniser: {reason}", advice=FORM_ADVICE)


def _hash_of_all(content: bytes, files: Sequence[Path]) -> str:
    digest = hashlib.sha256(content)
    for path in files:
        with path.open("rb") as file:
            hashlib.file_digest(file, lambda: digest)
    return digest.hexdigest()


def _fit(points: Array, landmarks: Array) -> Placement:
    """Return where the crop lies in which `landmarks` come closest to `points`."""
    step, origin = np.polyfit(points, landmarks, 1)
    return Placement(origin=complex(origin), step=complex(step) or 1)
