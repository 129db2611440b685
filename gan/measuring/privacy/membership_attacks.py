"""Three attacks that guess whether a face was in a generator's training set (membership inference).

The first scores a face by its distance to the nearest generated image, which anyone can do. The second
corrects that distance by how close the face is to photographs of strangers. The third uses the
discriminator's score; it needs a checkpoint that is never published, and shows what an insider could learn.

Each attack is evaluated per image and per person, on training faces (members) and on people who were left out
of training (non-members).
"""

from dataclasses import dataclass

import numpy as np
import torch
from numpy.typing import NDArray

from facechain.gan.base.device import Device
from facechain.gan.base.errors import PrivacyError
from facechain.gan.real_faces.datasets import HALF_RANGE, FaceSet, Pixels, people_of, split_by_identity

from .attack_metrics import MIN_PEOPLE, Attack, AttackScores, evaluate_attack

BLOCK = 512
TARGET_VALUES = 2**26
"""The most pixel values among which nearest images are searched at once, besides their mirror images."""
SCORED_AT_ONCE = 64
CALIBRATION_SHARE = 1 / 3
"""The share of held-out people whose faces the calibrated membership attack uses as a baseline of strangers.

The attack is tested on the others, as examples of people who were not trained on.
"""
NEAREST = "nearest generated image"
CALIBRATED = "calibrated nearest image"
DISCRIMINATOR = "discriminator score"

Floats = NDArray[np.float64]


@dataclass(frozen=True, slots=True, kw_only=True)
class Nearest:
    """The result of a nearest-neighbour search: the distance to each image's neighbour, and the neighbour's index."""

    rms: Floats
    """Each image's root mean square pixel difference from its nearest neighbour, on a scale of 0 to 255."""
    index: NDArray[np.int64]


@dataclass(frozen=True, slots=True, kw_only=True)
class AttackCalibration:
    """Held-out faces for the calibrated membership attack, which guesses whether a face was in the training set.

    The attack needs to know how close an unrelated image comes to a face by chance. GAN-Leaks trains a second
    generator for that. Here, photographs of strangers (`references`) are used instead. The other held-out
    faces serve as examples that were not trained on (`non_members`).
    """

    references: FaceSet
    """Faces of strangers, which show how close unrelated images come to a face. The attack is not run on them."""
    non_members: FaceSet


def calibrate(held_out: FaceSet, *, heldout_share: float, images: int) -> AttackCalibration:
    """Split the people left out of training into two groups, for an attack that guesses who was trained on.

    The attack uses one group to learn how close strangers come to a face by chance. It is tested on about
    `images` images of the other group. `heldout_share` is the share of all people who were left out of
    training. The split is the same on every call.

    Raises:
        PrivacyError: one of the groups has too few people.
    """
    others, references = split_by_identity(held_out, holdout_share=heldout_share * CALIBRATION_SHARE)
    people = [len(np.unique(people_of(side))) for side in (references, others)]
    if min(people) < MIN_PEOPLE:
        raise PrivacyError(
            f"too few held-out people to calibrate an attack: {people[0]} references and {people[1]} others; "
            f"at least {MIN_PEOPLE} of each are needed"
        )
    return AttackCalibration(references=references, non_members=choose_people(others, images=images))


def nearest_images(images: Pixels, others: Pixels) -> Nearest:
    """Find each image's nearest neighbour among `others` and their mirror images.

    Both sets are converted to floating point in blocks, so large images need little more memory than they have.
    """
    centre = others.reshape(len(others), -1).mean(axis=0, dtype=np.float64).astype(np.float32)
    best, index = torch.full((len(images),), torch.inf), torch.zeros(len(images), dtype=torch.int64)
    for first in range(0, len(others), step := max(1, TARGET_VALUES // len(centre))):
        part = others[first : first + step]
        targets = _flat(np.concatenate([part, part[:, :, ::-1]]), centre)
        squares = (targets**2).sum(dim=1)
        for start in range(0, len(images), BLOCK):
            rows = slice(start, start + BLOCK)
            points = _flat(images[rows], centre)
            nearest = ((points**2).sum(dim=1, keepdim=True) + squares - 2.0 * points @ targets.T).min(dim=1)
            index[rows] = torch.where(
                nearest.values < best[rows], first + nearest.indices % len(part), index[rows]
            )
            best[rows] = torch.minimum(best[rows], nearest.values)
    return Nearest(rms=(best.clamp(min=0).double() / len(centre)).sqrt().numpy(), index=index.numpy())


def _flat(images: Pixels, centre: NDArray[np.float32]) -> torch.Tensor:
    return torch.from_numpy(images.reshape(len(images), -1).astype(np.float32) - centre)


@torch.inference_mode()
def discriminator_scores(discriminator: torch.nn.Module, images: Pixels, device: Device) -> Floats:
    """Return the discriminator's score for each image, averaged with that of its mirror image."""
    module = discriminator.to(device.torch_device).eval()
    batches = []
    for start in range(0, len(images), SCORED_AT_ONCE):
        block = torch.from_numpy(images[start : start + SCORED_AT_ONCE]).to(device.torch_device)
        points = block.permute(0, 3, 1, 2).float() / HALF_RANGE - 1.0
        batches.append((module(points) + module(points.flip(3))).double().cpu() / 2)
    scores: Floats = torch.cat(batches).numpy()
    return scores


def choose_people(faces: FaceSet, *, images: int, seed: int = 0) -> FaceSet:
    """Pick random people, with all their images, until there are at least `images` images or no people are left."""
    numbers = people_of(faces)
    counts = np.bincount(numbers)
    order = np.random.default_rng(seed).permutation(len(counts))
    taken = order[: int(np.searchsorted(np.cumsum(counts[order]), images)) + 1]
    return faces.subset(np.isin(numbers, taken))


def run_attacks(
    *,
    members: FaceSet,
    non_members: FaceSet,
    generated: Pixels,
    calibration: AttackCalibration | None,
    discriminator: torch.nn.Module | None,
    device: Device,
) -> tuple[Attack, ...]:
    """Run the attacks that guess whether a face was in the training set, and score them per image and per person.

    `members` were trained on, and `non_members` were not. The attacks that need `calibration` or
    `discriminator` are skipped if that argument is None. If nobody is named, there is no score per person.
    """

    def by_distance(faces: FaceSet) -> AttackScores:
        return AttackScores(scores=-nearest_images(faces.images, generated).rms, people=people_of(faces))

    near = by_distance(members)
    sides = [(NEAREST, near, by_distance(non_members))]
    if calibration is not None:
        strangers, others = calibration.references.images, calibration.non_members
        corrected = _calibrated(near, members.images, strangers)
        sides.append((CALIBRATED, corrected, _calibrated(by_distance(others), others.images, strangers)))
    if discriminator is not None:
        scored = [
            AttackScores(
                scores=discriminator_scores(discriminator, faces.images, device), people=people_of(faces)
            )
            for faces in (members, non_members)
        ]
        sides.append((DISCRIMINATOR, scored[0], scored[1]))
    attacks = []
    for name, inside, outside in sides:
        attacks.append(evaluate_attack(name, inside, outside))
        if any(members.identities) or any(non_members.identities):
            attacks.append(evaluate_attack(name, inside.by_person(), outside.by_person(), unit="person"))
    return tuple(attacks)


def _calibrated(scored: AttackScores, images: Pixels, strangers: Pixels) -> AttackScores:
    """Correct a membership attack's scores for ordinary-looking faces, which are close to many images anyway.

    Each image's score is raised by its pixel distance (root mean square) to the nearest image in `strangers`.
    The method is from GAN-Leaks, arXiv 1909.03935.
    """
    return AttackScores(scores=scored.scores + nearest_images(images, strangers).rms, people=scored.people)
