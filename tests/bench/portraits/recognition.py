"""Trains a small face recogniser on synthetic people alone, and tests it on real people of CelebA.

The same network is also tested untrained, and after training on as many images of other people of CelebA. All images are
cut to the tight framing, at 48 pixels. One image of each test person is enrolled, and the others are identified.
"""

from itertools import pairwise

import cv2
import numpy as np
import torch
from anonymize.figures import percent
from torch import nn
from torch.nn import functional

from facechain.gan.anonymizer_training.training_data import open_split
from facechain.gan.data.datasets import people_of
from facechain.media.anonymization.crop_geometry_and_attributes import to_planes

SIDE, WIDTHS, EMBEDDING = 48, (3, 24, 48, 96, 128), 128
PER_PERSON, BATCH, EPOCHS = 4, 64, 12
MARGIN, SCALE = 0.2, 20
"""The parameters of the CosFace loss (Wang et al. 2018)."""


def new_network():
    torch.manual_seed(0)
    layers = []
    for before, width in pairwise(WIDTHS):
        for convolution in (nn.Conv2d(before, width, 3, 2, 1), nn.Conv2d(width, width, 3, 1, 1)):
            layers += [convolution, nn.BatchNorm2d(width), nn.ReLU()]
    head = [nn.Flatten(), nn.Dropout(0.2), nn.Linear(9 * WIDTHS[-1], EMBEDDING), nn.BatchNorm1d(EMBEDDING)]
    return nn.Sequential(*layers, *head)


def planes(images):
    small = np.stack([cv2.resize(image, (SIDE, SIDE), interpolation=cv2.INTER_AREA) for image in images])
    return torch.from_numpy(to_planes(small))


def varied(images):
    """Mirror, move, zoom and recolour each image at random."""
    count = len(images)
    moves = torch.eye(2, 3) + torch.randn(count, 2, 3) * 0.05
    moves[:, 0] *= torch.randint(2, (count, 1)) * 2 - 1
    grid = functional.affine_grid(moves, list(images.shape), align_corners=False)
    moved = functional.grid_sample(images, grid, padding_mode="border", align_corners=False)
    gain = (0.25 * torch.randn(count, 1, 1, 1) + 0.08 * torch.randn(count, 3, 1, 1)).exp()
    return ((moved + 1) * gain - 1).clamp(-1, 1)


def trained(images, people):
    network, people = new_network(), torch.from_numpy(np.unique(people, return_inverse=True)[1])
    centres, steps = (
        nn.Parameter(0.01 * torch.randn(int(people.max()) + 1, EMBEDDING)),
        EPOCHS * len(images) // BATCH,
    )
    optimizer = torch.optim.AdamW([*network.parameters(), centres], weight_decay=0.05)
    schedule = torch.optim.lr_scheduler.OneCycleLR(optimizer, 4e-3, total_steps=steps)
    for _ in range(steps):
        rows = torch.randint(len(images), (BATCH,))
        cosines = functional.normalize(network(varied(images[rows]))) @ functional.normalize(centres).T
        margins = MARGIN * functional.one_hot(people[rows], len(centres))
        optimizer.zero_grad()
        functional.cross_entropy(SCALE * (cosines - margins), people[rows]).backward()
        optimizer.step()
        schedule.step()
    return network


@torch.no_grad()
def rank_1(network, images, people):
    network.eval()
    rows = functional.normalize(
        torch.cat([network(part) + network(part.flip(3)) for part in images.split(256)])
    )
    enrolled = np.unique(people, return_index=True)[1]
    probes = np.setdiff1d(np.arange(len(people)), enrolled)
    return percent(
        people[enrolled][(rows[probes] @ rows[enrolled].T).argmax(dim=1).numpy()] == people[probes]
    )


def recognition(faces, _count):
    options = faces.options
    split, tight = open_split(options.data), (slice(None), slice(20, 64), slice(10, 54))
    tested = split.validation if options.validation else split.held_out
    test, real_people = (planes(tested.images[tight]), people_of(tested)), people_of(split.training)
    rows = np.argsort(real_people, stable=True)[: options.recognition_images]
    synthetic = planes(faces.batch(len(rows), PER_PERSON)[0])
    return {
        "training_images": len(rows),
        "test_people": len(set(test[1])),
        "untrained": rank_1(new_network(), *test),
        "synthetic": rank_1(trained(synthetic, np.arange(len(rows)) // PER_PERSON), *test),
        "celeba": rank_1(trained(planes(split.training.images[rows][tight]), real_people[rows]), *test),
    }
