"""How many degraded copies of real faces, and how many strangers, the filter for small reference sets rejects.

Run: make bench BENCH=small_sets ARGS="FACES"     (aligned faces, at least 1,500)
"""

import io
import sys
from dataclasses import replace
from pathlib import Path

import numpy as np
from PIL import Image, ImageFilter, ImageOps

from facechain.gan.producing.filtering.near_copy_filter import NearCopyFilter
from facechain.gan.real_faces.datasets import open_dataset

STRANGERS, COPIES = 400, 100
DRAW = np.random.default_rng(0)


def jpeg(image):
    image.save(file := io.BytesIO(), "JPEG", quality=30)
    return Image.open(file)


def noisy(image):
    return (np.asarray(image) + DRAW.normal(0, 20, (image.height, image.width, 3))).clip(0, 255)


def memorised(image):
    """Blurred, with broad errors of colour, as a generator draws a face that it has memorised."""
    errors = Image.fromarray(DRAW.normal(128, 15, (4, 4, 3)).clip(0, 255).astype(np.uint8)).resize(image.size)
    blurred = np.asarray(image.filter(ImageFilter.GaussianBlur(image.width / 32)), np.int16)
    return (blurred + np.asarray(errors) - 128).clip(0, 255)


def shifted(image):
    return np.roll(image, image.width // 32, axis=1)


def main(path):
    for side in (32, 128):
        faces = open_dataset(path, resolution=side)
        for count in (1, 10, 40, 200, 800):
            real = faces.subset(np.arange(len(faces)) < count)
            others = faces.images[count:][
                ~np.isin(faces.identities[count:], [*filter(None, real.identities)])
            ]
            small = [np.asarray(Image.fromarray(image).resize((32, 32))) for image in real.images]
            release_filter = NearCopyFilter(
                replace(real, images=np.stack(small))
            )  # as `compared_side` has it
            release_filter.add_moved_copies([np.stack(small)])
            sets = {"strangers": others[-STRANGERS:]}
            for change in (ImageOps.mirror, jpeg, noisy, memorised, shifted):
                copies = (change(Image.fromarray(real.images[number % count])) for number in range(COPIES))
                sets[change.__name__] = np.stack([np.asarray(copy).astype(np.uint8) for copy in copies])
            rates = (
                f"{name} {(~release_filter.check(each).accepted).sum()}/{len(each)}"
                for name, each in sets.items()
            )
            print(f"{side} pixels, {count} faces:", ", ".join(rates))


if __name__ == "__main__":
    main(Path(sys.argv[1]))
