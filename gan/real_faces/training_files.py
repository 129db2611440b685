"""Lists a run's training images, so that a release filter and a later private run can look for them among their faces.

The list has two short hashes for each image: one of its file, and one of its pixels as training saw them. An
image is therefore recognised even if it was renamed or zipped.

Anyone with the list could confirm that a given photograph was trained on. For that reason, the list stays in
`RUN/operator-only`.

Source: ``docs/formats.md``, section "Training images".
"""

import os
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from itertools import chain
from pathlib import Path
from typing import Final

from facechain.consensus.audit.privacy_claims import REFERENCE, REFERENCE_LACKS, START_DATA, FilterReference
from facechain.consensus.base.hashing import sha256
from facechain.media.privacy.facts import Fact, Row, rows_of
from facechain.media.privacy.known_images import KnownImages
from facechain.system.errors import ExplainedError
from facechain.system.files.atomic_write import write_file
from facechain.system.files.synced import make_folders

from .data_record import OPERATOR_FOLDER, TrainedSet, plain_digest, read_data_record
from .datasets import IMAGE_SUFFIXES, FaceSet
from .ingest_statistics import IngestStatistics
from .list_files import File, list_files
from .reading_rules import DATASET_FILE as DATASET_FILE  # noqa: PLC0414 - part of a run's layout
from .reading_rules import LATEST_RULES
from .remembered_faces import RealFaces, face_rows, list_key, remember_place, split_keys

LIST_FILE: Final = Path(OPERATOR_FOLDER, "training-images.bin")
_FORMAT: Final = b"facechain-training-images-1\n"
REAL_FACES_FILE: Final = Path(OPERATOR_FOLDER, "real-faces.bin")
_REAL_FACES_FORMAT: Final = b"facechain-real-faces-1\n"
WEAK_FILE: Final = Path(OPERATOR_FOLDER, "weak-for-people")
_HASH_BYTES: Final = 16
_FILES_TRIED: Final = 16
_ADVICE: Final = "Resized and re-encoded copies are not recognised. For --reference, use the same files that you used for `train`"


@dataclass(frozen=True, slots=True, kw_only=True)
class Coverage:
    """How the reference faces of a release filter relate to the generator's training data."""

    reference: FilterReference = FilterReference.UNKNOWN
    text: str = (
        "cannot tell whether the reference set is the training data, because the model's training run "
        "is not available"
    )
    lacks_start: bool = False
    """Whether the model is fine-tuned, and the reference may lack data that its starting weights had learned."""
    missing: int = 0
    """How many of the `listed` training images the reference lacks. These counts are only shown to the operator."""
    listed: int = 0

    @property
    def warnings(self) -> list[str]:
        return [self.text] if self.reference in {FilterReference.PART, FilterReference.OTHER} else []

    def facts(self) -> dict[str, str]:
        """Return the details to record in the release filter's stage.

        They include no counts, because a count could reveal something about a single image.
        """
        has_gap = self.lacks_start and self.reference is FilterReference.ALL
        return {REFERENCE: self.reference.value} | ({REFERENCE_LACKS: START_DATA} if has_gap else {})


def write_training_list(run: Path, training: FaceSet) -> None:
    """Save the hashes of the images that a run trains on, which excludes the held-out ones."""
    rows = bytearray()
    for name, pixels in zip(training.names, _pixel_hashes(training), strict=True):
        rows += training.file_hashes.get(name, pixels)[:_HASH_BYTES] + pixels
    make_folders((run / LIST_FILE).parent, mode=0o700)
    write_file(run / LIST_FILE, _FORMAT + sha256(bytes(rows)) + rows, mode=0o600)


def write_real_faces(run: Path, keys: bytes) -> None:
    """Save the keys of all the real faces that a run has read, including the held-out ones."""
    write_file(run / REAL_FACES_FILE, _REAL_FACES_FORMAT + sha256(keys) + keys, mode=0o600)


def note_weak_for_people(run: Path) -> None:
    """Remember that a private run's ε for a person is above the limit. The figure has no noise, so it is not kept."""
    write_file(run / WEAK_FILE, b"facechain-weak-for-people-1\n", mode=0o600)


def remember_run(run: Path, index: KnownImages) -> None:
    """Remember a run's real faces, unless that is done.

    The run lists their exact hashes, and an older one only those of the files that it trained on, whether or not they
    were generated. The perceptual hashes and the rest come from its data, if that is still there.
    """
    record, keys = read_data_record(run), _checked(run / REAL_FACES_FILE, _REAL_FACES_FORMAT)
    listed = b"".join(row[:_HASH_BYTES] for row in _read_list(run)) if keys is None else keys
    data = Path(record.path) if record and record.path else None
    try:
        if listed:
            index.add_once(
                list_key(listed), partial(_rows_from_data, index, data, listed, is_older=keys is None)
            )
    except _DataGoneError:
        index.add_once(sha256(listed), partial(face_rows, listed, b""))
    except _DataIncompleteError:
        pass  # the rest is learned once it is back
    if record and data:
        remember_place(index, record.digest, data)
    if record and keys is not None:
        index.add([(bytes.fromhex(record.digest), Fact.RUN, os.fsencode(run.resolve()))])


class _DataGoneError(Exception):
    """A run's data cannot be read, or other images have taken its place."""


class _DataIncompleteError(Exception):
    """Some of a run's images are gone. The others have been learned."""


def _rows_from_data(index: KnownImages, data: Path | None, listed: bytes, *, is_older: bool) -> Iterable[Row]:
    """Learn a run's faces from its data, unless that has the same files as last time. Raise an error if any are gone."""
    if data is None:
        raise _DataGoneError
    real, keys, read = RealFaces(data), set(split_keys(listed)), set[bytes]()

    def from_files[T](take: Callable[[File], T]) -> list[T]:
        try:
            return list(map(take, list_files(data, IngestStatistics(), LATEST_RULES)))
        except (OSError, ExplainedError) as error:
            raise _DataGoneError from error

    def rows() -> Iterator[Row]:
        read.update(from_files(partial(real.take_file, only=None if is_older else keys)))
        if keys.isdisjoint(read):
            raise _DataGoneError
        return chain(rows_of(Fact.REAL, keys - read), face_rows(*real.hashes()))

    names = from_files(lambda file: os.fsencode(file.path))
    index.add_once(sha256(list_key(listed) + b"\0".join(names)), rows)
    # A newer run lists each file's key together with that of its pixels.
    if not read.issuperset(list(split_keys(listed))[:: 1 if is_older else 2]):
        raise _DataIncompleteError
    return ()


def coverage_of(faces: FaceSet, *, run: Path | None, digest: str | None, lacks_start: bool) -> Coverage:
    """Work out how much of the generator's training data the reference faces include.

    The faces are compared with the list of training images in the folder `run`. Without such a list, only the
    hash of the whole data set can be compared. `digest` is that hash, as the model's records state it.
    """
    digests = {digest, None if run is None else plain_digest(run)} - {None}
    text = "the reference set includes all of the training data"
    text += f" of this run; {START_DATA} is not covered" if lacks_start else ""
    complete = Coverage(reference=FilterReference.ALL, text=text, lacks_start=lacks_start)
    if digests & {faces.digest, faces.former_digest}:
        return complete
    rows = [] if run is None else _read_list(run)
    if not rows:
        text = (
            "the reference set does not match the recorded hash of the training data, and their overlap "
            "is unknown"
        )
        return Coverage(text=text) if digests else Coverage()
    found = _count_present(rows, faces)
    if found == len(rows):
        return complete
    if found:
        text = (
            f"the reference set includes only {found:,} of the {len(rows):,} training images, so copies "
            "of the others may pass"
        )
        return Coverage(
            reference=FilterReference.PART,
            text=f"{text}. {_ADVICE}",
            missing=len(rows) - found,
            listed=len(rows),
        )
    text = f"the reference set includes none of the {len(rows):,} training images, so copies of them may pass"
    return Coverage(
        reference=FilterReference.OTHER, text=f"{text}. {_ADVICE}", missing=len(rows), listed=len(rows)
    )


def holds_all_of(faces: FaceSet, trained: TrainedSet, index: KnownImages | None) -> bool:
    """Return whether `faces` are known to include every image of `trained` that was learned.

    If `trained` names no run, as for a folder of generated images, `index` may know one on the same data. That one
    may have held out other faces, so these have to be there too.
    """
    runs = [Path(trained.run)] if trained.run else []
    if not runs and index is not None:
        with suppress(ValueError):  # the digest is unknown
            others = map(Path, map(os.fsdecode, index.values(bytes.fromhex(str(trained.digest)), Fact.RUN)))
            runs = [run for run in others if _has_real_faces(faces, run)]
    same: list[Path | None] = [run for run in runs if plain_digest(run) == trained.digest]
    found = (coverage_of(faces, run=run, digest=trained.digest, lacks_start=False) for run in same or [None])
    return all(coverage.reference is FilterReference.ALL for coverage in found)


def _has_real_faces(faces: FaceSet, run: Path) -> bool:
    keys = _checked(run / REAL_FACES_FILE, _REAL_FACES_FORMAT)
    return keys is not None and set(split_keys(faces.real_keys)).issuperset(split_keys(keys))


def count_trained_on(faces: FaceSet, run: Path) -> int | None:
    """Return how many of a run's training images are among `faces`, or None if its list is missing or damaged."""
    rows = _read_list(run)
    return _count_present(rows, faces) if rows else None


def has_training_images(path: Path, run: Path) -> bool:
    """Return whether a folder or archive has all of a run's training images. Give up if its first files are others."""
    listed, found = {row[:_HASH_BYTES] for row in _read_list(run)}, set[bytes]()
    with suppress(OSError, ExplainedError):
        for number, file in enumerate(list_files(path, IngestStatistics(), LATEST_RULES)):
            if number >= _FILES_TRIED and not found:
                break
            if Path(file.path).suffix.lower() in IMAGE_SUFFIXES:
                found |= listed & {sha256(file.read())[:_HASH_BYTES]}
    return bool(found) and found == listed


def _count_present(rows: list[bytes], faces: FaceSet) -> int:
    present = {*_pixel_hashes(faces), *(item[:_HASH_BYTES] for item in faces.file_hashes.values())}
    near_duplicates = (file.pixels for file in faces.files if file.pixels is not None)
    present.update(sha256(image.tobytes())[:_HASH_BYTES] for image in near_duplicates)
    return sum(row[:_HASH_BYTES] in present or row[_HASH_BYTES:] in present for row in rows)


def _pixel_hashes(faces: FaceSet) -> list[bytes]:
    return [sha256(image.tobytes())[:_HASH_BYTES] for image in faces.images]


def _read_list(run: Path) -> list[bytes]:
    """Return one row for each training image, with its file hash and its pixel hash.

    The result is empty if the list is missing or damaged.
    """
    rows, size = _checked(run / LIST_FILE, _FORMAT) or b"", 2 * _HASH_BYTES
    return [rows[at : at + size] for at in range(0, len(rows), size)]


def _checked(file: Path, start: bytes) -> bytes | None:
    """Return what follows a file's first line and checksum, or None if it is missing or damaged."""
    with suppress(OSError):
        content = (data := file.read_bytes())[len(start) + 32 :]
        if data.startswith(start + sha256(content)):
            return content
    return None
