"""Decide which images each training step uses. The data set is shuffled again for every epoch."""

from __future__ import annotations

from collections.abc import Callable
from functools import lru_cache

import numpy as np
from numpy.typing import NDArray


def batch_indices(step: int, *, images: int, batch: int, seed_of: Callable[[int], int]) -> NDArray[np.int64]:
    """Return the indices of the `batch` images, out of `images`, that training step number `step` uses.

    `seed_of` maps an epoch's number to the seed of its shuffle. A resumed run therefore gets the same batches.
    """
    epoch, position = divmod(step, images // batch)
    return _shuffled(images, seed_of(epoch))[position * batch : (position + 1) * batch]


@lru_cache(maxsize=1)
def _shuffled(count: int, seed: int) -> NDArray[np.int64]:
    return np.random.Generator(np.random.Philox(seed)).permutation(count)
