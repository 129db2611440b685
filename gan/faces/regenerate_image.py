"""Renders a registered image again from its model, seed and index, and compares it with the registered pixels."""

from __future__ import annotations

import itertools
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any

import numpy as np
from PIL import Image

from ...media.errors import MarkError
from ...media.pixels.pixel_hashing import decode_image, pixel_hash
from ...media.watermark.embedding import check_size
from ...media.watermark.embedding_v1 import embed_v1
from ...media.watermark.interface import BuiltInWatermarks, embed_in
from ...media.watermark.registration_code import watermark_code
from ...media.watermark.strength import WatermarkStrength
from ...media.watermark.trustmark import LEAST_SIDE
from ...media.watermark.trustmark_reader import TrustMarkReader
from ..device import open_device
from ..errors import ConfigError
from ..model.checkpoints import LoadedGenerator
from .generation import Renderer, encode_png
from .load_generator import earlier_generator, open_generator


class OtherModelError(ConfigError):
    """The generator file differs from the one with which the image was registered."""


def reproduces(
    registered: bytes,
    *,
    model: bytes,
    seed: bytes,
    index: int,
    micro_batch: int,
    checkpoint: Path | None = None,
    device: str = "auto",
    trustmarks: TrustMarkReader | None = None,
) -> bool:
    """Generate image `index` of a batch again, and return whether it has the pixel hash `registered`.

    A match with or without a watermark counts. `model` is the SHA-256 of the generator. `checkpoint` is the
    generator's file or training folder; if it is None, facechain's built-in generator is used.

    Raises:
        OtherModelError: the generator's hash is not `model`.
    """
    code, reader = watermark_code(seed, index), trustmarks or TrustMarkReader(None)
    for first_way in (False, True):
        renderer = Renderer(
            _generator(model, checkpoint),
            seed=seed,
            device=open_device(device, bf16=False),
            micro_batch=micro_batch,
            first_way=first_way,
        )
        ((_, pixels),) = renderer.render([index])
        for image in itertools.chain([pixels], _watermarked(pixels, code, reader)):
            if pixel_hash(decode_image(encode_png(image))) == registered:
                return True
    return False


def _generator(model: bytes, checkpoint: Path | None) -> LoadedGenerator:
    loaded = earlier_generator(model) if checkpoint is None else None
    if loaded is None:
        loaded, _ = open_generator(checkpoint)
    if loaded.digest != model:
        raise OtherModelError(
            f"{checkpoint or 'the built-in generator'} is not the registered model",
            hint=f"use the generator with SHA-256 {model.hex()}",
        )
    return loaded


def _watermarked(image: Any, code: bytes, reader: TrustMarkReader) -> Iterator[Any]:
    """Yield watermarked copies of `image`, one for each kind of watermark that it may have been registered with.

    The kinds are facechain's own, at each strength and as release 0.3.0 embedded it, and TrustMark if its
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
