"""Recognises photographs whose faces `facechain anonymize` replaced, so that they are registered privately.

The anonymised copy has nearly the same perceptual hash as the original photograph. Publishing that hash would
link the two, so such images are never registered publicly. They are recognised by the record that the command
leaves in its output folder, or else by their labels or C2PA manifests.

Photographs whose faces were only covered get a stage of their own, which names no generative model.
"""

from collections import Counter
from collections.abc import Sequence
from dataclasses import replace
from itertools import groupby
from pathlib import Path
from typing import Final

from facechain.consensus.audit.anonymization_review_claims import review_details
from facechain.consensus.audit.declared_image_kind import (
    COVERED_FACES_DETAIL,
    REPLACED_FACES_DETAIL,
    stand_in_details,
)
from facechain.media.anonymization.anonymization_json import (
    MODEL_NAME,
    RECORD_BYTES_MAX,
    RECORD_FILE,
    SHEET_FILE,
    AnonymizationRecord,
)
from facechain.media.dataset.stage_records import StageRecord
from facechain.media.files.file_origin import anonymization_record_above
from facechain.media.marks.generator_model import Model
from facechain.system.files.file_sources import Source, read_path

from .batch_rejection import BatchRejected
from .decode_and_hash import ImageFacts
from .image_folder import PlainImages
from .image_list_as_folder import ListedImages
from .provenance_stages import model_stage

COVERS_LABEL: Final = "covers"
COVERS_NAME: Final = "facechain face covers"
METHODS_MAX: Final = 15
"""Maximum number of anonymiser set-ups (model weights and replacement faces) that one batch's images may come from.

The batch's provenance statement has room to list only this many.
"""


def select_anonymized(
    path: Path, source: Source, found: PlainImages
) -> tuple[PlainImages, tuple[StageRecord, ...]] | None:
    """If a folder holds output of `facechain anonymize`, select the images in which a face was replaced or covered.

    Return those images, and the unsigned stages that describe the anonymisation. Every other
    image is omitted, because it may be an original photograph or have the pixels of one. Return None if the
    folder holds no such output.

    Raises:
        BatchRejected: the output has no replaced face, or is mixed in with other images.
    """
    record = _record_of(path, source, found)
    if record is None:
        return _by_manifests(path, found)
    results = {entry.file_hash: entry for entry in record.images.values() if entry.has_faces}
    images = _grouped(
        [
            replace(image, has_covered_faces=not results[image.file_hash].replaced)
            for image in found.images
            if image.file_hash in results
        ]
    )
    if not images:
        raise BatchRejected(
            f"{path} does not contain any image in which `facechain anonymize` replaced a face",
            advice="an image is not registered if it has no face or was changed after it was anonymised",
        )
    others = {*found.left_out, *(image.name for image in found.images if image.file_hash not in results)}
    left_out = sorted(name for name in others if name.rpartition("/")[2] not in {RECORD_FILE, SHEET_FILE})
    stages = []
    for group in _by_kind(images):
        details = record.details(frozenset(image.file_hash for image in group))
        reviews = {image.pixel_hash: results[image.file_hash].review for image in group}
        used = (results[image.file_hash].method for image in group)
        counts: Counter[tuple[bytes | None, str | None]] = Counter(
            (method.weights, method.stand_ins) for method in used
        )
        details += tuple(review_details(reviews).items())
        stages.append(_covers_stage(details) if group[0].has_covered_faces else _stage(path, counts, details))
    methods = [results[image.file_hash].method for image in images]
    sets = [record.stand_in_sets.get(digest) for digest in {method.stand_ins for method in methods} if digest]
    portraits = frozenset(file for files in sets if files for file in files) if all(sets) else frozenset()
    return replace(found, images=images, left_out=tuple(left_out), stand_in_files=portraits), tuple(stages)


def model_runs(images: Sequence[ImageFacts], stages: Sequence[StageRecord]) -> tuple[tuple[int, str], ...]:
    """Return which of `stages` describes which images, as (number of consecutive images, label); empty for one stage."""
    labels = (COVERS_LABEL if image.has_covered_faces else stages[0].label for image in images)
    return tuple((len(list(run)), label) for label, run in groupby(labels)) if len(stages) > 1 else ()


def _grouped(images: Sequence[ImageFacts]) -> tuple[ImageFacts, ...]:
    """Among images of one size, put those with covered faces last, so that they need few statements."""
    runs = groupby(images, key=lambda image: (image.width, image.height))
    return tuple(image for _, run in runs for image in sorted(run, key=lambda image: image.has_covered_faces))


def _by_kind(images: Sequence[ImageFacts]) -> list[list[ImageFacts]]:
    """Return the images with replaced faces and those with covers only, without an empty group."""
    groups = ([image for image in images if image.has_covered_faces is kind] for kind in (False, True))
    return [group for group in groups if group]


def _covers_stage(details: tuple[tuple[str, str], ...]) -> StageRecord:
    return replace(model_stage(Model(name=COVERS_NAME)), label=COVERS_LABEL, details=tuple(sorted(details)))


def _record_of(path: Path, source: Source, found: PlainImages) -> AnonymizationRecord | None:
    """Load the record file of `facechain anonymize` from the batch or a parent folder; None if there is none."""
    inside = [name for name in source.names if name.rpartition("/")[2] == RECORD_FILE]
    if not inside:
        return _record_above(path, source)
    name, folder = inside[0], inside[0].removesuffix(RECORD_FILE)
    if len(inside) > 1 or not all(image.name.startswith(folder) for image in found.images):
        raise BatchRejected(
            f"{source.describe(name)} shows that {path} has anonymised photographs mixed in with other images",
            advice="submit each folder of results separately",
        )
    return AnonymizationRecord.decode(
        source.read(name, max_bytes=RECORD_BYTES_MAX), source.describe(name), BatchRejected
    )


def _record_above(path: Path, source: Source) -> AnonymizationRecord | None:
    """Load the `anonymization.json` that `facechain anonymize` left in a folder above the images, or return None.

    Raise BatchRejected if the images were given as a list, and are not all below the same such file.
    """
    given = map(source.image, source.names) if isinstance(source, ListedImages) else [path]
    files = {anonymization_record_above(item) if isinstance(item, Path) else None for item in given}
    if len(files) > 1:
        raise BatchRejected(
            "the list has anonymised photographs mixed in with other images",
            advice="submit each folder of results separately",
        )
    file = next(iter(files), None)
    if file is None:
        return None
    return AnonymizationRecord.decode(
        read_path(str(file), RECORD_BYTES_MAX, BatchRejected), str(file), BatchRejected
    )


def _by_manifests(path: Path, found: PlainImages) -> tuple[PlainImages, tuple[StageRecord, ...]] | None:
    marked = [
        image
        for image in found.images
        if image.has_covered_faces
        or image.has_replaced_faces
        or (image.model and image.model.name == MODEL_NAME)
    ]
    if not marked:
        return None
    if len(marked) < len(found.images):
        raise BatchRejected(
            f"{path} has photographs with replaced faces mixed in with other images",
            advice="submit those photographs separately",
        )
    stages = []
    for group in _by_kind(marked):
        if group[0].has_covered_faces:
            stages.append(_covers_stage((REPLACED_FACES_DETAIL, COVERED_FACES_DETAIL)))
        else:
            counts = Counter(
                (image.model.weights if image.model else None, image.stand_ins) for image in group
            )
            stand_ins = stand_in_details(image.stand_ins for image in group)
            stages.append(_stage(path, counts, (REPLACED_FACES_DETAIL, *stand_ins.items())))
    return replace(found, images=_grouped(marked)), tuple(stages)


def _stage(
    path: Path, counts: Counter[tuple[bytes | None, str | None]], details: tuple[tuple[str, str], ...]
) -> StageRecord:
    """Build the unsigned provenance statement that says which anonymiser models replaced the faces in a batch.

    `counts` maps (hash of the model's weights, id of the set of replacement portraits) to a number of images.
    The statement has room for only one weights hash. If several models were used, that hash is left out, and
    the statement's free-form details list them all.
    """
    if len(counts) > METHODS_MAX:
        raise BatchRejected(
            f"{path} contains results from more than {METHODS_MAX} models or sets of stand-ins",
            advice="submit its subfolders or files in smaller groups",
        )
    if len(counts) > 1:
        for number, ((weights, stand_ins), count) in enumerate(counts.items(), 1):
            text = f"weights {weights.hex() if weights else 'unknown'}; images: {count}"
            details += ((f"model_{number}", f"{text}; stand-ins {stand_ins}" if stand_ins else text),)
    first, *others = {weights for weights, _ in counts}
    model = Model(name=MODEL_NAME, weights=None if others else first)
    return replace(model_stage(model), details=tuple(sorted(details)))
