"""Lists a run's training images, so that a release filter and a later private run can look for them among their faces.

The list has two short hashes for each image: one of its file, and one of its pixels as training saw them. An
image is therefore recognised even if it was renamed or zipped.

Anyone with the list could confirm that a given photograph was trained on. For that reason, the list stays in
`RUN/operator-only`.

Source: ``docs/formats.md``, section "Training images".
"""

from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from facechain.consensus.audit.privacy_claims import REFERENCE, REFERENCE_LACKS, START_DATA, FilterReference
from facechain.consensus.base.hashing import sha256
from facechain.system.files.atomic_write import write_file
from facechain.system.files.synced import make_folders

from .data_record import OPERATOR_FOLDER, TrainedSet, plain_digest
from .datasets import FaceSet
from .reading_rules import DATASET_FILE as DATASET_FILE  # noqa: PLC0414 - part of a run's layout

LIST_FILE: Final = Path(OPERATOR_FOLDER, "training-images.bin")
_FORMAT: Final = b"facechain-training-images-1\n"
_HASH_BYTES: Final = 16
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
        return Coverage(reference=FilterReference.PART, text=f"{text}. {_ADVICE}")
    text = f"the reference set includes none of the {len(rows):,} training images, so copies of them may pass"
    return Coverage(reference=FilterReference.OTHER, text=f"{text}. {_ADVICE}")


def holds_all_of(faces: FaceSet, trained: TrainedSet) -> bool:
    """Return whether `faces` are known to include every image of `trained` that was learned."""
    run = Path(trained.run) if trained.run and plain_digest(Path(trained.run)) == trained.digest else None
    return (
        coverage_of(faces, run=run, digest=trained.digest, lacks_start=False).reference is FilterReference.ALL
    )


def count_trained_on(faces: FaceSet, run: Path) -> int | None:
    """Return how many of a run's training images are among `faces`, or None if its list is missing or damaged."""
    rows = _read_list(run)
    return _count_present(rows, faces) if rows else None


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
    with suppress(OSError):
        data, size = (run / LIST_FILE).read_bytes(), 2 * _HASH_BYTES
        rows = data[len(_FORMAT) + size :]
        if data.startswith(_FORMAT + sha256(rows)):
            return [rows[at : at + size] for at in range(0, len(rows), size)]
    return []
