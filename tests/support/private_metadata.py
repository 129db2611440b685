"""Small images with private and with harmless metadata."""

import io

import numpy as np
from PIL import Image
from PIL.PngImagePlugin import PngInfo

from .folder_trees import image


def with_metadata(tags: dict | None = None, **texts: str) -> bytes:
    """Return a PNG with these EXIF tags and text chunks."""
    exif, chunks, file = Image.Exif(), PngInfo(), io.BytesIO()
    exif.update(tags or {})
    for key, text in texts.items():
        chunks.add_text(key, text)
    Image.open(io.BytesIO(image(1, side=64))).save(file, "PNG", exif=exif.tobytes(), pnginfo=chunks)
    return file.getvalue()


def with_hidden_text(
    channels: slice, form: str = "PNG", name: bytes = b"stealth_pnginfo", **options
) -> bytes:
    """Return an image without metadata, with a prompt in the lowest bits of some of its RGBA channels."""
    bits = np.unpackbits(np.frombuffer(name + (40).to_bytes(4) + b"a cat", np.uint8))
    columns = np.array(Image.open(io.BytesIO(image(1, side=64))).convert("RGBA")).swapaxes(0, 1)
    hiding, file = columns[..., channels].copy(), io.BytesIO()
    hiding.reshape(-1)[: len(bits)] = hiding.reshape(-1)[: len(bits)] & 254 | bits
    columns[..., channels] = hiding
    Image.fromarray(columns.swapaxes(0, 1)[..., : channels.stop]).save(file, form, **options)
    return file.getvalue()


ALPHA, RGB = slice(3, 4), slice(0, 3)
WITH_PROMPT = with_metadata(parameters="a cat\nSteps: 20, Sampler: Euler a, CFG scale: 7, Seed: 1")
WITH_POSITION = with_metadata({0x8825: {1: "N", 2: (52.0, 31.0, 12.0)}})
WITH_CREDIT = with_metadata({0x013B: "Ann Lee", 0x8298: "CC BY 4.0, ann@example.org"}, Software="Painter 2")
