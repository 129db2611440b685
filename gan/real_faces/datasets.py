"""Load a data set of faces into one uint8 array, from a folder, a zip archive or torchvision's CelebA layout.

A `FaceSet` has each distinct image once, in a fixed order, and records whom each image shows. Its hash
(`digest`) identifies the exact data. `split_by_identity` sets some people aside for evaluation.
"""

import hashlib
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path

import numpy as np
from numpy.typing import NDArray

from facechain.gan.base.errors import DatasetError
from facechain.media.formats.identification import SUFFIXES
from facechain.media.privacy.known_images import KnownImages

from .decode_dataset import MAX_IMAGES, ImageLoader, Progress
from .decode_image import Cut
from .decode_image import Pixels as Pixels  # noqa: PLC0414 - the type of `FaceSet.images`
from .dp_training_examples import SourceImage, distinct_records, record_warnings
from .identities import LABELS_NAME as LABELS_NAME  # noqa: PLC0414 - part of a data set's layout
from .identities import IdentityResolver, PeopleRule, PeopleSource, folder_of, normalise_name, people_remarks
from .ingest_statistics import IngestStatistics
from .list_files import list_files
from .reading_rules import LATEST_RULES, ReadingRules
from .remembered_faces import RealFaces, remember_faces, remember_place
from .source_duplicates import group_leaders, twin_pairs

IMAGE_SUFFIXES = SUFFIXES
ARRAY_SUFFIX = ".npy"
HALF_RANGE = 127.5
"""Half the range of a byte. Networks take pixels in [-1, 1], computed as pixel / HALF_RANGE - 1."""


@dataclass(frozen=True, slots=True, kw_only=True)
class FaceSet:
    """A data set of face images, decoded into memory.

    Attributes:
        images: N square RGB images of side R, as uint8 (N, R, R, 3).
        names: the path of each image inside the data set, sorted.
        identities: the person that each image shows, or "" where unknown.
        digest: the SHA-256 of all file names and contents, in hex. It identifies the exact data.
        source: the name of the folder or archive that was read, without its parent folders.
        census: counts of the files that were used and left out.
        former_digest: `digest` with duplicate images included, as runs without file counts record it.
        people_source: where `identities` come from.
        files: every image file, with the duplicates, for private runs. Empty in a subset.
        record_warnings: what the operator of a private run should know about how files became its records.
        path: the folder or archive from which the files can be read again, if there is one.
        file_hashes: the SHA-256 of every image file that was read, by its name. A subset keeps them all.
        rules: the rules by which the files were chosen and the people were named.
        twins: the names of images that are re-saved or mirrored copies of each other. A subset keeps them all.
        held_out_with: maps a person, or an unnamed image, to the one whose side of the split it shares for a twin's sake.
        real_keys: the keys of the real faces in the whole data set, if it was read `as_real`.
        real_fingerprints: their perceptual hashes, as `remember_faces` takes them.
    """

    images: Pixels
    names: tuple[str, ...]
    identities: tuple[str, ...]
    digest: str
    source: str
    census: IngestStatistics = field(default_factory=IngestStatistics, compare=False)
    former_digest: str = ""
    people_source: PeopleSource = PeopleSource.TABLE
    files: tuple[SourceImage, ...] = field(default=(), compare=False, repr=False)
    record_warnings: tuple[str, ...] = ()
    path: Path | None = field(default=None, compare=False)
    file_hashes: Mapping[str, bytes] = field(default_factory=dict, compare=False, repr=False)
    rules: ReadingRules = field(default=LATEST_RULES, compare=False)
    twins: tuple[tuple[str, str], ...] = field(default=(), compare=False, repr=False)
    held_out_with: Mapping[str, str] = field(default_factory=dict, compare=False, repr=False)
    real_keys: bytes = field(default=b"", compare=False, repr=False)
    real_fingerprints: bytes = field(default=b"", compare=False, repr=False)

    def __len__(self) -> int:
        return len(self.names)

    @property
    def resolution(self) -> int:
        """The width and height of the images, in pixels."""
        return int(self.images.shape[1])

    def named_by(self, rule: PeopleRule) -> FaceSet:
        """Return this data set with the person in each image decided by `rule`, for example from folder names."""
        if rule is PeopleRule.TABLES_OR_GUESS:
            return self
        faces = self if rule is PeopleRule.TABLES_OR_FOLDERS else self._file_by_file(rule)
        identities, source = faces.identities, self.people_source
        if source is not PeopleSource.TABLE and rule is PeopleRule.TABLES:
            identities, source = ("",) * len(faces), PeopleSource.TABLE
        elif source is not PeopleSource.TABLE and rule is not PeopleRule.NAMED_FILES:
            identities, source = tuple(folder_of(name).name for name in faces.names), PeopleSource.FOLDERS
        # Normalise the names. Otherwise the spelling of a person's first image would count, and adding one
        # image could change it.
        identities = tuple(map(normalise_name, identities))
        outdated = people_remarks(self.identities, self.people_source)
        remarks = [line for line in self.census.remarks if line not in outdated]
        census = replace(self.census, remarks=remarks + people_remarks(identities, source))
        named = replace(faces, identities=identities, people_source=source, census=census)
        if rule is not PeopleRule.TABLES_OR_FOLDERS:  # in a private run, no file may move another one
            return replace(named, twins=(), held_out_with={})
        return named if identities == self.identities else named.with_twins(self.twins)

    def with_twins(self, twins: tuple[tuple[str, str], ...]) -> FaceSet:
        """Return this data set with the people of each pair of `twins` on one side of any split."""
        keys = {name: who or name for name, who in zip(self.names, self.identities, strict=True)}
        pairs = ((keys.get(first, first), keys.get(second, second)) for first, second in twins)
        return replace(self, twins=twins, held_out_with=group_leaders(pairs))

    def _file_by_file(self, rule: PeopleRule) -> FaceSet:
        """Return the data set for differentially private training, in which one file affects at most one image.

        Near duplicates are therefore kept. Only files with the same pixels and the same person are merged.
        """
        files = list(self.files)
        if not files:
            return self
        if self.people_source is not PeopleSource.TABLE and rule is not PeopleRule.TABLES:
            files = [replace(file, person=folder_of(file.name).name) for file in files]
            if rule is PeopleRule.NAMED_FILES:
                guessed = set(map(normalise_name, self.identities))
                files = [file for file in files if normalise_name(file.person) in guessed]
        if rule is PeopleRule.NAMED_FILES:
            files = [file for file in files if file.person]
        records = distinct_records(files, self.images)
        images, names = self.images, tuple(record.name for record in records)
        if names != self.names or any(record.pixels is not None for record in records):
            images = np.stack([record.image(images) for record in records]) if records else images[:0]
        return replace(
            self,
            images=images,
            names=names,
            identities=tuple(record.person for record in records),
            files=(),
            record_warnings=record_warnings(records, len(self)),
        )

    def images_by_person(self) -> dict[str, list[int]]:
        """Map each named person to the indices of their images, in order of first appearance."""
        people: dict[str, list[int]] = {}
        for number, who in enumerate(self.identities):
            if who:
                people.setdefault(who, []).append(number)
        return people

    def subset(self, chosen: NDArray[np.bool_]) -> FaceSet:
        """Return the images where `chosen` (N,) is true. The subset keeps the whole data set's digest."""
        keep = np.flatnonzero(chosen)
        return replace(
            self,
            images=self.images[keep],
            names=tuple(self.names[i] for i in keep),
            identities=tuple(self.identities[i] for i in keep),
            files=(),
        )


def open_array(path: Path) -> FaceSet:
    """Memory-map uint8 images (N, H, W, 3) from a NumPy file.

    Raises:
        DatasetError: the file is unreadable, its array has another type or shape, or it has no images or too
            many.
    """
    try:
        images = np.load(path, mmap_mode="r", allow_pickle=False)
    except (OSError, ValueError, EOFError) as error:
        raise DatasetError(f"cannot read {path} as a NumPy file: {error}") from error
    got = f"{images.dtype} {images.shape}" if isinstance(images, np.ndarray) else type(images).__name__
    if not isinstance(images, np.ndarray) or images.dtype != np.uint8 or images.shape[3:] != (3,):
        raise DatasetError(f"{path} is not an array of images: it must be uint8 (N, H, W, 3), not {got}")
    if not 1 <= len(images) <= MAX_IMAGES:
        raise DatasetError(f"{path} must contain between 1 and {MAX_IMAGES} images, not {len(images)}")
    with path.open("rb") as file:
        digest = hashlib.file_digest(file, "sha256").hexdigest()
    return FaceSet(
        images=images,
        names=tuple(str(number) for number in range(len(images))),
        identities=("",) * len(images),
        digest=digest,
        source=path.name,
    )


def open_dataset(
    path: Path,
    *,
    resolution: int | None,
    progress: Progress | None = None,
    cut: Cut | None = None,
    rules: ReadingRules = LATEST_RULES,
    skip: Callable[[str], bool] = lambda _: False,
    as_real: bool = False,
) -> FaceSet:
    """Decode a folder, zip archive or CelebA root into memory, resized to `resolution`.

    Duplicates are left out. Without a resolution the images keep their size, which must be the same for all.
    `cut` chooses the square that is used of each image; by default the central one. To read the data of an existing
    training run, pass that run's `rules`. Files whose path `skip` accepts are left out. With `as_real`, the result can be
    passed to `remember_real`, and `cut` must not change the image that it is given.

    Raises:
        DatasetError: the path is missing, has no image, or images cannot be decoded.
    """
    if not path.exists():
        raise DatasetError(f"data set not found: {path}", advice="specify a folder or a zip archive")
    census = IngestStatistics()
    people = IdentityResolver(census, rules)
    real = RealFaces(path) if as_real else None
    intake = ImageLoader(
        resolution=resolution, census=census, rules=rules, cut=cut, progress=progress, real=real
    )
    for file in list_files(path, census, rules):
        if skip(file.path) or not (intake.take(file) or people.take(file)):
            census.leave_file(file.path)
    keys, fingerprints = (b"", b"") if real is None else real.hashes()
    faces = FaceSet(
        images=intake.frames(path),
        names=tuple(intake.names),
        identities=people.name(intake.paths, intake.copies),
        digest=intake.digest,
        source=path.name,
        census=census,
        former_digest=intake.former_digest,
        people_source=people.source,
        files=_source_images(intake, people),
        path=path,
        file_hashes=intake.hashes_by_name,
        rules=rules,
        real_keys=keys,
        real_fingerprints=fingerprints,
    )
    pairs = twin_pairs([intake.sketches[name] for name in faces.names]) if intake.sketches else ()
    twins = group_leaders((faces.names[first], faces.names[second]) for first, second in pairs)
    return faces.with_twins(tuple(twins.items()))


def remember_real(faces: FaceSet, index: KnownImages | None = None) -> FaceSet:
    """Remember a data set that was read `as_real`, by default in the usual data directory, and return it."""
    remember_faces(index := index or KnownImages(), faces.real_keys, faces.real_fingerprints)
    if faces.path is not None:
        remember_place(index, faces.digest, faces.path)
    return faces


def _source_images(intake: ImageLoader, people: IdentityResolver) -> tuple[SourceImage, ...]:
    names = [*intake.names, *intake.copy_names]
    persons = people.name_each_alone([*intake.paths, *(path for path, _ in intake.copies)])
    originals = [*range(len(intake.names)), *(number for _, number in intake.copies)]
    images: list[Pixels | None] = [*(None for _ in intake.names), *intake.copy_pixels]
    return tuple(
        SourceImage(name=name, person=person, original=original, pixels=pixels)
        for name, person, original, pixels in zip(names, persons, originals, images, strict=True)
    )


def split_by_identity(faces: FaceSet, *, holdout_share: float) -> tuple[FaceSet, FaceSet]:
    """Split a data set into (training, held-out) faces so that no person is in both.

    About `holdout_share` of the people are held out. A hash of each person's name decides, so the split is
    the same in every run. An image without an identity counts as a separate person. People who share copies of
    an image stay together.
    """
    keys = [who or name for who, name in zip(faces.identities, faces.names, strict=True)]
    if faces.rules.joins_copies:
        keys = [faces.held_out_with.get(key, key) for key in keys]
    held = np.array([_unit_hash(key) < holdout_share for key in keys], dtype=np.bool_)
    return faces.subset(~held), faces.subset(held)


def people_of(faces: FaceSet) -> NDArray[np.int64]:
    """Return a person number for each image. An image without an identity counts as a separate person."""
    keys = [who or f"/{name}" for who, name in zip(faces.identities, faces.names, strict=True)]
    return np.unique(np.array(keys), return_inverse=True)[1].astype(np.int64)


def _unit_hash(key: str) -> float:
    name = key.encode(errors="surrogateescape")
    return int.from_bytes(hashlib.sha256(b"holdout/" + name).digest()[:6], "big") / 2**48
