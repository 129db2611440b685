"""Detect mode collapse, in which the generator draws the same face for every latent."""

from __future__ import annotations

import numpy as np
from numpy.typing import NDArray

from facechain.consensus.base.renamed import old_methods
from facechain.gan.errors import CollapseError

COLLAPSED_SHARE = 0.05
"""Generated images show mode collapse if they vary less than this fraction of how much real faces vary."""
COLLAPSED_CHECKPOINTS = 2
"""Training is aborted when the generated samples show mode collapse at this many checkpoints in a row."""
GRACE_IMAGES = 20_000
"""Mode collapse is ignored during the first this many training images, as a new generator varies little."""


def variety(images: NDArray[np.uint8]) -> float:
    """Return the per-pixel standard deviation across images (N, H, W, 3), averaged over all pixels, in grey levels."""
    return float(images.astype(np.float32).std(axis=0).mean())


@old_methods(look="check_samples")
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
            ).with_values(
                expected=f"at least {COLLAPSED_SHARE:.0%} of the variety of real faces",
                got=f"{share:.2%} at {self._collapsed} checkpoints in a row",
            )
        return share
