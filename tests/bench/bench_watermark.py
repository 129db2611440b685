"""What a watermark outlasts, what it does to a picture, and how long it takes to set and to read.

Prints one JSON line. Run: python tests/bench/bench_watermark.py [--count N] [--side PIXELS] [--images FOLDER]. Without a
folder of pictures, faces of the embedded generator are enlarged to `--side`. The table in docs/watermarks.md, section
"Which edits it survives", is its output. Times are the median processor time of all images.
"""

from __future__ import annotations

import argparse
import io
import json
import math
import sys
import time
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Any, Final

sys.path.insert(0, str(Path(__file__).parents[2] / ".layout"))

import numpy as np
from PIL import Image, ImageDraw, ImageFont
from scipy import ndimage

from facechain.media.errors import MarkError
from facechain.media.matching.comparison import ComparisonOutcome, compare
from facechain.media.pixels.pixel_hashing import Pixels
from facechain.media.watermark import read
from facechain.media.watermark.embedding import embed

CODE: Final = bytes.fromhex("0123456789abcdef")
Change = Callable[[Image.Image], Image.Image]


def _jpeg(quality: int) -> Change:
    def save(picture: Image.Image) -> Image.Image:
        file = io.BytesIO()
        picture.save(file, "JPEG", quality=quality)
        return Image.open(file).convert("RGB")

    return save


def _cropped(share: float) -> Change:
    def crop(picture: Image.Image) -> Image.Image:
        across, down = round(picture.width * share), round(picture.height * share)
        return _jpeg(75)(picture.crop((across, down, picture.width - across, picture.height - down)))

    return crop


def _half(picture: Image.Image) -> Image.Image:
    return _jpeg(75)(picture.resize((picture.width // 2, picture.height // 2), Image.Resampling.LANCZOS))


def _turned(picture: Image.Image) -> Image.Image:
    """Turn by 2 degrees, and cut off the corners that this leaves empty."""
    turned = picture.rotate(2, Image.Resampling.BICUBIC)
    edge = math.ceil(max(picture.size) * math.sin(math.radians(2)))
    return _jpeg(75)(turned.crop((edge, edge, picture.width - edge, picture.height - edge)))


def _screenshot(picture: Image.Image) -> Image.Image:
    """Show the picture on a page with text, of which it fills 40%."""
    page = Image.new("RGB", (round(picture.width * 1.6), round(picture.height * 1.56)), "white")
    pen, font = ImageDraw.Draw(page), ImageFont.load_default(16)
    for line in range(10, page.height, 24):
        pen.text(
            (10, line),
            "The picture was sent to me this morning, and nobody knows who took it. " * 3,
            "black",
            font,
        )
    page.paste(picture, (picture.width // 4, picture.height // 3))
    return _jpeg(75)(page)


CHANGES: Final[Mapping[str, Change]] = {
    "unchanged": lambda picture: picture,
    "JPEG 75": _jpeg(75),
    "JPEG 50": _jpeg(50),
    "JPEG 30": _jpeg(30),
    "half size": _half,
    "10 % cut off each side": _cropped(0.1),
    "20 % cut off each side": _cropped(0.2),
    "turned by 2 degrees": _turned,
    "screenshot": _screenshot,
}


def load(folder: Path | None, count: int, side: int) -> list[Image.Image]:
    """Return the pictures of a folder, or enlarged faces."""
    if folder is not None:
        return [Image.open(path).convert("RGB") for path in sorted(folder.iterdir())[:count]]
    from bench_looks import render

    faces = (Image.fromarray(face) for face in render(count, 1))
    return [face.resize((side, side), Image.Resampling.BICUBIC) for face in faces]


def _pixels(picture: Image.Image) -> Pixels:
    return Pixels(width=picture.width, height=picture.height, rgb=picture.tobytes(), media_type="")


def _likeness(before: Image.Image, after: Image.Image) -> tuple[float, float]:
    """Return the peak signal-to-noise ratio in dB and the structural similarity (Gaussian window, 1.5 pixels)."""
    left, right = (np.asarray(picture.convert("L"), np.float64) for picture in (before, after))
    mean, other, square, other_square, product = (
        ndimage.gaussian_filter(item, 1.5, truncate=3.5)
        for item in (left, right, left * left, right * right, left * right)
    )
    shared, means = mean * other, mean**2 + other**2
    alike = (2 * shared + 6.5) * (2 * (product - shared) + 58.5)
    alike /= (means + 6.5) * (square + other_square - means + 58.5)
    noise = float(np.mean((left - right) ** 2)) + 1e-9
    return 10 * math.log10(255**2 / noise), float(alike.mean())


def _timed(work: Callable[[], Any], seconds: list[float]) -> Any:
    start = time.process_time()
    try:
        return work()
    finally:
        seconds.append(time.process_time() - start)


def measure(pictures: Sequence[Image.Image]) -> dict[str, Any]:
    """Mark all pictures, change them, and read them."""
    setting: list[float] = []
    reading: dict[str, list[float]] = {name: [] for name in (*CHANGES, "none")}
    kept = dict.fromkeys(CHANGES, 0)
    compared = {outcome: dict.fromkeys(CHANGES, 0) for outcome in ComparisonOutcome}
    likeness: list[tuple[float, float]] = []
    claims = refused = 0
    for picture in pictures:
        before = _pixels(picture)
        claims += _timed(lambda before=before: read(before), reading["none"]) is not None
        try:
            marked = _timed(lambda before=before: embed(before, CODE), setting)
        except MarkError:
            refused += 1
            continue
        after = Image.frombytes("RGB", picture.size, marked.rgb)
        likeness.append(_likeness(picture, after))
        for name, change in CHANGES.items():
            copy = _pixels(change(after))
            found = _timed(lambda copy=copy: read(copy), reading[name])
            if found is not None and found.code == CODE:
                kept[name] += 1
                compared[compare(copy, marked).outcome][name] += 1
    ratios, similarities = zip(*likeness, strict=True)
    return {
        "pictures": len(pictures),
        "refused": refused,
        "read": kept,
        "compared": compared,
        "least_psnr": round(min(ratios), 1),
        "median_psnr": round(float(np.median(ratios)), 1),
        "least_ssim": round(min(similarities), 3),
        "false_claims": claims,
        "ms_to_set": round(1e3 * float(np.median(setting))),
        "ms_to_read": {name: round(1e3 * float(np.median(times))) for name, times in reading.items()},
    }


def main() -> None:
    """Measure and print."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--count", type=int, default=30)
    parser.add_argument("--side", type=int, default=512)
    parser.add_argument("--images", type=Path, default=None, help="a folder of pictures instead of faces")
    options = parser.parse_args()
    print(json.dumps(measure(load(options.images, options.count, options.side))))


if __name__ == "__main__":
    main()
