"""Renders a registered image again from its model, seed and index, and compares it with the registered pixels."""

import itertools
from collections.abc import Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import cache, lru_cache, partial
from pathlib import Path
from threading import Lock
from typing import Any, Final

import numpy as np
from PIL import Image

from facechain.gan.base.errors import ConfigError
from facechain.gan.real_faces.datasets import Pixels
from facechain.media.built_in_generators import (
    is_provable,
)
from facechain.media.errors import MarkError
from facechain.media.pixels.pixel_hashing import Pixels as DecodedImage
from facechain.media.pixels.pixel_hashing import pixel_hash
from facechain.media.portraits.options import PortraitOptions
from facechain.media.watermark.embedding import check_size
from facechain.media.watermark.embedding_v1 import embed_v1
from facechain.media.watermark.interface import BuiltInWatermarks, embed_in
from facechain.media.watermark.registration_code import watermark_code
from facechain.media.watermark.strength import WatermarkStrength
from facechain.media.watermark.trustmark import LEAST_SIDE
from facechain.media.watermark.trustmark_reader import TrustMarkReader

from .generation import Renderer, portrait_options_for
from .load_generator import BUILT_IN, file_digest, find_built_in, find_generator, open_any_generator
from .onnx_generator import OnnxGenerator

MICRO_BATCHES_KEPT: Final = 4
"""Enough for two ways of computing, while threads are on both sides of a micro-batch's end."""
ROUNDING_LEVELS: Final = 1
"""The largest difference of a value, in levels of 255, that is put down to another device's rounding."""
WATERMARKED_ROUNDING_LEVELS: Final = 2
"""Replaces `ROUNDING_LEVELS` for a watermarked image. Embedding the watermark rounds the values again."""
WATERMARK_MEAN_LEVELS: Final = 4
"""The limit on the mean pixel difference that an invisible watermark can explain, in levels of 255.

Images of two different faces differ by tens of levels.
"""
WATERMARK_BLOCK_PIXELS: Final = 32
WATERMARK_BLOCK_LEVELS: Final = 16
"""A watermark changes each square of `WATERMARK_BLOCK_PIXELS` by less than this on average.

This limit keeps a pasted region from being mistaken for a watermark.
"""


class OtherModelError(ConfigError):
    """The generator file differs from the one with which the image was registered."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RegisteredImage:
    """What the chain says about how an image was generated."""

    pixel_hash: bytes
    model: bytes
    """The SHA-256 of the generator's file."""
    seed: bytes
    index: int
    micro_batch: int
    details: Mapping[str, str] = field(default_factory=dict)
    """The details of the generation stage, with the kind of device and the options of a portrait generator."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Regeneration:
    """How close an image that was generated again came to the registered one."""

    is_exact: bool
    difference_levels: int | None
    """The largest difference of any value, or None if only the hash could be compared, and it differs."""
    computed_by: Mapping[str, str]
    """The kind of device and the version of the library that came closest."""
    is_exact_everywhere: bool = False
    """Whether the generator is the built-in one whose pixels do not depend on the machine."""
    may_be_watermark: bool = False
    """Whether a watermark could explain the difference. No stage records whether one was embedded.

    A watermark cannot always be reproduced: its models may be unavailable, or rounding may have led to a
    different strength.
    """
    tolerance_levels: int = ROUNDING_LEVELS

    @property
    def is_within_rounding(self) -> bool:
        """Whether the pixels are the same, or differ only as another device's rounding makes them."""
        return self.difference_levels is not None and self.difference_levels <= self.tolerance_levels


def regenerate(
    image: RegisteredImage,
    *,
    pixels: Pixels | None = None,
    generator: str | Path | None = None,
    device: str = "auto",
    trustmarks: TrustMarkReader | None = None,
) -> Regeneration:
    """Generate a registered image again, and compare it. A match with or without a watermark counts.

    `pixels` (H, W, 3) allow to measure a difference, and are ignored unless they are the registered ones.
    `generator` is a name or path; with None, the model is sought among the built-in ones. With `auto`, the kind of
    device that the stage names is tried first, if this machine has one.

    Raises:
        OtherModelError: the generator's hash is not the registered one. The file is then not run.
    """
    return ImageRegenerator(generator=generator, device=device, trustmarks=trustmarks).regenerate(
        image, pixels
    )


class ImageRegenerator:
    """Does what `regenerate` does for many images, and keeps the last batch's generator loaded. It is thread-safe."""

    def __init__(
        self, *, generator: str | Path | None, device: str, trustmarks: TrustMarkReader | None
    ) -> None:
        self._device = device
        self._trustmarks = trustmarks or TrustMarkReader(None)
        self._file = cache(partial(_registered_file, generator=generator))
        self._micro_batch = lru_cache(MICRO_BATCHES_KEPT)(Renderer.render_micro_batch)
        self._lock = Lock()
        self._batch: RegisteredImage | None = None
        self._renderers: Iterator[Renderer] = iter(())

    def regenerate(self, image: RegisteredImage, pixels: Pixels | None = None) -> Regeneration:
        """Generate one image again, and compare it."""
        if pixels is not None and _hash_of(pixels) != image.pixel_hash:
            pixels = None
        with self._lock:
            batch, last, self._batch = replace(image, pixel_hash=b"", index=0), self._batch, None
            if batch != last:
                self._renderers = _renderers(batch, self._file(image.model), self._device)
            self._renderers, renderers = itertools.tee(self._renderers)
            found = self._closest(image, pixels, renderers)
            self._batch = batch  # not after an error, which ends the iterator
            return found

    def _closest(
        self, image: RegisteredImage, pixels: Pixels | None, renderers: Iterator[Renderer]
    ) -> Regeneration:
        code, inexact = watermark_code(image.seed, image.index), []
        may_be_watermark = False
        for renderer in renderers:
            plain = self._render(renderer, image.index)
            for found in itertools.chain([plain], _watermarked(plain, code, self._trustmarks)):
                if _hash_of(found) == image.pixel_hash:
                    return Regeneration(is_exact=True, difference_levels=0, computed_by=renderer.facts)
                levels = None
                if pixels is not None and pixels.shape == found.shape:
                    levels = int(np.abs(pixels.astype(np.int16) - found).max())
                    may_be_watermark |= self._may_be_watermark(pixels, found, is_marked=found is not plain)
                inexact.append(
                    Regeneration(
                        is_exact=False,
                        difference_levels=levels,
                        computed_by=renderer.facts,
                        tolerance_levels=ROUNDING_LEVELS if found is plain else WATERMARKED_ROUNDING_LEVELS,
                    )
                )
        closest = min(inexact, key=lambda result: result.difference_levels or 0)
        return replace(
            closest,
            is_exact_everywhere=is_provable(image.model),
            may_be_watermark=may_be_watermark,
        )

    def _may_be_watermark(self, pixels: Pixels, found: Pixels, *, is_marked: bool) -> bool:
        levels = np.abs(pixels.astype(np.int16) - found).astype(np.uint8)
        by_block = np.asarray(Image.fromarray(levels).reduce(WATERMARK_BLOCK_PIXELS))
        if levels.mean() >= WATERMARK_MEAN_LEVELS or by_block.max() >= WATERMARK_BLOCK_LEVELS:
            return False
        return is_marked or (min(found.shape[:2]) >= LEAST_SIDE and self._trustmarks.open() is None)

    def _render(self, renderer: Renderer, index: int) -> Pixels:
        if (
            renderer.portraits is not None and renderer.facts["device"] == "cpu"
        ):  # these are computed one by one
            ((_, plain),) = renderer.render([index])
            return plain
        block, row = divmod(index, renderer.micro_batch)
        return np.array(self._micro_batch(renderer, block)[row])


def _registered_file(model: bytes, generator: str | Path | None) -> Path:
    path = find_built_in(model) if generator is None or generator in BUILT_IN else find_generator(generator)
    if path is None or file_digest(path) != model:
        named = str(generator or "the built-in generator")
        raise OtherModelError(
            f"{named} is not the registered model",
            advice=f"use the generator with SHA-256 {model.hex()}",
        )
    return path


def _renderers(image: RegisteredImage, path: Path, device: str) -> Iterator[Renderer]:
    """Yield a renderer for each way in which the image may have been computed, the likeliest first."""
    if device == "auto" and image.details.get("device") == "cpu":
        device = "cpu"
    for first_way in (False, True):
        # It is loaded anew, because rendering changes a PyTorch module.
        loaded, _ = open_any_generator(path, any_range=True)
        portraits = None
        if portrait_options_for(loaded, None) and image.details:
            portraits = PortraitOptions.from_details(image.details)
        renderer = Renderer(
            loaded,
            seed=image.seed,
            device=device,
            micro_batch=image.micro_batch,
            first_way=first_way,
            portraits=portraits,
        )
        yield renderer
        if isinstance(loaded, OnnxGenerator):
            break
    if (
        device == "auto" and renderer.facts["device"] != "cpu"
    ):  # some records say `cuda` for images that Ray's CPUs made
        yield from _renderers(image, path, "cpu")


def _hash_of(pixels: Pixels) -> bytes:
    return pixel_hash(DecodedImage.from_array(pixels))


def _watermarked(image: Any, code: bytes, reader: TrustMarkReader) -> Iterator[Any]:
    """Yield watermarked copies of `image`, one for each kind of watermark that it may have been registered with.

    The kinds are facechain's own, at each strength and as `embedding_v1` embeds it, and TrustMark if its
    models are available. `code` is the payload to embed.
    """
    for strength in WatermarkStrength:
        with suppress(MarkError):
            yield embed_in(image, code, BuiltInWatermarks(strength=strength))
    with suppress(MarkError):
        check_size(image.shape[1], image.shape[0])
        yield np.asarray(embed_v1(Image.fromarray(image), code))
    trustmarks = reader.open() if min(image.shape[:2]) >= LEAST_SIDE else None
    if trustmarks is not None:
        with suppress(MarkError):
            yield embed_in(image, code, trustmarks)
