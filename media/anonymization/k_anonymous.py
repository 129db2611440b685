"""Releases a k-anonymous set: one synthetic face for each group of at least k different people.

Every person is in exactly one group and counts once in it, however many images show them. A group's face is
generated only from its members' mean attributes, such as age. It has no real pixel, and nothing in the output
folder names a person or an image.

Source: the grouping is MDAV (Domingo-Ferrer and Torra 2005, doi:10.1007/s10618-005-0007-5), one group at a
time. MDAV takes quadratic time, so a large set is first divided into blocks of similar people.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Final

import numpy as np
from PIL import Image

from facechain.consensus.base.short_repr import short_repr
from facechain.media.faces.alignment import Array
from facechain.media.faces.crop_geometry_and_attributes import SIDE, scaled
from facechain.media.pixels.pixel_hashing import Pixels
from facechain.media.privacy.image_hashes import ImageHashes
from facechain.media.privacy.known_images import KnownImages
from facechain.media.reencoding.edit_helpers import encoded
from facechain.system.errors import ConfigError
from facechain.system.files.atomic_write import Durability, write_file
from facechain.system.files.synced import make_folders, sync_files

from .output_listings import check_empty
from .painter import shipped_painter

if TYPE_CHECKING:
    from facechain.media.marks.marker import Marker

    from .painter import FacePainter

GROUPS_FILE: Final = "groups.csv"
WARNING_FILE: Final = "warning.txt"
BLOCK_POINTS: Final = 4096
"""Most people that are grouped at once, unless k is large. Larger blocks give tighter groups but take longer."""
BLOCK_GROUPS: Final = 16
"""A large set of people is split into blocks before grouping, until each has at most this many groups of k.

A block of up to `BLOCK_POINTS` people is never split.
"""
CHUNK: Final = 64
"""Number of face images whose attributes, such as age, are estimated in one call."""


@short_repr("face", "people")
@dataclass(frozen=True, slots=True, kw_only=True)
class Group:
    """A group of at least k similar people, and the file of the one synthetic face that represents them all."""

    face: Path
    people: tuple[str, ...]
    """The members' names. They are not written to the folder, because publishing them would undo the anonymity."""


def release_k_anonymous(
    images: Array,
    people: Sequence[str],
    out: Path | str,
    *,
    k: int,
    marker: Marker | None = None,
    painter: FacePainter | None = None,
    warning: str | None = None,
    data_dir: Path | str | None = None,
) -> tuple[Group, ...]:
    """Write one synthetic face for each group of k to 2k - 1 similar people, and a table of the groups' sizes.

    Args:
        images: aligned face crops, as 8-bit RGB with the shape (N, 64, 64, 3). They are remembered as real faces.
        people: the name of the person in each image.
        out: a new or empty folder.
        k: the minimum number of different people in a group.
        marker: signs each face as generated.
        painter: the model that generates the faces; by default, the one that comes with facechain.
        warning: a caveat about how the images were assigned to people. It is saved as `warning.txt` in the
            folder, so that recipients see it.
        data_dir: the data directory in which the faces are remembered, besides the default one.

    Raises:
        ConfigError: an image has no name in `people`, or there are fewer than k people.
        TargetExistsError: `out` is not empty.
    """
    folder, painter, rng = Path(out), painter or shipped_painter(), np.random.default_rng()
    _check_arguments(images, people, k)
    check_empty(folder)
    KnownImages(None if data_dir is None else Path(data_dir)).add(
        row for image in images for row in ImageHashes.of_pixels(Pixels.from_array(image)).real_rows()
    )
    names, person = np.unique(np.array(people, dtype=object), return_inverse=True)
    values = np.concatenate(
        [painter.describe(images[at : at + CHUNK]) for at in range(0, len(images), CHUNK)]
    )
    means = np.zeros((len(names), values.shape[1]), np.float32)
    np.add.at(means, person, values / np.bincount(person)[person, None])
    members = group_points(scaled(means), k)
    members = [members[number] for number in rng.permutation(len(members))]  # MDAV begins with the outliers
    make_folders(folder)
    if warning:
        write_file(folder / WARNING_FILE, f"Warning: {warning}.\n".encode(), replace=False)
    groups = []
    for number, group in enumerate(members):
        painted = painter.synthesize(means[group].mean(axis=0, keepdims=True), rng=rng)[0]
        data, face = encoded(Image.fromarray(painted), "PNG"), folder / f"{number:08d}.png"
        write_file(face, marker(data) if marker else data, durability=Durability.NONE, replace=False)
        groups.append(Group(face=face, people=tuple(names[group])))
    sync_files(group.face for group in groups)
    rows = "".join(f"{group.face.name},{len(group.people)}\n" for group in groups)
    write_file(folder / GROUPS_FILE, f"file,people\n{rows}".encode(), replace=False)
    return tuple(groups)


def group_points(points: Array, k: int) -> list[Array]:
    """Split points (N, D) into groups of k nearby points, and return the indices in each group.

    N must be at least k. The last group takes the remainder, so it has k to 2k - 1 points.
    """
    return [
        block[group]
        for block in _blocks(points, np.arange(len(points)), k)
        for group in _group_block(points[block], k)
    ]


def _blocks(points: Array, chosen: Array, k: int) -> list[Array]:
    """Halve the points with the indices `chosen` along their principal axis, until each part is small enough.

    Every part but the last has a multiple of k points.
    """
    if len(chosen) <= max(BLOCK_POINTS, BLOCK_GROUPS * k):
        return [chosen]
    centred = points[chosen] - points[chosen].mean(axis=0, dtype=np.float64)
    axis = np.linalg.eigh(centred.T @ centred).eigenvectors[:, -1]
    half = len(chosen) // (2 * k) * k
    ordered = chosen[np.argpartition(centred @ axis, half)]
    return [*_blocks(points, ordered[:half], k), *_blocks(points, ordered[half:], k)]


def _group_block(points: Array, k: int) -> list[Array]:
    """Repeatedly group the point that is farthest from the mean with its nearest neighbours (MDAV)."""
    rest, left, groups = points.astype(np.float64), np.arange(len(points)), []
    norms, total = np.square(rest).sum(axis=1), rest.sum(axis=0)
    while len(left) >= 2 * k:
        # |x - y|² = |x|² - 2 x·y + |y|², and the last term is the same for all x.
        outlier = rest[(norms - rest @ (2 * total / len(left))).argmax()]
        nearest = np.argpartition(norms - rest @ (2 * outlier), k)[:k]
        groups.append(left[nearest])
        total -= rest[nearest].sum(axis=0)
        is_left = np.ones(len(left), bool)
        is_left[nearest] = False
        rest, norms, left = (array.compress(is_left, axis=0) for array in (rest, norms, left))
    return [*groups, left]


def _check_arguments(images: Array, people: Sequence[str], k: int) -> None:
    if images.dtype != np.uint8 or images.shape != (len(people), SIDE, SIDE, 3):
        raise ConfigError(
            f"the images must be uint8 {(len(people), SIDE, SIDE, 3)}, one for each name, not {images.dtype} {images.shape}"
        )
    if unknown := sum(not name for name in people):
        raise ConfigError(
            f"cannot form groups of different people: the identity is unknown for {unknown:,} of {len(people):,} images",
            advice="add a labels.csv that lists every image, with the columns `file` and `identity`",
        )
    if not 2 <= k <= len(set(people)):
        raise ConfigError(
            f"k must be at least 2, and at most the number of people ({len(set(people)):,}), not {k}"
        )
