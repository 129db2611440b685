"""Fits gan/assets/face-template.npy, with which the framing of a set of faces is measured.

It is a ridge regression on portraits of the built-in generator, so no photograph is needed. The target is 1 at a
face's own place and size, and falls to 0 around it. A second round adds the places that the first one mistook for faces.

Run: python tests/bench/fit_face_template.py
"""

import cv2
import numpy as np
from numpy.lib.stride_tricks import sliding_window_view
from PIL import Image

from facechain.gan.models.generators.generation import Renderer
from facechain.gan.models.generators.load_generator import open_any_generator
from facechain.gan.real_faces.face_template import TEMPLATE_FILE, TEMPLATE_SIDE, correlate, features

PORTRAITS = 600
FITTING_SIDE = 46
"""The side of a scene at which its face has the size of that in an aligned crop of 32 pixels."""
RIDGE = 0.1


def scaled(grey, side):
    return np.asarray(Image.fromarray(grey).resize((int(side), int(side)), Image.Resampling.BICUBIC))


def scene(portrait, other, rng):
    """Put a portrait in the middle of a clutter of turned faces, and vary its tilt, sharpness, light and noise."""
    tiles = rng.choice([1, 2, 3, 5])
    image = scaled(np.tile(np.rot90(other, rng.integers(1, 4)), (tiles, tiles)).copy(), 256).copy()
    image[64:192, 64:192] = portrait
    tilt = cv2.getRotationMatrix2D((127.5, 127.5), rng.normal(0, 5), 1)
    image = cv2.warpAffine(image, tilt, (256, 256), borderMode=cv2.BORDER_REFLECT)
    image = scaled(image, rng.choice([36, 48, 64, 128]))
    return (image * rng.uniform(0.6, 1.1) + rng.normal(0, rng.uniform(0, 5), image.shape)).astype(np.float32)


def examples(image, rng, earlier):
    """Yield windows of a scene's features, with their targets."""
    near = (rng.choice([42, 44, 48, 50]), *rng.choice([36, 38, 40, 54, 58], 2))
    for side in (FITTING_SIDE, FITTING_SIDE, *near, *rng.integers(22, 110, 3)):
        maps = features(scaled(image, side))
        windows = sliding_window_view(maps, (TEMPLATE_SIDE, TEMPLATE_SIDE), (0, 1)).transpose(0, 1, 3, 4, 2)
        middle = (len(windows) - 1) / 2
        distances = np.square(np.indices(windows.shape[:2]) - middle).sum(axis=0)
        targets = np.exp(-distances / 2 - (np.log(side / FITTING_SIDE) / 0.09) ** 2 / 2)
        points = [(middle, middle), *rng.normal(middle, 1.5, (2, 2)), *rng.uniform(0, 2 * middle, (2, 2))]
        if earlier is not None:
            points.append(np.unravel_index((correlate(maps, earlier) - 2 * targets).argmax(), targets.shape))
        rows, columns = np.round(points).clip(0, 2 * middle).astype(int).T
        yield windows[rows, columns].reshape(len(rows), -1), targets[rows, columns]


def fit(portraits, rng, earlier=None):
    products, sums, count = 0, 0, 0
    for part in np.array_split(portraits, 10):
        scenes = (scene(portrait, rng.choice(portraits), rng) for portrait in part)
        found = [pair for image in scenes for pair in examples(image, rng, earlier)]
        windows, targets = map(np.concatenate, zip(*found, strict=True))
        products, sums, count = products + windows.T @ windows, sums + targets @ windows, count + len(targets)
    weights = np.linalg.solve(products / count + RIDGE * np.eye(len(sums)), sums / count)
    template = weights.reshape(TEMPLATE_SIDE, TEMPLATE_SIDE, -1)
    return ((template + template[:, ::-1] * [1, 1, -1, 1]) / 2).astype(np.float32)  # mirroring turns a slant


def main():
    renderer = Renderer(open_any_generator("portraits")[0], seed=bytes([1] * 32), device="cpu", micro_batch=8)
    images = (Image.fromarray(pixels).convert("F") for _, pixels in renderer.render(range(PORTRAITS)))
    portraits, rng = np.stack(list(images)), np.random.default_rng(0)
    np.save(TEMPLATE_FILE, fit(portraits, rng, fit(portraits, rng)).astype(np.float16))


if __name__ == "__main__":
    main()
