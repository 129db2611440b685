"""What the readings of a picture find: changed copies of registered faces, and strangers that are taken for one.

Prints one JSON line. Run: python tests/bench/bench_readings.py [--registered N] [--strangers N] [--copies N]
[--images FOLDER|ZIP] (default: the embedded generator). `TRANSFORM_DISTANCE` in media/pixels/query_transforms.py is chosen from it,
and the table of copies in docs/benchmarks.md, section "Matching", is from its output.

Copies are made as people make them: the face is enlarged to 256 pixels, changed, and saved as a JPEG of quality 90.
"""

import argparse
import io
import json
import sys
from collections import Counter
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from typing import Any, Final

sys.path.insert(0, str(Path(__file__).parents[2] / ".layout"))

import numpy as np
from bench_looks import Images, bits, render
from numpy.typing import NDArray
from PIL import Image, ImageDraw, ImageFont, ImageOps

from facechain.media.matching.comparison import compare
from facechain.media.pixels.perceptual_hashing import MATCH_DISTANCE
from facechain.media.pixels.pixel_hashing import Pixels
from facechain.media.pixels.query_transforms import TRANSFORM_DISTANCE, QueryHash, query_hashes

SIDE: Final = 256
STRICTER: Final = (32, 36, 40, 44, 48)
"""Distances that were candidates for READING_DISTANCE."""

Change = Callable[[Image.Image, np.random.Generator], Image.Image]
WORDS: Final = ("The picture below", "was sent to me", "this morning,", "and nobody", "knows", "who took it.")


def _cropped(picture: Image.Image, shares: tuple[float, float, float, float]) -> Image.Image:
    left, top, right, bottom = (round(SIDE * share) for share in shares)
    return picture.crop((left, top, SIDE - right, SIDE - bottom))


def _all_sides(share: float) -> Change:
    return lambda picture, _: _cropped(picture, (share,) * 4)


def _some_sides(picture: Image.Image, random: np.random.Generator) -> Image.Image:
    left, top, right, bottom = random.uniform(0, 0.05, 4).tolist()
    return _cropped(picture, (left, top, right, bottom))


def _bordered(share: float, colour: str) -> Change:
    return lambda picture, _: ImageOps.expand(picture, round(SIDE * share), colour)


def _letterbox(picture: Image.Image, _: np.random.Generator) -> Image.Image:
    found = Image.new("RGB", (SIDE, SIDE * 16 // 9), "black")
    found.paste(picture, (0, (found.height - SIDE) // 2))
    return found


def _page(ground: str, ink: str) -> Change:
    """Return a screenshot of a page: a bar, lines of text around the picture, and some beside it."""

    def change(picture: Image.Image, random: np.random.Generator) -> Image.Image:
        width, height = int(random.integers(600, 1400)), int(random.integers(700, 1100))
        page = Image.new("RGB", (width, height), ground)
        pen, font = ImageDraw.Draw(page), ImageFont.load_default(16)
        pen.rectangle((0, 0, width, 40), fill="#5b7083")
        left, top = int(random.integers(10, width - SIDE - 10)), int(random.integers(120, height - SIDE - 60))
        for line in range(60, height - 20, 24):
            start = 10
            if top - 24 < line < top + SIDE + 6:
                start = left + SIDE + 12
            words = " ".join(random.permutation(WORDS).tolist())
            pen.text((start, line), words[: max(0, (width - start) // 9)], fill=ink, font=font)
        page.paste(picture, (left, top))
        return page

    return change


COPIES: Final[Mapping[str, Change]] = {
    "only saved": lambda picture, _: picture,
    "mirrored": lambda picture, _: ImageOps.mirror(picture),
    "turned by 90 degrees": lambda picture, _: picture.transpose(Image.Transpose.ROTATE_90),
    **{f"cropped by {share} % on each side": _all_sides(share / 100) for share in (1, 2, 3, 4, 5)},
    "cropped by 0 to 5 %, other on each side": _some_sides,
    "cropped by 5 % at the top": lambda picture, _: _cropped(picture, (0, 0.05, 0, 0)),
    "white border of 2 %": _bordered(0.02, "white"),
    "black border of 15 %": _bordered(0.15, "black"),
    "between black bars": _letterbox,
    "on a white page with text": _page("white", "black"),
    "on a dark page with text": _page("#15202b", "#d9d9d9"),
}


def pixels_of(picture: Image.Image) -> Pixels:
    return Pixels(width=picture.width, height=picture.height, rgb=picture.tobytes(), media_type="")


def _saved(picture: Image.Image) -> Image.Image:
    buffer = io.BytesIO()
    picture.save(buffer, "JPEG", quality=90)
    return Image.open(buffer).convert("RGB")


def changed_copies(images: Images, change: Change) -> Iterator[Image.Image]:
    """Yield each face enlarged, changed and saved."""
    random = np.random.default_rng(5)
    for image in images:
        enlarged = Image.fromarray(image).resize((SIDE, SIDE), Image.Resampling.BICUBIC)
        yield _saved(change(enlarged, random))


def _apart(readings: tuple[QueryHash, ...], registered: NDArray[np.float32]) -> NDArray[np.float32]:
    """Return the distance of each reading from each registered look."""
    phashes = np.frombuffer(b"".join(item.phash for item in readings), np.uint8).reshape(-1, 32)
    own = np.unpackbits(phashes, axis=1).astype(np.float32)
    found: NDArray[np.float32] = own.sum(axis=1)[:, None] + registered.sum(axis=1) - 2 * own @ registered.T
    return found


def find_copies(images: Images, change: Change) -> dict[str, float]:
    """Return how many copies are found, by the picture as it is and by all readings, at each threshold.

    `same`, `changed` and `different` are what the comparison makes of those that are found.
    """
    phashes = bits(images).astype(np.float32)
    found: Counter[str] = Counter()
    for number, copy in enumerate(map(pixels_of, changed_copies(images, change))):
        apart = _apart(query_hashes(copy), phashes[number : number + 1])[:, 0]
        others = apart[1:].min()
        if apart[0] <= MATCH_DISTANCE or others <= TRANSFORM_DISTANCE:
            found[compare(copy, pixels_of(Image.fromarray(images[number]))).outcome.value] += 1
        found["as it is"] += int(apart[0] <= MATCH_DISTANCE)
        for threshold in STRICTER:
            found[str(threshold)] += int(apart[0] <= MATCH_DISTANCE or others <= threshold)
    return {name: round(count / len(images), 3) for name, count in found.items()}


def match_strangers(
    registered: Images, people: NDArray[np.str_], queries: Iterator[tuple[str, tuple[QueryHash, ...]]]
) -> dict[str, int]:
    """Count pairs of different faces that match, by the picture as it is and by all readings, at each threshold.

    Each query names its person. Pictures of one person are left out: some are the same photograph.
    """
    phashes = bits(registered).astype(np.float32)
    found: Counter[str] = Counter(pairs=0, **{"as it is": 0})
    for person, readings in queries:
        apart = _apart(readings, phashes[(people != person) | (people == "")])
        alone, others = apart[0] <= MATCH_DISTANCE, apart[1:].min(axis=0)
        found["pairs"] += apart.shape[1]
        found["as it is"] += int(alone.sum())
        for threshold in STRICTER:
            found[str(threshold)] += int((alone | (others <= threshold)).sum())
    return dict(found)


def measure(images: Images, people: NDArray[np.str_], *, registered: int, copies: int) -> dict[str, Any]:
    """Register the first images, and ask about changed copies of them and about all others."""
    own, strangers = images[:registered], images[registered:]
    asked = people[registered:].tolist()
    same = (query_hashes(pixels_of(Image.fromarray(image))) for image in strangers)
    pages = changed_copies(strangers[:copies], COPIES["on a white page with text"])
    on_pages = (query_hashes(pixels_of(page)) for page in pages)
    return {
        "threshold": TRANSFORM_DISTANCE,
        "strangers": match_strangers(own, people[:registered], zip(asked, same, strict=True)),
        "strangers on pages": match_strangers(
            own, people[:registered], zip(asked[:copies], on_pages, strict=False)
        ),
        "copies": {name: find_copies(own[:copies], change) for name, change in COPIES.items()},
    }


def load(path: Path | None, count: int) -> tuple[Images, NDArray[np.str_]]:
    """Return faces at 32 x 32 and who is on them, where that is known."""
    from facechain.gan.real_faces.datasets import open_dataset

    if path is None:
        return render(count, 1), np.full(count, "")
    found = open_dataset(path, resolution=32)
    return found.images[:count], np.asarray(found.identities[:count])


def main() -> None:
    """Measure and print."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--registered", type=int, default=9_000)
    parser.add_argument("--strangers", type=int, default=3_000)
    parser.add_argument("--copies", type=int, default=300)
    parser.add_argument(
        "--images", type=Path, default=None, help="a data set instead of the embedded generator"
    )
    options = parser.parse_args()
    images, people = load(options.images, options.registered + options.strangers)
    found = measure(images, people, registered=options.registered, copies=options.copies)
    source = "embedded generator" if options.images is None else options.images.name
    print(json.dumps({"source": source, **found}))


if __name__ == "__main__":
    main()
