"""Read and write `expressions.jsonl`: a header line, then one line of predictions per image (docs/formats.md).

A batch folder may contain this file as off-chain metadata. Readers check it against the images' hashes. This
module does not need torch.
"""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

import numpy as np
from numpy.typing import NDArray

from facechain.consensus.base.bounded_json import parse_json
from facechain.consensus.payloads import MAX_BATCH_RECORDS
from facechain.gan.base.errors import DatasetError
from facechain.gan.base.json_files import canonical_json
from facechain.system.files.atomic_write import write_atomically

from .classes import CLASSES

FORMAT: Final = "facechain-expressions-1"
MAX_LINE_BYTES: Final = 8192
DECIMALS: Final = 4
SUM_TOLERANCE: Final = 0.001
"""How far an image's seven probabilities may sum from 1. Rounding them causes an error of up to 0.00035."""
HASH_DIGITS: Final = 64


@dataclass(frozen=True, slots=True, kw_only=True)
class ImageExpression:
    """A classifier's prediction for one face image: the probability of each facial expression, such as "happy"."""

    name: str
    file_hash: bytes
    """The SHA-256 of the image file that this prediction is for."""
    probabilities: tuple[float, ...]
    """The rounded probabilities, in the order of `CLASSES`."""

    @property
    def expression(self) -> str:
        """The most probable class."""
        return CLASSES[self.probabilities.index(max(self.probabilities))]


@dataclass(frozen=True, slots=True, kw_only=True)
class ExpressionTable:
    """All predictions of one classifier for one set of images."""

    classifier: bytes
    """SHA-256 of the classifier's file."""
    images: tuple[ImageExpression, ...]

    def probabilities(self) -> NDArray[np.float32]:
        """Return an array with a row per image and a column for each of the 7 expressions, rounded as in the file."""
        return np.array([image.probabilities for image in self.images], dtype=np.float32)


def make_table(
    names: Sequence[str],
    file_hashes: Sequence[bytes],
    probabilities: Iterable[Iterable[float]],
    *,
    classifier: bytes,
) -> ExpressionTable:
    """Build a table of predictions. `probabilities` has a row for each image and a column for each of 7 expressions."""
    return ExpressionTable(
        classifier=classifier,
        images=tuple(
            ImageExpression(
                name=name,
                file_hash=file_hash,
                probabilities=tuple(round(float(value), DECIMALS) for value in row),
            )
            for name, file_hash, row in zip(names, file_hashes, probabilities, strict=True)
        ),
    )


def write_table(path: Path, table: ExpressionTable) -> None:
    """Write predictions to `path`. The same predictions always give the same bytes."""
    head = {
        "format": FORMAT,
        "classes": list(CLASSES),
        "classifier_sha256": table.classifier.hex(),
        "count": len(table.images),
        "labels": "predicted",
    }
    lines = [canonical_json(head), *(canonical_json(_line(image)) for image in table.images)]
    write_atomically(path, lambda temporary: temporary.write_bytes(b"".join(lines)))


def read_table(path: Path, *, file_hashes: Sequence[bytes] | None = None) -> ExpressionTable:
    """Read and check a file of predictions.

    Args:
        path: the file.
        file_hashes: hashes of the images that it must describe, in order. None skips this check.

    Raises:
        DatasetError: a line is damaged or out of range, or the file describes other images.
    """
    lines = _lines(path)
    head = next(lines, {})
    if head.get("format") != FORMAT or head.get("classes") != list(CLASSES):
        raise DatasetError(
            f"{path} is not a table of expressions in the format {FORMAT}, with classes {', '.join(CLASSES)}"
        )
    images = tuple(_image(path, number, line) for number, line in enumerate(lines, start=2))
    if head.get("count") != len(images):
        raise DatasetError(f"{path} has {len(images)} images, but its header says {head.get('count')}")
    if file_hashes is not None:
        _check_images(path, images, file_hashes)
    return ExpressionTable(classifier=_hash(path, 1, head.get("classifier_sha256")), images=images)


def _line(image: ImageExpression) -> dict[str, object]:
    return {
        "file": image.name,
        "file_sha256": image.file_hash.hex(),
        "expression": image.expression,
        "confidence": max(image.probabilities),
        "probabilities": list(image.probabilities),
    }


def _lines(path: Path) -> Iterator[dict[str, Any]]:
    try:
        with path.open("rb") as file:
            for number in range(1, MAX_BATCH_RECORDS + 2):
                line = file.readline(MAX_LINE_BYTES + 1)
                if not line:
                    return
                yield _decode(path, number, line)
            if file.read(1):
                raise DatasetError(f"{path} has more than {MAX_BATCH_RECORDS} images")
    except OSError as error:
        raise DatasetError(f"cannot read the predictions {path}: {error.strerror}") from error


def _decode(path: Path, number: int, line: bytes) -> dict[str, Any]:
    if len(line) > MAX_LINE_BYTES:
        raise _bad(path, number, f"at most {MAX_LINE_BYTES} bytes", "a longer line")
    try:
        content: object = parse_json(line)
    except (ValueError, RecursionError) as error:
        raise _bad(path, number, "JSON", str(error)) from error
    if not isinstance(content, dict):
        raise _bad(path, number, "an object", type(content).__name__)
    return content


def _image(path: Path, number: int, line: dict[str, Any]) -> ImageExpression:
    name, values = line.get("file"), line.get("probabilities")
    if not isinstance(name, str) or not name:
        raise _bad(path, number, "the name of a file", repr(name))
    if not isinstance(values, list) or len(values) != len(CLASSES) or not all(map(_is_share, values)):
        raise _bad(path, number, f"{len(CLASSES)} probabilities from 0 to 1", repr(values))
    if abs(sum(values) - 1.0) > SUM_TOLERANCE:
        raise _bad(path, number, "probabilities with sum 1", str(sum(values)))
    image = ImageExpression(
        name=name,
        file_hash=_hash(path, number, line.get("file_sha256")),
        probabilities=tuple(float(value) for value in values),
    )
    stated = (line.get("expression"), line.get("confidence"))
    if stated != (image.expression, max(image.probabilities)):
        raise _bad(path, number, f"{image.expression} with {max(image.probabilities)}", str(stated))
    return image


def _is_share(value: object) -> bool:
    return isinstance(value, int | float) and not isinstance(value, bool) and 0 <= value <= 1


def _hash(path: Path, number: int, value: object) -> bytes:
    text = value if isinstance(value, str) else ""
    if len(text) != HASH_DIGITS or set(text) - set("0123456789abcdef"):
        raise _bad(path, number, "64 lower-case hex digits", repr(value))
    return bytes.fromhex(text)


def _check_images(path: Path, images: Sequence[ImageExpression], file_hashes: Sequence[bytes]) -> None:
    if len(images) != len(file_hashes):
        raise DatasetError(
            f"{path} describes a different set of images: {len(images)} instead of {len(file_hashes)}"
        )
    for image, expected in zip(images, file_hashes, strict=True):
        if image.file_hash != expected:
            raise DatasetError(
                f"{path} describes a different {image.name}: the recorded SHA-256 does not match the image"
            )


def _bad(path: Path, number: int, expected: str, got: str) -> DatasetError:
    return DatasetError(f"{path} line {number}", expected=expected, got=got)
