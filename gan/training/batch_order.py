"""Decide which images each training step uses. The data set is shuffled again for every epoch."""

from __future__ import annotations

import math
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


class ClusterBatches:
    """An order of batches in which each batch has the images of one cluster.

    An epoch shows every image. A cluster's last batch is filled up with images that the epoch has shown already.

    Args:
        clusters: the cluster of each image.
    """

    def __init__(self, clusters: NDArray[np.int64]) -> None:
        self._members = [np.flatnonzero(clusters == cluster) for cluster in np.unique(clusters)]

    def __call__(self, step: int, *, batch: int, seed_of: Callable[[int], int]) -> NDArray[np.int64]:
        """Return the indices of the images that a step uses. The arguments are those of `batch_indices`."""
        counts = [math.ceil(len(members) / batch) for members in self._members]
        epoch, position = divmod(step, sum(counts))
        draw = np.random.Generator(np.random.Philox(seed_of(epoch)))
        batches = [
            np.resize(draw.permutation(members), (count, batch))
            for members, count in zip(self._members, counts, strict=True)
        ]
        return np.asarray(np.concatenate(batches)[draw.permutation(sum(counts))[position]])


@lru_cache(maxsize=1)
def _shuffled(count: int, seed: int) -> NDArray[np.int64]:
    return np.random.Generator(np.random.Philox(seed)).permutation(count)
