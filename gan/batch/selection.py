"""Generate images in index order, and select those that are fit for a batch.

Duplicates are dropped. So are images that resemble a training face, which the release filter detects.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, replace

import numpy as np
from numpy.typing import NDArray

from ..data.datasets import Pixels
from ..data.generated_duplicates import DEFAULT_RMS_LEVELS, unique_images
from ..errors import FilterError
from .engine import Engine

MAX_CANDIDATES_PER_IMAGE = 10
"""Selecting a batch fails if more than this many images must be generated for each image requested."""


Progress = Callable[[str, int, int], None]
"""A progress callback that receives the step's name, the amount done and the total."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Selection:
    """The images chosen for a batch, with counts of the candidates that were dropped."""

    indices: tuple[int, ...]
    images: Pixels
    candidates: int
    rejected: int
    duplicates: int
    withheld: int = 0
    """Number of images that were dropped after k-means clustering, because their cluster had too few members."""

    def without(self, gone: NDArray[np.bool_]) -> Selection:
        """Return a copy without the images for which `gone` (N,) is true.

        They are counted in `withheld`, the number of images dropped because their cluster was too small.
        """
        return replace(
            self,
            indices=tuple(np.asarray(self.indices, dtype=np.int64)[~gone].tolist()),
            images=self.images[~gone],
            withheld=self.withheld + int(gone.sum()),
        )


def select_images(
    engine: Engine,
    *,
    count: int,
    micro_batch: int,
    duplicate_rms: float = DEFAULT_RMS_LEVELS,
    on_progress: Progress = lambda *_: None,
) -> Selection:
    """Generate images number 0, 1, 2 and so on with `engine`, until `count` acceptable ones have been collected.

    An image is dropped if it resembles a training face or repeats an earlier image.

    Raises:
        FilterError: so few images pass that the generator may have memorised its training set.
    """
    images: Pixels | None = None
    indices = np.empty(0, dtype=np.int64)
    candidates = rejected = duplicates = 0
    block = 0
    while len(indices) < count:
        if candidates > MAX_CANDIDATES_PER_IMAGE * count + micro_batch:
            raise FilterError(
                f"the release filter rejects too many faces: only {len(indices)} of {candidates} candidates "
                "remain",
                hint="the generator may have memorised its training set: do not release it",
            )
        blocks = range(block, block + -(-(count - len(indices)) // micro_batch))
        block = blocks.stop
        fresh = [] if images is None else [images]
        numbers = [indices]
        for rendered in engine.candidates(blocks):
            candidates += len(rendered.images)
            rejected += int((~rendered.accepted).sum())
            fresh.append(rendered.images[rendered.accepted])
            numbers.append(rendered.block * micro_batch + np.flatnonzero(rendered.accepted))
            on_progress("generate", min(sum(map(len, fresh)), count), count)
        images, indices = np.concatenate(fresh), np.concatenate(numbers)
        single = unique_images(images, rms_levels=duplicate_rms)
        duplicates += int((~single).sum())
        images, indices = images[single], indices[single]
    if images is None:
        raise FilterError(f"a batch needs at least 1 image, not {count}")
    return Selection(
        indices=tuple(indices[:count].tolist()),
        images=images[:count],
        candidates=candidates,
        rejected=rejected,
        duplicates=duplicates,
    )
