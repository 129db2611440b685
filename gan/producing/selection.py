"""Generate images in index order, and select those that are fit for a batch.

Duplicates are dropped. So are images that resemble a training face, which the release filter detects. If a
person has several images and one of them is dropped, all of them are.
"""

from collections.abc import Callable, Mapping, Sequence
from contextlib import nullcontext
from dataclasses import dataclass, field, replace
from typing import IO

import numpy as np
from numpy.typing import NDArray

from facechain.consensus.latent_vectors import MAX_INDEX
from facechain.gan.base.errors import ConfigError, FilterError
from facechain.gan.real_faces.datasets import Pixels
from facechain.gan.real_faces.generated_duplicates import DEFAULT_RMS_LEVELS, DuplicateFinder

from .candidate_log import CandidateLog
from .engine import Candidates, Engine
from .image_spool import ImageSpool, open_spool

MAX_CANDIDATES_PER_IMAGE = 10
"""Selecting a batch fails if more than this many images must be generated for each image requested."""
BLANK_LEVELS = 4
"""An image is blank if no colour channel varies by more than this. Safety checkers write black images."""


Progress = Callable[[str, int, int], object]
"""A progress callback that receives the step's name, the amount done and the total."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Selection:
    """The images chosen for a batch, with counts of the candidates that were dropped."""

    indices: tuple[int, ...]
    images: Pixels | ImageSpool
    candidates: int
    rejected: int
    duplicates: int
    withheld: int = 0
    """Number of images that were dropped after k-means clustering, because their cluster had too few members."""
    computed_by: Mapping[str, str] = field(default_factory=dict)
    """The kinds of device that generated the images, and the versions of their libraries."""
    blank: tuple[int, ...] = ()
    """The indices of a folder's images that were dropped because they have a single colour."""

    def without(self, gone: NDArray[np.bool_]) -> Selection:
        """Return a copy without the images for which `gone` (N,) is true.

        They are counted in `withheld`, the number of images dropped because their cluster was too small.
        """
        images, staying = self.images, np.flatnonzero(~gone)
        return replace(
            self,
            indices=tuple(np.asarray(self.indices, dtype=np.int64)[~gone].tolist()),
            images=images.select(staying.tolist()) if isinstance(images, ImageSpool) else images[staying],
            withheld=self.withheld + int(gone.sum()),
        )


def select_images(
    engine: Engine,
    *,
    count: int,
    micro_batch: int,
    duplicate_rms: float = DEFAULT_RMS_LEVELS,
    on_progress: Progress = lambda *_: None,
    per_person: int = 1,
    available: int | None = None,
    spool: ImageSpool | None = None,
    on_first: Callable[[Pixels], object] = lambda _: None,
    on_chosen: Callable[[Sequence[int], Sequence[int]], object] = lambda *_: None,
    first: int = 0,
    log: IO[bytes] | None = None,
) -> Selection:
    """Take the images of `engine` from number `first` on, until `count` acceptable ones have been collected.

    An image is dropped if it resembles a training face or repeats an earlier image, and with it the others of its
    `per_person` consecutive ones. If the engine has only `available` images, blank ones are dropped too, and the
    selection may be smaller than `count`. The images are collected in `spool`, or else in an array. With the spool's
    `log`, an earlier run is continued (see `CandidateLog`). `on_first` gets the first accepted images.
    `on_chosen` gets the generator indices and the places in the spool of further images, as soon as it is certain
    that they are in the selection. `first` must begin a person.

    Raises:
        FilterError: so few images pass that the generator may have memorised its training set.
    """
    if count < 1:
        raise FilterError(f"a batch needs at least 1 image, not {count}")
    from threadpoolctl import threadpool_limits

    with (
        open_spool() if spool is None else nullcontext(spool) as images,
        # The search for duplicates multiplies small matrices, which several threads only slow down.
        threadpool_limits(limits=1, user_api="blas"),
    ):
        block, skipped = divmod(first, micro_batch)
        found = _Collector(
            images, first=first, skipped=skipped, per_person=per_person, duplicate_rms=duplicate_rms
        )
        needed, saved = _round_up(count, per_person), CandidateLog(images, log)
        while len(found.indices) < needed and found.candidates != available:
            if available is None and found.candidates > MAX_CANDIDATES_PER_IMAGE * needed + micro_batch:
                raise found.too_few(count)
            wanted = needed - len(found.indices) - found.waiting
            if available is not None:
                wanted = min(wanted, available - found.candidates)
            stop = _round_up(first + found.candidates + wanted, micro_batch)
            if stop > MAX_INDEX + 1:
                raise ConfigError(
                    f"image numbers for a seed cannot exceed {MAX_INDEX:,}", advice="lower --first"
                )
            for rendered in saved.candidates(engine, range(block, stop // micro_batch)):
                if not found.indices and rendered.accepted.any():
                    on_first(rendered.images[rendered.accepted])
                earlier = len(found.indices)
                found.add(rendered, drops_blank=available is not None)
                new = found.indices[earlier:count]
                on_chosen(new, [found.place_of(index) for index in new])
                on_progress(
                    "generate" if available is None else "read", min(len(found.indices), count), count
                )
            block = stop // micro_batch
        if not found.indices:
            raise found.too_few(count)
        chosen = images.select([found.place_of(index) for index in found.indices[:count]])
        return found.selection(chosen[:] if spool is None else chosen)


class _Collector:
    """Receives the micro-batches in order, lists the acceptable images, and counts the others.

    `images` has every candidate by then. The first micro-batch begins `skipped` images before number `first`.
    """

    def __init__(
        self, images: ImageSpool, *, first: int, skipped: int, per_person: int, duplicate_rms: float
    ) -> None:
        self.indices: list[int] = []
        self.blank: list[int] = []
        self.candidates = self.rejected = self.duplicates = 0
        self.computed_by: dict[str, set[str]] = {}
        self._first, self._skipped = first, skipped
        self._per_person = per_person
        self._finder = DuplicateFinder(
            lambda kept: images[self.place_of(self.indices[kept])], rms_levels=duplicate_rms
        )
        self._incomplete: tuple[Pixels, NDArray[np.bool_]] | None = None

    @property
    def waiting(self) -> int:
        """The number of images whose person has more of them in the next micro-batch."""
        return self.candidates % self._per_person

    def place_of(self, index: int) -> int:
        """Return where the spool has the image with this generator index."""
        return index - self._first + self._skipped

    def add(self, rendered: Candidates, *, drops_blank: bool) -> None:
        new = slice(0 if self.candidates else self._skipped, None)
        images, accepted = rendered.images[new], rendered.accepted[new]
        first = self._first + self.candidates - self.waiting
        self.candidates += len(images)
        if self._incomplete is not None:
            images = np.concatenate([self._incomplete[0], images])
            accepted = np.concatenate([self._incomplete[1], accepted])
        for name, value in rendered.computed_by.items():
            self.computed_by.setdefault(name, set()).add(value)
        whole = len(images) - self.waiting
        self._incomplete = (images[whole:], accepted[whole:]) if self.waiting else None
        passed = np.flatnonzero(
            accepted[:whole].reshape(-1, self._per_person).all(axis=1).repeat(self._per_person)
        )
        self.rejected += whole - len(passed)
        if drops_blank:
            is_blank = np.array([_is_blank(images[place]) for place in passed], np.bool_)
            self.blank += (first + passed[is_blank]).tolist()
            passed = passed[~is_blank]
        kept = passed[self._finder.add(images[passed], group=self._per_person)]
        self.duplicates += len(passed) - len(kept)
        self.indices += (first + kept).tolist()

    def selection(self, images: Pixels | ImageSpool) -> Selection:
        """Return the selection of `images`, which are the first of the acceptable ones."""
        return Selection(
            indices=tuple(self.indices[: len(images)]),
            images=images,
            candidates=self.candidates,
            rejected=self.rejected,
            duplicates=self.duplicates,
            computed_by={name: ", ".join(sorted(values)) for name, values in self.computed_by.items()},
            blank=tuple(self.blank),
        )

    def too_few(self, count: int) -> FilterError:
        remain = f"only {len(self.indices)} of {self.candidates} candidates remain"
        if len(self.blank) == self.candidates:
            return FilterError("every image is blank", advice="check the program that made the images")
        if self.duplicates > self.rejected:
            return FilterError(
                f"the generator produces too many duplicates: {remain} after removing them",
                advice="check that the generator's output depends on its input, or train it further",
            )
        advice = "the generator may have memorised its training set: do not release it"
        if self._per_person > 1:
            advice = (
                "a person is dropped if any of their images is rejected, so try a lower --per-person. "
                f"If that does not help, {advice}"
            )
        return FilterError(f"the release filter rejected too many faces: {remain}", advice=advice)


def _is_blank(image: Pixels) -> bool:
    spread = image.max(axis=0).max(axis=0) - image.min(axis=0).min(axis=0)  # faster than both axes at once
    return bool(spread.max() <= BLANK_LEVELS)


def _round_up(number: int, step: int) -> int:
    return -(-number // step) * step
