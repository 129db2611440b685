"""Decide which images each training step uses. The data set is shuffled again for every epoch."""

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

    A cluster gets batches in proportion to its size, so every image is as likely to be shown as without clusters.

    Args:
        clusters: the cluster of each image.
    """

    def __init__(self, clusters: NDArray[np.int64]) -> None:
        self._members = [np.flatnonzero(clusters == cluster) for cluster in np.unique(clusters)]

    def __call__(self, step: int, *, batch: int, seed_of: Callable[[int], int]) -> NDArray[np.int64]:
        """Return the indices of the images that a step uses. The arguments are those of `batch_indices`."""
        images = sum(map(len, self._members))
        epoch, position = divmod(step, images // batch)
        draw = np.random.Generator(np.random.Philox(seed_of(epoch)))
        members = [draw.permutation(cluster) for cluster in self._members]
        # The clusters lie end to end in a ring, and a batch starts at every `batch`-th place after a random one.
        place = (draw.integers(images) + batch * draw.permutation(images // batch)[position]) % images
        ends = np.cumsum([len(cluster) for cluster in members])
        number = int(np.searchsorted(ends, place, side="right"))
        return np.asarray(np.take(members[number], place - ends[number] + np.arange(batch), mode="wrap"))


@lru_cache(maxsize=1)
def _shuffled(count: int, seed: int) -> NDArray[np.int64]:
    return np.random.Generator(np.random.Philox(seed)).permutation(count)
