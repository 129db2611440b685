"""Decode a data set's images one by one, skip duplicates, and compute the data set's digest.

Damaged images are collected, so that one error can name them all.
"""

import hashlib
from collections import defaultdict
from collections.abc import Callable, Iterator
from pathlib import Path, PurePosixPath
from typing import Final

import numpy as np
from PIL import Image

from facechain.gan.base.errors import DatasetError
from facechain.media.formats.identification import PHOTOGRAPHS, SUFFIXES

from .decode_image import Cut, Pixels, conversion_of, decode_image, fit
from .ingest_statistics import COPY, IngestStatistics
from .list_files import File
from .reading_rules import LATEST_RULES, ReadingRules
from .remembered_faces import RealFaces
from .source_duplicates import DuplicateIndex, sketch

MAX_IMAGES: Final = 1_000_000
PROBLEMS_SHOWN: Final = 8
FORMER_SUFFIXES: Final = frozenset({".png", ".webp", ".jpg", ".jpeg", ".bmp"})
"""The suffixes of the files that `former_digest` covers."""

Progress = Callable[[int], object]
TrainingSplit = bool | None
"""Which part of a data set an image belongs to: True for training, False for testing, None if unknown.

An image that occurs in both parts is kept in both, so that evaluation can report the overlap.
"""


class ImageLoader:
    """Collects and decodes the images of one data set.

    Args:
        resolution: output side length in pixels. None keeps the images' size, which must be the same for all.
        census: counts the files that are used and left out.
        once_anywhere: if true, the same image under any path or in any format is a duplicate. If false, a
            duplicate must have the same bytes and the same path, as in an archive next to its unpacked
            folder.
        rules: the version of the reading rules.
        cut: chooses the square that is used of each image; by default the central one.
        finish: a conversion that is applied to each decoded image.
        progress: called with the number of images so far.
        real: is shown each distinct file, if the images are to be remembered as real faces.
    """

    def __init__(
        self,
        *,
        resolution: int | None,
        census: IngestStatistics,
        once_anywhere: bool = True,
        rules: ReadingRules = LATEST_RULES,
        cut: Cut | None = None,
        finish: Callable[[Pixels], Pixels] = lambda pixels: pixels,
        progress: Progress | None = None,
        real: RealFaces | None = None,
    ) -> None:
        self._resolution = resolution
        self._census = census
        self._once_anywhere = once_anywhere
        self._cut = cut or fit
        self._convert = conversion_of(rules)
        self._takes_sketches = rules.joins_copies and once_anywhere and resolution is not None
        self.sketches: dict[str, Pixels] = {}
        """The `sketch` of each image by its name, if the rules join copies."""
        self._finish = finish
        self._progress, self._real = progress, real
        self._frames: list[Pixels] = []
        self._problems: list[tuple[str, str]] = []
        """Path and message of each unusable image. Keeping the exception would keep the file's bytes in memory."""
        self._places: dict[bytes, list[tuple[str, TrainingSplit]]] = defaultdict(list)
        self._originals = DuplicateIndex()
        self._numbers: dict[bytes, int] = {}
        """Maps a file's SHA-256 to the index of the image that it contains."""
        self._digest = hashlib.sha256()
        self._former = hashlib.sha256()
        self.names: list[str] = []
        self.paths: list[str] = []
        self.file_hashes: list[bytes] = []
        self.hashes_by_name: dict[str, bytes] = {}
        """The SHA-256 of every image file, with the duplicates."""
        self.copy_names: list[str] = []
        """The names of the files that were skipped as duplicates, in the same order as `copies`."""
        self.copy_pixels: list[Pixels | None] = []
        """The decoded image of each file that was skipped as a duplicate, or None if it equals its original exactly."""
        self._near_copies: dict[bytes, Pixels] = {}
        self.copies: list[tuple[str, int]] = []
        """The path of each image that was skipped as a duplicate, and the index of the image that it duplicates.

        It is filled only if duplicates are detected across all paths and formats (the option
        `once_anywhere`).
        """

    @property
    def digest(self) -> str:
        """The hex SHA-256 over the name and content of every image."""
        return self._digest.hexdigest()

    @property
    def former_digest(self) -> str:
        """The data set's digest with duplicates included, as runs without file counts record it."""
        return self._former.hexdigest()

    @property
    def has_problems(self) -> bool:
        """Whether any image read so far was unusable, for example because it could not be decoded."""
        return bool(self._problems)

    def take(self, file: File, side: TrainingSplit = None) -> bool:
        """Add `file` if its suffix is that of an image. Return False for any other file.

        `side` is True for a training image, False for a test image, and None if that is unknown.

        Raises:
            DatasetError: the data set has too many images.
        """
        ending = PurePosixPath(file.path).suffix.lower()
        if ending not in SUFFIXES:
            if self._real is not None:
                self._real.take_record(file)
            return False
        try:
            self._take_image(file, ending, side)
        except DatasetError as error:
            if len(self._frames) >= MAX_IMAGES:
                raise
            self._problems.append((file.path, error.diagnostics()))
        return True

    def _take_image(self, file: File, ending: str, side: TrainingSplit) -> None:
        data = file.read()
        content = self.hashes_by_name[file.name] = hashlib.sha256(data).digest()
        if ending in FORMER_SUFFIXES:
            self._former.update(_digest_entry(file.name, content))
        places = self._paths_with(content, side)
        own = f"/{file.inside}"
        is_copy = any(self._once_anywhere or own.endswith(other) or other.endswith(own) for other in places)
        self._places[content].append((own, side))
        if is_copy:
            self._skip_duplicate(file, content)
            return

        transparent = self._census.transparent

        def cut(image: Image.Image, resolution: int | None) -> Pixels:
            if self._real is not None:
                self._real.take_image(
                    data, content, image, is_transparent=self._census.transparent > transparent
                )
            if self._takes_sketches:
                self.sketches[file.name] = sketch(image)
            return self._cut(image, resolution)

        def note() -> None:
            self._census.transparent += 1

        frame = self._finish(
            decode_image(
                file.path, data, self._resolution, cut=cut, convert=self._convert, on_transparent=note
            )
        )
        self._check_fits(file.path, frame)
        if self._once_anywhere:
            self._numbers[content] = self._originals.place(file.path, frame)
            if self._numbers[content] < len(self._frames):
                if not np.array_equal(frame, self._frames[self._numbers[content]]):
                    self._near_copies[content] = frame
                self._skip_duplicate(file, content)
                return
        self._add(file.name, file.path, frame, content)

    def _skip_duplicate(self, file: File, content: bytes) -> None:
        self._census.leave(COPY)
        if content in self._numbers:
            self.copies.append((file.path, self._numbers[content]))
            self.copy_names.append(file.name)
            self.copy_pixels.append(self._near_copies.get(content))

    def _paths_with(self, content: bytes, side: TrainingSplit) -> Iterator[str]:
        return (place for place, other in self._places[content] if None in {side, other} or side == other)

    def take_row(self, table: File, number: int, frame: Pixels, side: TrainingSplit = None) -> bool:
        """Add the image `frame`, whose pixels were read from row `number` of a CSV table.

        Returns False, and skips the image, if it duplicates one from another table. `side` is True for a
        training image, False for a test image, and None if that is unknown.
        """
        content = hashlib.sha256(frame.tobytes()).digest()
        if any(place != table.name for place in self._paths_with(content, side)):
            self._census.leave(COPY)
            return False
        self._places[content].append((table.name, side))
        name = f"{table.name}/{number:06d}"
        fitted = self._finish(fit(Image.fromarray(frame), self._resolution))
        self._check_fits(name, fitted)
        self._add(name, name, fitted, content)
        if self._real is not None:
            self._real.take_image(b"", content, Image.fromarray(frame).convert("RGB"), is_transparent=False)
        return True

    def _check_fits(self, path: str, frame: Pixels) -> None:
        if len(self._frames) >= MAX_IMAGES:
            raise DatasetError(f"the data set has too many images; the limit is {MAX_IMAGES}")
        if self._frames and frame.shape != self._frames[0].shape:
            raise DatasetError(
                f"{path} is not the same size as the first image: {frame.shape[:2]} instead of "
                f"{self._frames[0].shape[:2]}"
            )

    def _add(self, name: str, path: str, frame: Pixels, content: bytes) -> None:
        self._digest.update(_digest_entry(name, content))
        self.file_hashes.append(content)
        self._frames.append(frame)
        self.names.append(name)
        self.paths.append(path)
        self._census.pictures += 1
        if self._progress is not None:
            self._progress(len(self._frames))

    def frames(self, source: Path) -> Pixels:
        """Return all decoded images as one array. `source` is the data set's path, for error messages.

        Raises:
            DatasetError: the data set has no images, or some could not be decoded. The message names them.
        """
        if len(self._problems) == 1:
            raise DatasetError(self._problems[0][1])
        if self._problems:
            shown = "; ".join(reason for _, reason in self._problems[:PROBLEMS_SHOWN])
            rest = ", ".join(path for path, _ in self._problems[PROBLEMS_SHOWN:])
            raise DatasetError(
                f"{len(self._problems)} images cannot be used: {shown}"
                + (f"; also affected: {rest}" if rest else "")
            )
        if not self._frames:
            left = f", left out: {self._census.reasons()}" if self._census.left_out else ""
            raise DatasetError(
                f"no images found in the data set {source}{left}",
                advice=f"the supported formats are {', '.join(item.name for item in PHOTOGRAPHS)}",
            )
        return np.stack(self._frames)


def _digest_entry(name: str, content: bytes) -> bytes:
    return f"{len(name)}:{name}".encode(errors="surrogateescape") + content
