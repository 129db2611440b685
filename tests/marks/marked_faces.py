"""Faces of 512 pixels a side with every mark, as a batch that can be submitted, and others without any."""

from dataclasses import dataclass
from pathlib import Path
from typing import Any

import numpy as np
from PIL import Image

from facechain.gan.base.device import open_device
from facechain.gan.models.generators.generation import Renderer
from facechain.gan.models.generators.load_generator import open_generator
from facechain.gan.producing.folder import BatchFacts
from facechain.media.pixels.pixel_hashing import Pixels
from facechain.media.watermark.embedding import embed
from facechain.media.watermark.registration_code import watermark_code
from support.batch_folders import encode_images, write_batch_folder
from support.marking import marker
from support.submitting import SEED

SIDE = 512


@dataclass(frozen=True, slots=True, kw_only=True)
class Faces:
    """What the check works on."""

    marked: tuple[bytes, ...]
    """Files, registered as they are."""
    others: tuple[Any, ...]
    """Samples of as many faces of the same generator that nobody marked or registered."""


def make_faces(folder: Path, count: int) -> Faces:
    """Write a batch of marked faces, and return its files and as many strangers."""
    loaded, _ = open_generator(None)
    renderer = Renderer(loaded, seed=SEED, device=open_device("cpu", bf16=False), micro_batch=64)
    samples = [_enlarged(image, index) for index, image in renderer.render(range(2 * count))]
    sealed = np.stack([_watermarked(image, index) for index, image in enumerate(samples[:count])])
    with marker() as mark:
        encoded = encode_images(range(count), sealed, mark=mark)
    facts = BatchFacts(
        public=True,
        seed=SEED,
        micro_batch=64,
        stages=(),
        model=None,
        clustering=None,
        filter=None,
        store=None,
    )
    write_batch_folder(folder, encoded, labels=[0] * count, facts=facts)
    return Faces(marked=encoded.files, others=tuple(samples[count:]))


def _enlarged(image: Any, index: int) -> Any:
    """Return a face with as many pixels as today's generators make, and a grain as they have it."""
    large = Image.fromarray(image).resize((SIDE, SIDE), Image.Resampling.BICUBIC)
    grain = np.random.default_rng(index).normal(0, 3, (SIDE, SIDE, 1))
    return (np.asarray(large) + grain).clip(0, 255).astype(np.uint8)


def _watermarked(image: Any, index: int) -> Any:
    pixels = Pixels(width=SIDE, height=SIDE, rgb=image.tobytes(), media_type="image/png")
    sealed = embed(pixels, watermark_code(SEED, index))
    return np.frombuffer(sealed.rgb, np.uint8).reshape(image.shape)
