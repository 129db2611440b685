"""Reads faces that another program made, so that they pass through the same steps as generated ones.

An image's index is its position among the folder's images. Of its file, only the pixels are taken, as a viewer
would show them on white. People and labels come from the folder's tables and subfolders.

The terms of use and the verdict that facechain recorded with the images are read too, so that a batch made from
them keeps both.
"""

import hashlib
import logging
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from itertools import islice
from pathlib import Path, PurePosixPath

import numpy as np
from PIL import Image

from facechain.consensus.audit.model_terms import CELEBA_TERMS
from facechain.gan.base.errors import DatasetError
from facechain.gan.base.json_files import DOCUMENT_BYTES_MAX
from facechain.gan.base.provenance_records import recorded_terms
from facechain.gan.real_faces.csv_tables import read_text
from facechain.gan.real_faces.datasets import IMAGE_SUFFIXES, Pixels
from facechain.gan.real_faces.decode_image import decode_image, on_white
from facechain.gan.real_faces.identities import PeopleRule
from facechain.gan.real_faces.ingest_statistics import IngestStatistics
from facechain.gan.real_faces.label_tables import LabelTables
from facechain.gan.real_faces.list_files import File, list_files, one_file
from facechain.gan.real_faces.person_folders import people_by_folder
from facechain.media.dataset.batch_file import parse_batch_file
from facechain.media.dataset.layout import (
    BATCH_FILE,
    IMAGES,
    METADATA_FILE,
    REGISTRATION_FILE,
    STAGE_FILE,
    is_produced_folder,
)
from facechain.media.dataset.registration_file import FILE_BYTES_MAX, parse_registration
from facechain.media.dataset.stage_records import StageRecord
from facechain.media.dataset.table import CLUSTER
from facechain.media.files.file_origin import has_guessable_seed
from facechain.media.files.generator_verdict import GeneratorVerdict, VerdictSearch
from facechain.media.pixels.open_image import to_rgb
from facechain.media.privacy.known_images import KnownImages
from facechain.media.privacy.rules import Finding, Findings
from facechain.system.errors import ExplainedError
from facechain.system.files.file_names import ORIGIN_FILE

from .folder_guards import ExaminedImage, check_origin, check_stated_origin, judge_images, origin_in
from .folder_labels import FolderLabels

_log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True, kw_only=True)
class ImageFolder:
    """A folder or zip archive of images, with the size of the first one, which all must have."""

    path: Path
    names: tuple[str, ...]
    """The path of each image inside the folder, by index."""
    width: int
    height: int
    statistics: IngestStatistics
    """The files that were left out."""
    terms: str | None = None
    """The terms of use that facechain recorded with these images, if it generated them."""
    people: PeopleRule = PeopleRule.TABLES_OR_GUESS
    """How the release filter decides who is in each of its reference faces."""
    labels: FolderLabels = field(default_factory=FolderLabels)
    file_sizes: tuple[int, ...] = ()
    pixel_hashes: tuple[bytes, ...] = field(default=(), compare=False, repr=False)
    found: Findings = field(default_factory=dict, compare=False)
    """The real faces and the sheets of them that are among the images."""
    verdict: GeneratorVerdict = field(default_factory=GeneratorVerdict)
    """What facechain recorded against publishing these images, if it generated them."""
    unusable_table: DatasetError | None = field(default=None, compare=False)
    """Why a table's labels are not among `labels`, if there is such a table."""

    @property
    def real_faces(self) -> tuple[str, ...]:
        """The images that are real faces, or the folders that they come from."""
        return (*self.found.get(Finding.CROPS, ()), *self.found.get(Finding.REAL_FACES, ()))

    def listing_digest(self) -> str:
        """Return a hash of the images' names, file sizes and labels, by which a later run notices a change."""
        return hashlib.sha256(ascii((self.names, self.file_sizes, self.labels)).encode()).hexdigest()


def open_image_folder(
    path: Path, *, folders_are_people: bool | None = None, index: KnownImages | None = None
) -> ImageFolder:
    """List the images of a folder or zip archive, and read their labels and terms.

    Of a batch folder, only the faces count, and not the charts. If no table names the people, `folders_are_people`
    says whether the subfolders do. With None, that is guessed from their names.

    Raises:
        DatasetError: there is no image, the first one cannot be decoded, or the folder has images that must
            not be published as generated.
    """
    if is_produced_folder(path) and (path / IMAGES).is_dir():
        path /= IMAGES
    statistics, names, file_sizes, size = IngestStatistics(), [], [], None
    tables, above = LabelTables(statistics), _records_above(path)
    terms = [terms_in(file) for file in above.values()]
    verdicts, search = [], VerdictSearch()
    if METADATA_FILE in above and above.keys() & {BATCH_FILE, REGISTRATION_FILE}:
        tables.take(above[METADATA_FILE])
    origins, on_disk, examined = [], [], []
    for file in list_files(path, statistics):
        if _is_image(file):
            size = size or decode_image(file.path, file.read(), None).shape
            names.append(file.path)
            on_disk.append(file.name)
            file_sizes.append(file.size_bytes)
            verdicts.append(search.of_image(path, file.name))
            examined.append(ExaminedImage.of(str(path / file.path), file))
        elif not tables.take(file):
            origins.append(origin_in(path, file))
            terms.append(terms_in(file))
            verdicts.append(verdict_in(file))
            statistics.leave_file(file.path)
    if size is None:
        raise DatasetError(f"{path} contains no images", advice="specify a folder or a zip archive of faces")
    crop_folders = check_origin(path, on_disk, origins).real_faces
    found, verdict = judge_images(
        examined, crop_folders, GeneratorVerdict.of_all(verdicts), index or KnownImages()
    )
    columns = tables.columns(names)
    if BATCH_FILE in above:
        columns.pop(CLUSTER, None)
    if folders_are_people is None and any(terms):  # the subfolders are facechain's own outputs
        folders_are_people = False
    labels = _labels(columns, names, statistics, folders_are_people=folders_are_people)
    return ImageFolder(
        path=path,
        names=tuple(names),
        file_sizes=tuple(file_sizes),
        width=size[1],
        height=size[0],
        statistics=statistics,
        pixel_hashes=tuple(image.hashes.keys[0] for image in examined),
        found=found,
        verdict=verdict,
        terms=combined_terms([*terms, *_terms_behind_links(path, on_disk)]),
        labels=labels,
        unusable_table=tables.unusable(names, has_labels=bool(columns), has_people=bool(labels.people)),
    )


def _records_above(path: Path) -> dict[str, File]:
    """Return by name the files that facechain writes beside a folder `images`, if `path` is such a folder."""
    real = path.resolve()
    names = (
        (BATCH_FILE, STAGE_FILE, REGISTRATION_FILE, METADATA_FILE) if IMAGES in {path.name, real.name} else ()
    )
    parent = (path if path.name == IMAGES else real).parent
    return {name: one_file(parent / name) for name in names if (parent / name).is_file()}


def _terms_behind_links(root: Path, names: Sequence[str]) -> Iterator[str | None]:
    """Yield the terms that are recorded where the symbolic links among the images `names` lead."""
    paths = (root / name for name in (names if root.is_dir() else ()))
    for folder in {path.resolve().parent for path in paths if path.is_symlink()}:
        yield from map(terms_in, _records_above(folder).values())
        if (folder / STAGE_FILE).is_file():
            yield terms_in(one_file(folder / STAGE_FILE))


def _labels(
    columns: Mapping[str, Sequence[object]],
    names: Sequence[str],
    statistics: IngestStatistics,
    *,
    folders_are_people: bool | None,
) -> FolderLabels:
    """Work out who is in each image, and note for the user what was found."""
    labels, origin = FolderLabels.of(columns), "as listed in the tables"
    if not labels.people and folders_are_people is not False:
        labels = FolderLabels.of(columns, people_by_folder(names, is_declared=bool(folders_are_people)))
        origin = "one per folder" + (
            "" if folders_are_people else " (if that is wrong, add --no-folders-are-people)"
        )
        if not labels.people and len({name.rpartition("/")[0] for name in names}) > 1:
            statistics.remarks.append(
                "no people are named; if each person has their own folder, add --folders-are-people"
            )
    if labels.people:
        statistics.remarks.append(f"people: {len(set(labels.numbers) - {None}):,}, {origin}")
    if labels.columns:
        statistics.remarks.append(f"labels: {', '.join(map(repr, labels.columns))}")
    return labels


class FolderReader:
    """Decodes a folder's images in groups of `micro_batch`, and so takes the place of a `Renderer`."""

    def __init__(self, folder: ImageFolder, *, micro_batch: int) -> None:
        self.facts: Mapping[str, str] = {}
        self._folder = folder
        self.micro_batch = micro_batch
        self._has_warned = False

    def render_micro_batches(self, blocks: Sequence[int]) -> Iterator[Pixels]:
        """Yield the images of the consecutive groups `blocks`. The folder's last group may be smaller.

        Raises:
            DatasetError: an image cannot be decoded or has another size, its metadata states another origin, or
                the folder has changed.
        """
        folder, size = self._folder, self.micro_batch
        files = islice(filter(_is_image, list_files(folder.path, IngestStatistics())), blocks[0] * size, None)
        for block in blocks:
            names = folder.names[block * size : (block + 1) * size]
            yield np.stack([self._decode(next(files, None), name) for name in names])

    def _decode(self, file: File | None, name: str) -> Pixels:
        folder = self._folder
        if file is None or file.path != name:
            raise DatasetError(
                f"{folder.path} changed while it was being read",
                advice="try again once it has stopped changing",
            )
        data = file.read()
        pixels = decode_image(name, data, None, convert=lambda image: self._on_white(name, image))
        check_stated_origin(name, data)
        if pixels.shape[:2] != (folder.height, folder.width):
            raise DatasetError(
                f"{name} is {pixels.shape[1]}x{pixels.shape[0]} pixels, but {folder.names[0]} is "
                f"{folder.width}x{folder.height}",
                advice="all images in a batch must be the same size, so make a separate batch for each size",
            )
        return pixels

    def _on_white(self, name: str, image: Image.Image) -> Image.Image:
        filled = on_white(image)
        if (
            not self._has_warned
            and image.has_transparency_data
            and filled.tobytes() != to_rgb(image).tobytes()
        ):
            self._has_warned = True
            _log.warning(
                "warning: transparent areas are filled with white, starting with %s. To keep the "
                "transparency, use `facechain submit`",
                name,
            )
        return filled


def _is_image(file: File) -> bool:
    return PurePosixPath(file.path).suffix.lower() in IMAGE_SUFFIXES


def terms_in(file: File) -> str | None:
    """Return the terms in a file that `produce`, `generate` or `fetch` wrote. Any other file gives None."""
    name = PurePosixPath(file.path).name
    with suppress(ExplainedError, KeyError, TypeError, ValueError, RecursionError):
        if name in {BATCH_FILE, STAGE_FILE}:
            stages = parse_batch_file(file.read(DOCUMENT_BYTES_MAX), file.path).stages
            return recorded_terms(tuple(map(StageRecord.from_json, stages)))
        if name == REGISTRATION_FILE:
            registration = parse_registration(read_text(file, FILE_BYTES_MAX), file.path)
            return None if registration is None else registration.terms
    return None


def verdict_in(file: File) -> GeneratorVerdict:
    """Return the verdict in a file that `produce`, `generate` or `mark` wrote. Any other has nothing against its images."""
    name = PurePosixPath(file.path).name
    with suppress(ExplainedError, KeyError, TypeError, ValueError, RecursionError):
        if name in {BATCH_FILE, STAGE_FILE}:
            return GeneratorVerdict.of_record(file.read(DOCUMENT_BYTES_MAX))
        if name == ORIGIN_FILE:
            return GeneratorVerdict(is_seed_guessable=has_guessable_seed(file.read(DOCUMENT_BYTES_MAX)))
    return GeneratorVerdict()


def combined_terms(found: Iterable[str | None]) -> str | None:
    """Join the distinct terms of a folder's parts, with the restriction of `celeba-32` first."""
    distinct = set(filter(None, found))
    longest = (
        terms for terms in distinct if not any(other.startswith(terms) for other in distinct - {terms})
    )
    ordered = sorted(longest, key=lambda terms: (not terms.startswith(CELEBA_TERMS), terms))
    return "; other images: ".join(ordered) or None
