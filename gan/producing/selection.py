"""Chooses the images of a batch among the candidates, which arrive in the order of their indices.

Duplicates are dropped. So are images that resemble a training face, which the release filter detects. If a
person has several images and one of them is dropped, all of them are. This is the one step that sees every image
in turn, so it does as little as it can.
"""

from collections.abc import Callable, Generator, Iterator
from typing import Final

import numpy as np
from numpy.typing import NDArray

from facechain.consensus.latent_vectors import MAX_INDEX
from facechain.gan.base.errors import ConfigError, FilterError
from facechain.gan.real_faces.datasets import Pixels

from .candidate_log import CandidateLog, Draw
from .chunk import Chunk
from .duplicates import DuplicateFinder
from .image_spool import ImageSpool
from .options import BatchOptions

MAX_CANDIDATES_PER_IMAGE: Final = 10
"""Selecting a batch fails if more than this many images must be generated for each image requested."""
BLANK_LEVELS: Final = 4
"""An image is blank if no colour channel varies by more than this. Safety checkers write black images."""

type Progress = Callable[[str, int, int], object]
"""A progress callback that receives the step's name, the amount done and the total."""


class Selection:
    """The images that were chosen for a batch, with counts of the candidates that were dropped.

    `available` is the number of images of a folder. Its blank ones are dropped too, and the batch may then be smaller
    than its count. `chunk_images` is the size of the chunks that the selection yields.
    """

    def __init__(
        self, options: BatchOptions, log: CandidateLog, *, chunk_images: int, available: int | None = None
    ) -> None:
        self.indices: list[int] = []
        self.blank: list[int] = []
        self.candidates = self.rejected = self.duplicates = self.withheld = 0
        self.is_complete = False
        self._options, self._log = options, log
        self._chunk_images, self._available = chunk_images, available
        self._computed_by: dict[str, set[str]] = {}
        self._spool_start = options.first // options.micro_batch * options.micro_batch
        self._finder = DuplicateFinder(
            lambda kept: log.spool[self.indices[kept] - self._spool_start], rms_levels=options.duplicate_rms
        )
        self._incomplete: tuple[Pixels, NDArray[np.bool_]] | None = None

    @property
    def computed_by(self) -> dict[str, str]:
        """The kinds of device that generated the images, and the versions of their libraries."""
        return {name: ", ".join(sorted(values)) for name, values in self._computed_by.items()}

    @property
    def images(self) -> ImageSpool:
        return self._images(self.indices)

    def choose(self, draw: Draw, on_progress: Progress = lambda *_: None) -> Generator[Chunk]:
        """Draw candidates until the batch is full. Yield its images as soon as it is certain that they are in it.

        Raises:
            FilterError: so few images pass that the generator may have memorised its training set.
        """
        count, done = self._options.count, 0
        while blocks := self._next_blocks():
            for chunk in self._log.candidates(draw, blocks, self._options.micro_batch):
                self._add(chunk)
                chosen = min(len(self.indices), count)
                on_progress("generate" if self._available is None else "read", chosen, count)
                stop = chosen - chosen % self._chunk_images
                yield from self.chunks(done, stop)
                done = stop
        if not self.indices:
            raise self._too_few()
        del self.indices[count:]
        self.is_complete = True
        yield from self.chunks(done)

    def chunks(self, start: int = 0, stop: int | None = None) -> Iterator[Chunk]:
        """Yield the chosen images, or those from number `start` to `stop`."""
        for first in range(start, len(self.indices) if stop is None else stop, self._chunk_images):
            indices = self.indices[first : first + self._chunk_images]
            yield Chunk(indices=indices, pixels=self._images(indices)[:])

    def withhold(self, is_withheld: NDArray[np.bool_]) -> None:
        """Drop the images whose cluster is too small."""
        self.indices = np.array(self.indices)[~is_withheld].tolist()
        self.withheld = int(is_withheld.sum())

    def _images(self, indices: list[int]) -> ImageSpool:
        return self._log.spool.select([index - self._spool_start for index in indices])

    @property
    def _waiting(self) -> int:
        """The number of images whose person has more of them in the next micro-batch."""
        return self.candidates % self._options.per_person

    def _next_blocks(self) -> range:
        """Return the numbers of the micro-batches that would fill the batch if none of their images were dropped."""
        options, micro_batch = self._options, self._options.micro_batch
        needed = options.next_person(options.count)
        if len(self.indices) >= needed or self.candidates == self._available:
            return range(0)
        wanted = needed - len(self.indices) - self._waiting
        if self._available is not None:
            wanted = min(wanted, self._available - self.candidates)
        elif self.candidates > MAX_CANDIDATES_PER_IMAGE * needed + micro_batch:
            raise self._too_few()
        start = options.first + self.candidates
        blocks = range(start // micro_batch, -(-(start + wanted) // micro_batch))
        if blocks.stop * micro_batch > MAX_INDEX + 1:
            raise ConfigError(f"image numbers for a seed cannot exceed {MAX_INDEX:,}", advice="lower --first")
        return blocks

    def _add(self, chunk: Chunk) -> None:
        per_person, new = (
            self._options.per_person,
            slice(max(0, self._options.first - chunk.indices[0]), None),
        )
        accepted = np.ones(len(chunk.indices), np.bool_)
        accepted[list(chunk.rejected)] = False
        images, accepted = chunk.pixels[new], accepted[new]
        first = self._options.first + self.candidates - self._waiting
        self.candidates += len(images)
        if self._incomplete is not None:
            images = np.concatenate([self._incomplete[0], images])
            accepted = np.concatenate([self._incomplete[1], accepted])
        for name, value in chunk.computed_by.items():
            self._computed_by.setdefault(name, set()).add(value)
        whole = len(images) - self._waiting
        self._incomplete = (images[whole:], accepted[whole:]) if self._waiting else None
        passed = np.flatnonzero(accepted[:whole].reshape(-1, per_person).all(axis=1).repeat(per_person))
        self.rejected += whole - len(passed)
        if self._available is not None:
            is_blank = np.array([_is_blank(images[place]) for place in passed], np.bool_)
            self.blank += (first + passed[is_blank]).tolist()
            passed = passed[~is_blank]
        kept = passed[
            self._finder.add(images if len(passed) == len(images) else images[passed], group=per_person)
        ]
        self.duplicates += len(passed) - len(kept)
        self.indices += (first + kept).tolist()

    def _too_few(self) -> FilterError:
        remain = f"only {len(self.indices)} of {self.candidates} candidates remain"
        if len(self.blank) == self.candidates:
            return FilterError("every image is blank", advice="check the program that made the images")
        if self.duplicates > self.rejected:
            return FilterError(
                f"the generator produces too many duplicates: {remain} after removing them",
                advice="check that the generator's output depends on its input, or train it further",
            )
        advice = "the generator may have memorised its training set: do not release it"
        if self._options.per_person > 1:
            advice = (
                "a person is dropped if any of their images is rejected, so try a lower --per-person. "
                f"If that does not help, {advice}"
            )
        return FilterError(f"the release filter rejected too many faces: {remain}", advice=advice)


def _is_blank(image: Pixels) -> bool:
    spread = image.max(axis=0).max(axis=0) - image.min(axis=0).min(axis=0)  # faster than both axes at once
    return bool(spread.max() <= BLANK_LEVELS)
