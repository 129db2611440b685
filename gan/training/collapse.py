"""Detect mode collapse, in which the generator draws the same face, or a few faces, for every latent.

`variety` finds a generator whose images hardly differ, and can end a run. It is deceived by one face in varying
light, and by two faces that differ a lot. `Distinctness` finds those too, but only leads to a warning.
"""

from dataclasses import dataclass
from typing import Final, Self

import numpy as np
from numpy.typing import NDArray
from PIL import Image

from facechain.gan.base.errors import CollapseError

COLLAPSED_SHARE = 0.05
"""Generated images show mode collapse if they vary less than this fraction of how much real faces vary."""
COLLAPSED_CHECKPOINTS = 2
"""Training is aborted when the generated samples show mode collapse at this many checkpoints in a row."""
GRACE_IMAGES = 20_000
"""Mode collapse is ignored during the first this many training images, as a new generator varies little."""
TYPICAL_VARIETY: Final = 64.0
"""The `variety` of ordinary aligned faces, such as those of CelebA. It stands in for that of a private run's faces."""
DISTINCT_SAMPLE: Final = 64
DISTINCT_SIDE: Final = 32
"""How many images are compared for `Distinctness`, and at what size at most. Its limits hold only for these."""
WHOLE_MIN: Final = 0.6
MIDDLE_MIN: Final = 0.45
"""The least `Distinctness` of a healthy generator. tests/bench/bench_evaluation.py measures both sides of these limits."""
SHARE_OF_REAL_MIN: Final = 0.75
"""If the real faces are much alike themselves, this share of their distinctness is enough."""
BACKGROUND_SHARE: Final = 0.25
"""A pixel belongs to a common background if it varies less than this share of what the liveliest pixels do."""


def variety(images: NDArray[np.uint8]) -> float:
    """Return the per-pixel standard deviation across images (N, H, W, 3), averaged over all pixels, in grey levels."""
    return float(images.astype(np.float32).std(axis=0).mean())


@dataclass(frozen=True, slots=True, kw_only=True)
class Distinctness:
    """The median distance from an image to the one most like it, once brightness, tint and contrast are evened out.

    It is 0 for copies, and about 1.4 for noise.
    """

    whole: float
    """Measured on the whole image, apart from a background that all the images share."""
    middle: float
    """Measured on the middle of the image, which shows one face even if its background keeps changing."""

    @classmethod
    def of(cls, images: NDArray[np.uint8]) -> Self:
        """Measure evenly spaced ones of the images (N, H, W, 3)."""
        chosen = np.linspace(0, len(images) - 1, min(len(images), DISTINCT_SAMPLE)).round().astype(np.int64)
        side = min(DISTINCT_SIDE, *images.shape[1:3])
        small = [
            Image.fromarray(images[number]).resize((side, side), Image.Resampling.BOX) for number in chosen
        ]
        levels = np.array(small, dtype=np.float64)
        spread, middle = levels.std(axis=0).mean(axis=2), slice(side // 4, side - side // 4)
        return cls(
            whole=_nearest_distance(levels[:, spread >= BACKGROUND_SHARE * np.quantile(spread, 0.9)]),
            middle=_nearest_distance(levels[:, middle, middle].reshape(len(levels), -1, 3)),
        )

    def is_low(self, real: Distinctness | None = None) -> bool:
        """Return whether the images show only a few faces. `real` faces that are much alike lower the limits."""
        if real is None:
            return self.whole < WHOLE_MIN or self.middle < MIDDLE_MIN
        is_whole_low = self.whole < min(WHOLE_MIN, SHARE_OF_REAL_MIN * real.whole)
        return is_whole_low or self.middle < min(MIDDLE_MIN, SHARE_OF_REAL_MIN * real.middle)


def _nearest_distance(pixels: NDArray[np.float64]) -> float:
    """Return the median RMS distance of images (N, pixels, 3) to their nearest neighbours, after normalising each."""
    rows = (pixels - pixels.mean(axis=1, keepdims=True)).reshape(len(pixels), -1)
    rows /= np.maximum(rows.std(axis=1, keepdims=True), 1)
    products = rows @ rows.T / rows.shape[1]
    squares = products.diagonal()[:, None] + products.diagonal() - 2 * products
    np.fill_diagonal(squares, np.inf)
    return float(np.sqrt(np.median(squares.min(axis=1)).clip(min=0)))


class CollapseWatch:
    """Compares the variety of generated samples with that of real faces at every checkpoint.

    Args:
        real_variety: the `variety` of the training faces.
        grace_images: number of initial training images during which collapse is ignored.
    """

    def __init__(self, real_variety: float, *, grace_images: int = GRACE_IMAGES) -> None:
        self._real_variety = real_variety
        self._grace_images = grace_images
        self._collapsed = 0

    def check_samples(self, samples: NDArray[np.uint8], *, images_seen: int) -> float:
        """Check generated `samples` for mode collapse, and return their variety relative to real faces.

        A result of 1 means that they differ from each other as much as real faces do.

        Raises:
            CollapseError: the samples were too similar to each other at several checkpoints in a row.
        """
        share = variety(samples) / max(self._real_variety, 1e-9)
        low = share < COLLAPSED_SHARE and images_seen > self._grace_images
        self._collapsed = self._collapsed + 1 if low else 0
        if self._collapsed >= COLLAPSED_CHECKPOINTS:
            raise CollapseError(
                f"the generator collapsed after {images_seen} images: its faces have only {share:.2%} of the "
                f"variety of real faces, and variety has been too low for {self._collapsed} checkpoints in a row",
                advice="start a new run from an earlier checkpoint, with a lower learning rate or a higher penalty",
            )
        return share
