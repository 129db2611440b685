"""Gives programs the faces of the built-in generator `portraits`, one at a time and without files."""

import operator
from collections.abc import Iterable, Iterator
from typing import Any

import numpy as np
from numpy.typing import NDArray

from facechain.consensus.latent_vectors import MAX_INDEX, SEED_BYTES
from facechain.gan.base.errors import ConfigError, check_range
from facechain.gan.models.latents import parse_seed
from facechain.media.dataset.people import portrait_columns
from facechain.media.pixels.copies import CopyOptions, make_copy
from facechain.media.portraits.options import PortraitOptions
from facechain.media.portraits.recipe import PORTRAITS_SHA256, PortraitRecipe
from facechain.media.regeneration import render_portrait


class Portraits:
    """The images and labels of `facechain generate --generator portraits`, generated on demand.

    `portraits[index]` is a pair: an RGB array of uint8, by default with the shape (128, 128, 3), and a dict
    with the columns of `metadata.jsonl`, such as `person` and `age`. The labels describe what the generator
    was asked to draw. No release filter is applied.

    Generation runs on one core and does not require PyTorch. You can share an instance between threads, or
    use it as the data set of a PyTorch `DataLoader` with any number of workers.

    Args:
        seed: text or a number, as for `--seed`, or the seed's 32 bytes.
        count: the number of images. Changing it does not change the image at any index.
        per_person: the number of consecutive images that show the same person.
        variety: `studio` for avatars and test data, `low`, `normal`, or `high` for training recognisers.
        restrictions: values of `--with`, such as `["age=adult", "glasses=no"]`.
        border: centre each face on a plain background twice as wide and high, which many face detectors need.
        size: the width and height to which each image is scaled, including the border.

    Raises:
        ConfigError: an argument is unknown or out of range.
    """

    def __init__(
        self,
        seed: str | int | bytes,
        *,
        count: int,
        per_person: int = 1,
        variety: str = "normal",
        restrictions: Iterable[str] = (),
        border: bool = False,
        size: int | None = None,
    ) -> None:
        check_range("the number of images", count, 0, MAX_INDEX + 1)
        self._indices = range(count)
        self._seed = seed if isinstance(seed, bytes) else parse_seed(str(seed))
        if len(self._seed) != SEED_BYTES:
            raise ConfigError(
                f"the seed is {len(self._seed)} bytes long", advice=f"pass {SEED_BYTES} bytes, or any string"
            )
        restrictions = [restrictions] if isinstance(restrictions, str) else restrictions
        self._options = PortraitOptions.parse(restrictions, per_person=per_person, variety=variety)
        self._copies = CopyOptions(border=border, size=size)

    def __len__(self) -> int:
        return len(self._indices)

    def __iter__(self) -> Iterator[tuple[NDArray[np.uint8], dict[str, Any]]]:
        return (self[index] for index in self._indices)

    def __getitem__(self, index: int) -> tuple[NDArray[np.uint8], dict[str, Any]]:
        pixels = render_portrait(
            PortraitRecipe(seed=self._seed, options=self._options), self._position(index)
        )
        return make_copy(pixels.to_array(), options=self._copies), self.labels(index)

    def labels(self, index: int) -> dict[str, Any]:
        """Return the labels of an image without generating it."""
        return portrait_columns(self._seed, self._position(index), self._options, PORTRAITS_SHA256.hex())

    def _position(self, index: int) -> int:
        if not -len(self) <= operator.index(index) < len(self):
            raise IndexError(f"image index {index} is out of range for {len(self)} portraits")
        return self._indices[index]
