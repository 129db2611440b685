"""Makes a data set of aligned faces from a folder or zip archive of photographs.

The photographs are listed, and their people are named, exactly as for training. A name is carried over to a
crop only if a table or the user's declaration gives it, and the photograph shows no other face.

A crop's file name depends on its own photograph alone, because that name can decide whether it is held out of a
differentially private run.
"""

import hashlib
import io
import re
import unicodedata
from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path, PurePosixPath

import numpy as np
from PIL import Image

from facechain.gan.base.errors import DatasetError
from facechain.gan.real_faces.datasets import IMAGE_SUFFIXES, FaceSet, Pixels
from facechain.gan.real_faces.identities import (
    IdentityResolver,
    PeopleRule,
    PeopleSource,
    normalise_name,
    people_remarks,
)
from facechain.gan.real_faces.ingest_statistics import IngestStatistics
from facechain.gan.real_faces.list_files import File, list_files
from facechain.gan.real_faces.person_folders import check_folders_are_people
from facechain.gan.real_faces.reading_rules import LATEST_RULES
from facechain.media.anonymization.anonymization_json import SHEET_FILE
from facechain.media.anonymization.anonymize_folder import RefusedFile
from facechain.media.anonymization.strip_metadata import read_bare
from facechain.media.errors import TargetExistsError
from facechain.media.faces.detection import FaceSearch
from facechain.media.files.image_finder import FoundImage, join_names
from facechain.media.marks.generated_files import says_generated
from facechain.media.marks.origin_label import OriginLabel
from facechain.media.pixels.limits import ImageRejected
from facechain.media.pixels.pixel_hashing import Pixels as DecodedImage
from facechain.media.privacy.facts import Fact, Row
from facechain.media.privacy.image_hashes import ImageHashes
from facechain.media.privacy.known_images import KnownImages, NotRecordedError
from facechain.system.errors import ExplainedError
from facechain.system.files.atomic_write import write_file
from facechain.system.files.synced import make_folders

from .duplicate_faces import Fingerprint, KnownFaces, hash_of, is_unchanged
from .face_crops import CropOptions, DropReason, crop_faces
from .missing_photographs import SET_ASIDE, Answer, CropSources, MissingPhotographsError
from .output_folder import GROUP, SINGLE, CropFolder, PhotographEntry, StoredCrop

_ODD_CHARACTERS = re.compile(r"[\x00-\x1f\u00a0\ufeff\ud800-\udfff;]")
"""Matches the characters of a file name that would not survive being written to `labels.csv` and read back."""


@dataclass(frozen=True, slots=True, kw_only=True)
class CropReport:
    """The result of `crop_photographs`. The counts include what earlier runs have written into the folder."""

    photographs: int
    from_earlier_run: int
    """Number of photographs that an earlier run had finished."""
    without_face: tuple[str, ...]
    people: Mapping[str, str]
    """Maps each cropped face's path in the output folder to the name of its person, or to "" if that is unknown."""
    dropped: Mapping[str, int]
    """Number of detected faces that were not saved, for each reason, such as "blurred" (see `DropReason`)."""
    failed: tuple[RefusedFile, ...]
    warnings: tuple[str, ...]
    statistics: IngestStatistics
    contact_sheet: Path
    unanswered: MissingPhotographsError | None = None
    """The error to raise if some crops have lost their photographs, and nobody has said what to do with them."""


def crop_photographs(
    photos: Path,
    out: Path,
    detector: FaceSearch,
    options: CropOptions,
    *,
    folders_are_people: bool = False,
    on_progress: Callable[[str, int, int], object] = lambda *_: None,
    ask: Callable[[MissingPhotographsError], Answer | None] = lambda _: None,
    arguments: Sequence[str] = (),
) -> CropReport:
    """Write the aligned faces of the photographs in `photos` to the folder `out`. One failure does not stop the rest.

    A photograph that an earlier call has finished is skipped, so an interrupted call can be repeated. If the
    photographs of some crops are gone, `ask` says what to do. `arguments` are the options of the command that makes
    this call, with which `train` can print it.

    Raises:
        DatasetError: `photos` has no image, or its folders are declared to be people but do not seem to be.
        TargetExistsError: `out` has other files or crops with other options, or is in use by another process.
    """
    if photos.resolve().is_relative_to(out.resolve()):
        raise TargetExistsError(
            f"the photographs are inside the output folder {out}", advice="choose another --out"
        )
    listed = _list_photographs(photos, out, folders_are_people=folders_are_people)
    is_guess = listed.people_source is PeopleSource.GUESS
    labelled = {
        name: "" if is_guess else who for name, who in zip(listed.names, listed.identities, strict=True)
    }
    folder, failed, is_cropped, index = CropFolder(out, options), [], {}, KnownImages()
    index.check_writable()
    with folder.opened():
        record = CropSources.read(out)
        record.sources = [
            *(each for each in record.sources if each != str(photos.resolve())),
            str(photos.resolve()),
        ]
        record.options, unanswered = list(arguments), None
        cropper = _Cropper(folder, detector, options, record, index)
        try:
            for number, file in enumerate(_photographs_to_take(photos, out, cropper), 1):
                on_progress("crop", min(number, len(listed)), len(listed))
                try:
                    is_cropped[file.path] = cropper.take(file)
                except NotRecordedError:
                    raise
                except (ExplainedError, ImageRejected) as error:
                    failed.append(
                        RefusedFile(source=str(photos / file.path), error=error.with_traceback(None))
                    )
            if waiting := record.settle(out, None, index):
                unanswered = MissingPhotographsError.of(waiting, record.command(out))
                if (answer := ask(unanswered)) is not None:
                    unanswered = None
                    record.settle(out, answer, index)
        finally:
            # A label is about the file as it is now, which may not be the file that an earlier run cropped.
            current = {name: who for name, who in labelled.items() if name in cropper.checked}
            people = folder.save_listings(_carried_over(folder.entries, current))
    entries = [entry for entry in folder.entries.values() if entry.sha256 or entry.crops]
    return CropReport(
        photographs=len(entries),
        from_earlier_run=sum(not is_new for is_new in is_cropped.values()),
        without_face=tuple(entry.photograph for entry in entries if not (entry.crops or entry.dropped)),
        people=people,
        dropped=Counter(reason for entry in entries for reason in entry.dropped),
        failed=tuple(failed),
        warnings=tuple(_warnings(folder, listed, cropper.set_aside)),
        unanswered=unanswered,
        statistics=listed.census,
        contact_sheet=out / SHEET_FILE,
    )


class _Cropper:
    """Cuts the faces out of photographs and saves them, except for duplicates of earlier faces."""

    def __init__(
        self,
        folder: CropFolder,
        detector: FaceSearch,
        options: CropOptions,
        record: CropSources,
        index: KnownImages,
    ) -> None:
        self._folder, self._detector, self._options = folder, detector, options
        self._record, self._index = record, index
        self._index_faces()
        self.checked: set[str] = set()
        """The photographs whose entry is known to describe their present file."""
        self.set_aside: list[str] = []
        """The new crops that may show the same face as one that the user has deleted."""

    def take(self, file: File) -> bool:
        """Crop the faces of one photograph and log it as finished. Return False if an earlier run already cropped it."""
        self.checked.discard(file.path)
        data = file.read()
        digest = hashlib.sha256(data).hexdigest()
        earlier = self._folder.entries.get(file.path)
        is_new = earlier is None or earlier.sha256 != digest
        if is_new:
            is_new = self._update(file.path, read_bare(data).rgb, digest, is_real=not says_generated(data))
        if not is_new:
            self._remember_finished(self._folder.entries[file.path], data)
        self.checked.add(file.path)
        return is_new

    def _remember_finished(self, entry: PhotographEntry, data: bytes) -> None:
        """Remember a photograph that an earlier run cropped, perhaps with another release or on another machine."""
        if not (entry.crops or entry.dropped) or says_generated(data):
            return

        def rows() -> Iterator[Row]:
            yield from _real_rows(read_bare(data).rgb, digest)
            for name in (crop.name for crop in entry.crops):
                for folder in (self._folder.path, self._folder.path / SET_ASIDE):
                    with suppress(OSError):
                        yield from ImageHashes.of_file((folder / name).read_bytes()).real_rows()

        digest = bytes.fromhex(entry.sha256)
        self._index.add_once(_cropped_key(digest), rows)

    def outdated(self) -> set[str]:
        """Return the photographs that were skipped as copies of a photograph which then turned out to have changed."""
        return {path for path in self.checked if not self._folder.entries[path].sha256}

    def _update(self, path: str, photograph: Pixels, digest: str, *, is_real: bool) -> bool:
        """Log a new or changed file. Return False if only its metadata has changed, so that nothing was cropped."""
        kept: tuple[StoredCrop, ...] = ()
        if (earlier := self._folder.entries.get(path)) is not None:
            if not is_unchanged(photograph, [crop.fingerprint for crop in earlier.crops]):
                self._forget(earlier)
            elif earlier.sha256:
                self._folder.add(replace(earlier, sha256=digest))
                return False
            else:
                kept = earlier.crops
        try:
            self._folder.add(self._crop(path, photograph, digest, kept, is_real=is_real))
        except TargetExistsError:
            self._index_faces()
            raise
        return True

    def _index_faces(self) -> None:
        self._known = _indexed(crop for entry in self._folder.entries.values() for crop in entry.crops)
        self._retired, asked = _indexed(self._folder.retired), set(self._record.in_the_way)
        unwanted = {
            crop: path for crop, path in self._folder.retired.items() if crop.fingerprint.face not in asked
        }
        self._unwanted, self._with_unwanted = _indexed(unwanted), set(unwanted.values())

    def _forget(self, earlier: PhotographEntry) -> None:
        if present := [crop for crop in earlier.crops if self._folder.has(crop.name)]:
            self._record.in_the_way = sorted(
                {*self._record.in_the_way, *(crop.fingerprint.face for crop in present)}
            )
            self._record.save(self._folder.path)
            raise TargetExistsError(
                f"{join_names([str(self._folder.path / crop.name) for crop in present])} came from a different "
                "photograph with the same name",
                advice="delete those crops, rename the photograph, or choose another --out",
            )
        # This is logged first, so that no line refers to the old crops once their names are used again.
        self._folder.add(replace(earlier, sha256="", crops=(), dropped=(), originals=()))
        if earlier.crops:
            self._index_faces()

    def _crop(
        self, path: str, photograph: Pixels, digest: str, kept: tuple[StoredCrop, ...], *, is_real: bool
    ) -> PhotographEntry:
        """Save the faces that have no crop yet. `kept` are the crops that this photograph has already."""
        faces = crop_faces(photograph, self._detector, self._options)
        photograph_hash = hash_of(photograph) if faces.crops else ""
        stem = f"{GROUP if faces.is_group else SINGLE}/{_ODD_CHARACTERS.sub('_', unicodedata.normalize('NFC', path))}"
        crops, originals = list(kept), []
        if is_real and (faces.crops or faces.dropped):
            file = bytes.fromhex(digest)
            of_crops = (_real_rows(crop.pixels) for crop in faces.crops)
            self._index.add(_real_rows(photograph, file), *of_crops, [(_cropped_key(file), Fact.ADDED, b"")])
        for number, crop in enumerate(faces.crops, 1):
            fingerprint = Fingerprint.of(photograph, photograph_hash, crop.placement)
            if (original := self._known.find(photograph, fingerprint)) is not None:
                if all(original != own.name for own in kept):
                    originals.append(original)
                continue
            deleted = self._retired.find(photograph, fingerprint)
            name, is_wanted = f"{stem}-{number}.png", self._is_wanted(path, photograph, fingerprint)
            name = self._write(path, name, crop.pixels, same_face_as=deleted, is_wanted=is_wanted)
            self._known.add(name, fingerprint)
            crops.append(StoredCrop(name=name, fingerprint=fingerprint, is_padded=crop.is_padded))
        return PhotographEntry(
            photograph=path,
            sha256=digest,
            is_group=faces.is_group,
            crops=tuple(crops),
            dropped=(*faces.dropped, *[DropReason.DUPLICATE] * len(originals)),
            originals=tuple(originals),
        )

    def _is_wanted(self, path: str, photograph: Pixels, face: Fingerprint) -> bool:
        """Return False for a face that may be one whose crop the user deleted without being asked to.

        A trimmed photograph gives its faces other hashes, so any face in it that is not recognised may be that one.
        """
        if self._unwanted.find(photograph, face) is not None:
            return False
        return path not in self._with_unwanted or self._retired.find(photograph, face) is not None

    def _write(
        self, path: str, name: str, pixels: Pixels, *, same_face_as: str | None, is_wanted: bool
    ) -> str:
        """Save a face from the photograph `path` as a PNG file, and return the file's name in the output folder.

        An identical file, left by an interrupted run, is accepted instead of being written again. If a deleted
        crop had the same file name, its row in `labels.csv` is kept only if it is the crop `same_face_as`.
        """
        file = io.BytesIO()
        Image.fromarray(pixels).save(file, "PNG")
        bare = file.getvalue()
        data = OriginLabel.REAL_FACES.written_into(bare)
        image = FoundImage(name=path, given=Path(path), inside=name, read=lambda: data)
        if same_face_as != image.output_name and any(
            old.name == image.output_name for old in self._folder.retired
        ):
            self._folder.drop_label(image.output_name)
        if not (is_wanted or self._folder.has(image.output_name)):
            make_folders((aside := self._folder.path / SET_ASIDE / image.output_name).parent)
            write_file(aside, data)
            self.set_aside.append(str(aside))
        elif not self._folder.create(image, data):
            self._folder.read_existing(image, lambda existing: existing in {data, bare})
        return image.output_name


def _real_rows(image: Pixels, *file_hash: bytes) -> Iterator[Row]:
    return ImageHashes.of_pixels(DecodedImage.from_array(image), *file_hash).real_rows()


def _cropped_key(file_hash: bytes) -> bytes:
    """Return the key that says that a photograph and its crops are remembered."""
    return hashlib.sha256(b"cropped" + file_hash).digest()


def _indexed(crops: Iterable[StoredCrop]) -> KnownFaces:
    known = KnownFaces()
    for crop in crops:
        known.add(crop.name, crop.fingerprint)
    return known


def _photographs_to_take(photos: Path, out: Path, cropper: _Cropper) -> Iterator[File]:
    """Yield every photograph, and then once more those whose entries a later photograph has outdated."""
    yield from filter(_is_image, _files(photos, out, IngestStatistics()))
    if outdated := cropper.outdated():
        yield from (file for file in _files(photos, out, IngestStatistics()) if file.path in outdated)


def _files(photos: Path, out: Path, statistics: IngestStatistics) -> Iterator[File]:
    """Yield the files of `photos`, without those of the output folder, which may be inside it."""
    root, skipped = photos.resolve(), out.resolve()
    return (
        file
        for file in list_files(photos, statistics, LATEST_RULES)
        if not (root / file.name).is_relative_to(skipped)
    )


def _is_image(file: File) -> bool:
    return PurePosixPath(file.path).suffix.lower() in IMAGE_SUFFIXES


def _list_photographs(photos: Path, out: Path, *, folders_are_people: bool) -> FaceSet:
    """List the photographs' paths and the person in each, without decoding them. The result's images are empty."""
    statistics, paths = IngestStatistics(), []
    resolver = IdentityResolver(statistics)
    for file in _files(photos, out, statistics):
        if _is_image(file):
            paths.append(file.path)
        elif not resolver.take(file):
            statistics.leave_file(file.path)
    if not paths:
        raise DatasetError(
            f"no photographs found in {photos}"
            + (f"; left out: {statistics.reasons()}" if statistics.left_out else "")
        )
    statistics.pictures = len(paths)
    identities = resolver.name(paths)
    counting = people_remarks(identities, resolver.source)  # the report counts people among the crops instead
    table_remarks = [line for line in statistics.remarks if line not in counting]
    listed = FaceSet(
        images=np.empty((len(paths), 0, 0, 3), np.uint8),
        names=tuple(paths),
        identities=identities,
        digest="",
        source=photos.resolve().name,
        census=statistics,
        people_source=resolver.source,
    )
    if folders_are_people and listed.people_source is PeopleSource.GUESS:
        listed = listed.named_by(PeopleRule.TABLES_OR_FOLDERS)
        check_folders_are_people(listed)
    listed.census.remarks = table_remarks
    return listed


def _carried_over(entries: Mapping[str, PhotographEntry], labelled: Mapping[str, str]) -> dict[str, str]:
    """Decide who is in each cropped face, given the person with which each photograph is `labelled`.

    Returns a mapping from a crop's file name to a person, or to "" if that is uncertain. If the same face
    occurs in several copies of a photograph, only one crop was saved, and a label on any copy applies to it.
    If the copies' labels disagree, the crop gets "".
    """
    names: dict[str, dict[str, str]] = defaultdict(dict)
    present = [entry for entry in entries.values() if entry.photograph in labelled]
    for entry in present:
        if (who := labelled[entry.photograph]) and not entry.is_group:
            for name in (*(crop.name for crop in entry.crops), *entry.originals):
                names[name].setdefault(normalise_name(who), who)
    crops = {*names, *(crop.name for entry in present for crop in entry.crops)}
    return {name: next(iter(names[name].values())) if len(names[name]) == 1 else "" for name in crops}


def _warnings(folder: CropFolder, listed: FaceSet, set_aside: list[str]) -> Iterator[str]:
    crops = folder.crops()
    if set_aside:
        yield (
            "these new crops were set aside, because their photograph has changed and they may show a face that you "
            f"had deleted: {join_names(set_aside)}. Move any that you want out of {SET_ASIDE}, under the same path"
        )
    if listed.people_source is PeopleSource.GUESS and any(listed.identities):
        yield (
            "the folders seem to be named after people, but guessed names are not copied to the crops. If "
            "each folder is one person, run the command again with --folders-are-people"
        )
    if padded := sum(crop.is_padded for crop in crops):
        yield (
            f"in {padded:,} of {len(crops):,} crops, more than a quarter of the area lies outside the "
            "photograph and is filled with a blur, which a generator will imitate. If possible, use "
            "photographs that show the whole head"
        )
