"""Measures how many everyday copies of watermarked images are found, and whether any answer about them is false.

Run: make bench BENCH=copies ARGS='FOLDER --photographs FOLDER'. The first folder holds at least four unmarked images,
and the second real photographs into which they are pasted. Without it, the other images take their place. The output is the table in
docs/benchmarks.md, section "Watermarks". Each copy goes through the two steps that `facechain detect` takes for
a watermark: the watermark is read, and the copy is compared with the marked image. Perceptual hashes are not used.
"""

import argparse
import io
import math
import random
import statistics
import sys
import time
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

sys.path.insert(0, str(Path(__file__).parents[2] / ".layout"))

import numpy as np
from PIL import Image, ImageDraw, ImageFont, ImageOps

from facechain.media.errors import MarkError
from facechain.media.formats.identification import PHOTOGRAPHS
from facechain.media.matching.comparison import Box, ComparisonOutcome, compare
from facechain.media.matching.private_image_thumbnail import compare_with_reference, make_reference
from facechain.media.pixels.pixel_hashing import Pixels, decode_image
from facechain.media.watermark import read
from facechain.media.watermark.embedding import embed
from facechain.media.watermark.strength import WatermarkStrength

BICUBIC: Final = Image.Resampling.BICUBIC
OTHERS: Final = 3


@dataclass(frozen=True)
class Source:
    """A marked image to copy, unmarked images and a photograph to put beside it, and the source of random positions."""

    image: Image.Image
    others: Sequence[Image.Image]
    photograph: Image.Image
    draw: random.Random
    pasted: list[tuple[int, int, int, int]] = field(default_factory=list)
    """The (left, top, right, bottom) at which an edit has put the image among other content."""

    def paste(self, whole: Image.Image, part: Image.Image, left: int, top: int) -> Image.Image:
        """Put a copy of the marked image into `whole`, and remember where."""
        whole.paste(part, (left, top))
        self.pasted.append((left, top, left + part.width, top + part.height))
        return whole


def _cropped(source: Source, share: float, image: Image.Image | None = None) -> Image.Image:
    image = image or source.image
    width, height = (round(side * math.sqrt(share)) for side in image.size)
    left, top = source.draw.randint(0, image.width - width), source.draw.randint(0, image.height - height)
    return image.crop((left, top, left + width, top + height))


def _collage(source: Source) -> Image.Image:
    tiles = [source.image, *source.others]
    source.draw.shuffle(tiles)
    collage = Image.new("RGB", (1440, 1440), "white")
    for place, tile in enumerate(tiles):
        fitted, corner = ImageOps.fit(tile, (712, 712)), (4 + place % 2 * 720, 4 + place // 2 * 720)
        if tile is source.image:
            source.paste(collage, fitted, *corner)
        else:
            collage.paste(fitted, corner)
    return collage


def _inset(source: Source, share: float, image: Image.Image | None = None) -> Image.Image:
    """Paste the image into the photograph, so that it covers `share` of it, or as much as fits."""
    whole, image = ImageOps.fit(source.photograph, (1600, 1200)), image or source.image
    scale = math.sqrt(share * whole.width * whole.height / (image.width * image.height))
    part = ImageOps.contain(
        image, (min(round(image.width * scale), 1600), min(round(image.height * scale), 1200))
    )
    left, top = source.draw.randint(0, 1600 - part.width), source.draw.randint(0, 1200 - part.height)
    return source.paste(whole, part, left, top)


def _beside(source: Source) -> Image.Image:
    (width, height), side = source.image.size, source.draw.randint(0, 1)
    whole = Image.new("RGB", (2 * width, height))
    whole.paste(ImageOps.fit(source.photograph, (width, height)), ((1 - side) * width, 0))
    return source.paste(whole, source.image, side * width, 0)


def _on_a_page(source: Source) -> Image.Image:
    """Put the image and the photograph side by side on a page that is mostly white."""
    page = Image.new("RGB", (1600, 1100), "white")
    page.paste(ImageOps.contain(source.photograph, (600, 500)), (920, 200))
    return source.paste(page, ImageOps.contain(source.image, (760, 900)), 80, 100)


def _slanted(source: Source) -> Image.Image:
    """Tilt the image so that one corner is about 10% smaller than the opposite one, and cut off the edges."""
    width, height = source.image.size
    slant = (1.03, 0.01, -0.02 * width, -0.02, 1.03, -0.005 * height, 0.03 / width, 0.02 / height)
    tilted = source.image.transform((width, height), Image.Transform.PERSPECTIVE, slant, BICUBIC)
    return tilted.crop((width // 16, height // 16, width * 15 // 16, height * 15 // 16))


def _screenshot(source: Source) -> Image.Image:
    image = source.image
    page = Image.new("RGB", (round(image.width * 1.6), round(image.height * 1.56)), "white")
    line = Image.new("RGB", (page.width, 24), "white")
    text = "The image was sent to me this morning, and nobody knows who took it. " * 3
    ImageDraw.Draw(line).text((10, 2), text, "black", ImageFont.load_default(16))
    for top in range(0, page.height, line.height):
        page.paste(line, (0, top))
    page.paste(image, (image.width // 4, image.height // 3))
    return page


EDITS: Final[Mapping[str, Callable[[Source], Image.Image]]] = {
    "JPEG 30": lambda source: source.image,
    "half size": lambda source: source.image.reduce(2),
    "crop that keeps half": lambda source: _cropped(source, 0.5),
    "crop that keeps a quarter": lambda source: _cropped(source, 0.25),
    "collage of four": _collage,
    "turned by 8 degrees": lambda source: source.image.rotate(source.draw.choice((-8, 8)), BICUBIC),
    "quarter turn and crop": lambda source: _cropped(source, 0.7, source.image.rotate(90, expand=True)),
    "slight perspective": _slanted,
    "screenshot": _screenshot,
    "inset that fills a fifth of a photograph": lambda source: _inset(source, 0.2),
    "inset that fills half of a photograph": lambda source: _inset(source, 0.5),
    "cropped inset in a photograph": lambda source: _inset(source, 0.25, _cropped(source, 0.7)),
    "beside a photograph": _beside,
    "on a page with a photograph": _on_a_page,
}
OVERLAP_MIN: Final = 0.7
"""A part is reported in the wrong place if its box and the true one share less of their joint area than this."""


def _pixels(image: Image.Image) -> Pixels:
    return Pixels(width=image.width, height=image.height, rgb=image.tobytes(), media_type="")


def _image(pixels: Pixels) -> Image.Image:
    return Image.frombytes("RGB", (pixels.width, pixels.height), pixels.rgb)


def _overlap(box: Box, edges: tuple[int, int, int, int]) -> float:
    left, top, right, bottom = edges
    across = max(0, min(right, box.left + box.width) - max(left, box.left))
    down = max(0, min(bottom, box.top + box.height) - max(top, box.top))
    return across * down / (box.width * box.height + (right - left) * (bottom - top) - across * down)


def _judge(edit: str, source: Source, marked: Pixels | bytes, code: bytes) -> str:
    """Make one copy, and return "found", "missed", "unconfirmed", or what is falsely said about it.

    `marked` is the marked image, or the small reference that a node keeps of an unpublished one.
    """
    file = io.BytesIO()
    EDITS[edit](source).save(file, "JPEG", quality=30 if edit == "JPEG 30" else 75)
    copy = _pixels(Image.open(file))
    found = read(copy)
    if found is None or found.code != code:
        return "missed" if found is None else "another watermark"
    comparison = compare(copy, marked) if isinstance(marked, Pixels) else compare_with_reference(copy, marked)
    if comparison.outcome is ComparisonOutcome.DIFFERENT:
        return "unconfirmed" if comparison.lacks_detail else "another image"
    if source.pasted:
        if comparison.part is None:
            return "a copy as a whole"
        return "found" if _overlap(comparison.part.box, *source.pasted) >= OVERLAP_MIN else "another place"
    if comparison.part is not None:
        return "only a part"
    return "edited" if comparison.outcome is ComparisonOutcome.CHANGED else "found"


def measure(
    paths: Sequence[Path],
    photographs: Sequence[Path],
    edits: Sequence[str],
    strength: WatermarkStrength,
    *,
    unpublished: bool,
) -> None:
    """Mark and copy each image, and print the table. Every copy that is not found is named on stderr."""
    images = [_image(decode_image(path.read_bytes())) for path in paths]
    results = {edit: Counter[str]() for edit in edits}
    ratios, embedding, reading, claims = [], [], [], 0
    for number, (path, image) in enumerate(zip(paths, images, strict=True)):
        code, plain, started = number.to_bytes(8, "big"), _pixels(image), time.process_time()
        claims += read(plain) is not None
        reading.append(time.process_time() - started)
        try:
            marked = embed(plain, code, strength=strength)
        except MarkError as error:
            print(f"{path.name}: {error}", file=sys.stderr)
            continue
        embedding.append(time.process_time() - started - reading[-1])
        change = np.subtract(_image(marked), image, dtype=np.float32)
        ratios.append(10 * math.log10(255**2 / float(np.mean(change**2))))
        others = [images[(number + step + 1) % len(images)] for step in range(OTHERS)]
        photograph = (
            _image(decode_image(photographs[number % len(photographs)].read_bytes()))
            if photographs
            else others[0]
        )
        original = make_reference(marked) if unpublished else marked
        for edit in edits:
            source = Source(_image(marked), others, photograph, random.Random(f"{number} {edit}"))
            result = _judge(edit, source, original, code)
            results[edit][result] += 1
            if result != "found":
                print(f"{path.name}, {edit}: {result}", file=sys.stderr)
    print("| edit | found and confirmed | false statements |\n|---|---|---|")
    for edit, counts in results.items():
        false = counts.total() - counts["found"] - counts["missed"] - counts["unconfirmed"]
        print(
            f"| {edit} | {counts['found']} of {len(images)} ({counts['found'] / len(images):.0%}) | {false} |"
        )
    print(f"\nWatermarked: {len(ratios)} of {len(images)}. Watermarks found in unmarked images: {claims}.")
    print(f"PSNR: median {statistics.median(ratios):.1f} dB, lowest {min(ratios):.1f} dB.")
    print(
        f"Median processor time: {statistics.median(embedding):.2f} s to embed, "
        f"{statistics.median(reading):.2f} s to search an unmarked image."
    )


def _files_in(folder: Path) -> list[Path]:
    suffixes = {suffix for item in PHOTOGRAPHS for suffix in item.suffixes}
    return sorted(path for path in folder.glob("*") if path.suffix.lower() in suffixes)


def main() -> None:
    """Measure and print."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("folder", type=Path)
    parser.add_argument(
        "--strength", type=WatermarkStrength, choices=list(WatermarkStrength), default="normal"
    )
    parser.add_argument("--edit", action="append", choices=EDITS, help="only this edit; may be repeated")
    parser.add_argument("--photographs", type=Path, help="a folder of real photographs")
    parser.add_argument("--unpublished", action="store_true", help="compare with a node's small reference")
    options = parser.parse_args()
    paths, photographs = (
        _files_in(options.folder),
        _files_in(options.photographs) if options.photographs else [],
    )
    if options.photographs and not photographs:
        parser.error(f"{options.photographs} has no images")
    if len(paths) <= OTHERS:
        parser.error(f"{options.folder} has {len(paths)} images, but a collage needs {OTHERS + 1}")
    measure(
        paths, photographs, options.edit or list(EDITS), options.strength, unpublished=options.unpublished
    )


if __name__ == "__main__":
    main()
