"""Check whether a finished set of synthetic faces shows real people, with the user's own face recogniser.

An image matches by the rule of the release filter. Among many real faces, even a stranger finds a match now and then.
So the report gives the share of held-out real people who do, which is what chance gives. The set is only read.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import asdict, dataclass
from itertools import islice
from pathlib import Path
from typing import Any, Final

import numpy as np
from PIL import Image, ImageOps

from facechain.consensus.audit.privacy_claims import UNNAMED
from facechain.gan.base.errors import ConfigError, DatasetError
from facechain.gan.measuring.metrics.results_and_intervals import wilson
from facechain.gan.models.generators.contact_sheets import FACE_SIDE
from facechain.gan.models.recognition.face_reader import IMAGES_AT_ONCE, FaceReader, named_files, read_whole
from facechain.gan.models.recognition.onnx_recognizer import Face
from facechain.gan.models.recognition.other_faces import other_faces
from facechain.gan.models.recognition.real_people import VERIFICATION_RATE, Progress, Share
from facechain.gan.models.recognition.similarity import Embeddings
from facechain.gan.producing.existing_images.image_folder import ImageFolder, open_image_folder
from facechain.gan.producing.filtering.build_release_filter import CALIBRATION_SHARE
from facechain.gan.producing.filtering.filter_framing import check_framing
from facechain.gan.producing.filtering.recognizer_filter import Comparison, RecognizerFilter, no_face_warning
from facechain.gan.producing.source import BatchSource
from facechain.gan.real_faces.datasets import Pixels
from facechain.media.dataset.layout import IMAGES, METADATA_FILE, batch_at
from facechain.media.faces.alignment import Placement
from facechain.media.faces.crop_geometry_and_attributes import SIDE

from .pair_sheet import PAIRS, write_pair_sheet
from .set_people import Separation, labelled_tones, measured_tone, separate

CAPTION: Final = "left: an image of the set; right: the closest real face"
LABEL_LETTERS: Final = 30
UNNAMED_STRANGERS: Final = (
    "some real images are not assigned to a person, so a held-out face may match another image of the "
    "same person, and the chance rate may be lower than stated"
)


@dataclass(frozen=True, slots=True, kw_only=True)
class ClosestPair:
    """An image of the set, and the real image that is closest to it."""

    image: str
    real: str
    similarity: float | None
    """How alike the recogniser finds the image and its closest real face. None if it has no face."""
    by: str | None
    """`pixels` for a copy, `recognizer` for another image of the person, and None if they do not match."""


@dataclass(frozen=True, slots=True, kw_only=True)
class PeopleReport:
    """How often the set's own people match, at the threshold that `VERIFICATION_RATE` of real strangers reach."""

    everybody: Separation
    by_skin_tone: Mapping[str, Separation]
    is_tone_labelled: bool
    """Whether the skin tones come from the set's table. If not, they were measured in the images."""
    real_same_person: Share

    def to_json(self) -> dict[str, object]:
        return {
            **_separation_json(self.everybody),
            "false_match_rate": VERIFICATION_RATE,
            "real_same_person": _share_json(self.real_same_person),
            "skin_tones": "labelled" if self.is_tone_labelled else "measured",
            "by_skin_tone": {tone: _separation_json(group) for tone, group in self.by_skin_tone.items()},
        }


@dataclass(frozen=True, slots=True, kw_only=True)
class SetReport:
    """Which images of a set match a real person. It names real images, so it is as private as their names are."""

    matches: Sequence[ClosestPair]
    """Copies first, and then by falling similarity."""
    matched: Share
    interval: tuple[float, float]
    """The 95% interval of the share that matches. It counts each of the set's people once."""
    strangers: Share
    without_face: Sequence[str]
    unreadable: Mapping[str, str]
    """The files that were not checked, each with the reason."""
    people: PeopleReport | None
    method: Mapping[str, object]
    """The facts that a release filter with this recogniser would record."""
    warnings: Sequence[str]
    sheet: Path
    is_reliable: bool = True
    """False if many images could not be compared, so that few matches prove nothing."""

    @property
    def strangers_interval(self) -> tuple[float, float]:
        return wilson(self.strangers.matches, self.strangers.total)

    @property
    def is_above_chance(self) -> bool:
        """Whether the set matches more often than strangers do, so that the two intervals do not overlap."""
        return self.interval[0] > self.strangers_interval[1]

    def to_json(self) -> dict[str, object]:
        return {
            "matched": _share_json(self.matched) | {"interval": self.interval},
            "strangers": _share_json(self.strangers) | {"interval": self.strangers_interval},
            "above_chance": self.is_above_chance,
            "reliable": self.is_reliable,
            "matches": [asdict(pair) for pair in self.matches],
            "without_face": list(self.without_face),
            "unreadable": dict(self.unreadable),
            "people": self.people and self.people.to_json(),
            "method": dict(self.method),
            "warnings": list(self.warnings),
            "sheet": str(self.sheet),
        }


def open_set(path: Path, data: Path, sheet: Path, *, folders_are_people: bool | None = None) -> ImageFolder:
    """List the images and labels of the set at `path`, and check the other two paths before any long work.

    Raises:
        ConfigError: the sheet would lie among the images, or one of the two sets lies in the other.
        DatasetError: the set has no images.
    """
    folder = open_image_folder(path, folders_are_people=folders_are_people)
    images, real = folder.path.resolve(), data.resolve()
    is_subfolder = images.name == IMAGES and (images.parent / METADATA_FILE).is_file()
    whole = images.parent if is_subfolder or batch_at(images.parent) else images
    for place, harm in (
        (whole, "could be shared along with the set"),
        (real, "would become part of that data set"),
    ):
        if sheet.resolve().is_relative_to(place):
            raise ConfigError(
                f"the sheet {sheet} shows real people, and if it were saved in {place}, it {harm}",
                advice="choose another --sheet",
            )
    if real in images.parents or images in real.parents:
        raise ConfigError(
            f"{path} and {data} overlap (one is inside the other), so images would match themselves",
            advice="use separate folders",
        )
    sheet.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    return folder


def open_comparison(
    folder: ImageFolder,
    data: Path,
    *,
    recognizer: Path,
    detector: Path | None,
    false_match_rate: float,
    on_progress: Progress = lambda *_: None,
) -> RecognizerFilter:
    """Return the release filter that `produce --images` would build for this set from the real faces at `data`."""
    source = BatchSource.of_folder(folder, model=None)
    reference = source.reference_faces(
        data,
        kind="pixels",
        false_match_rate=false_match_rate,
        holdout_share=CALIBRATION_SHARE,
        recognizer=recognizer,
        detector=detector,
    )
    real = reference.open_recognizer_filter(lambda done: on_progress("decode", done, None), on_progress)
    check_framing(real, source.sample())
    return real


def report_on_set(
    folder: ImageFolder, real: RecognizerFilter, sheet: Path, on_progress: Progress = lambda *_: None
) -> SetReport:
    """Compare every image of a set with the real faces, and draw the closest pairs into the file `sheet`.

    Raises:
        DatasetError: no image can be read, or the set changes meanwhile.
    """
    found = _Findings(folder, real)
    images = found.read()
    while part := list(islice(images, IMAGES_AT_ONCE)):
        found.add(part)
        on_progress("compare", len(found.pairs) + len(found.unreadable), len(folder.names))
    if not found.pairs:
        raise DatasetError(f"cannot read any image in {folder.path}: {next(iter(found.unreadable.values()))}")
    pairs = sorted(found.pairs, key=_closeness, reverse=True)
    matches = [pair for pair in pairs if pair.by]
    without_face = [pair.image for pair in found.pairs if pair.similarity is None]
    numbers, method = folder.labels.numbers, real.facts()
    independent = min(len(set(numbers) - {None}) + list(numbers).count(None) or len(pairs), len(pairs))
    warnings = [*real.warnings, *([UNNAMED_STRANGERS] if UNNAMED in method else [])]
    warnings += [real.framing_warning] if real.framing_warning else []
    warnings += [no_face_warning(without_face)] if without_face else []
    return SetReport(
        matches=matches,
        matched=Share(matches=len(matches), total=len(pairs)),
        interval=wilson(round(len(matches) / len(pairs) * independent), independent),
        strangers=real.strangers,
        without_face=without_face,
        unreadable=found.unreadable,
        people=found.people(on_progress),
        method=method,
        warnings=warnings,
        sheet=_write_sheet(sheet, pairs[:PAIRS], folder, real),
        is_reliable=real.framing_warning is None,
    )


class _Findings:
    """Collects what is found about each image. Embeddings are kept only for the faces of the set's people."""

    def __init__(self, folder: ImageFolder, real: RecognizerFilter) -> None:
        self.pairs: list[ClosestPair] = []
        self.unreadable: dict[str, str] = {}
        self._folder, self._real = folder, real
        self._labelled = labelled_tones(folder.labels)
        self._vectors = np.empty((len(folder.labels.numbers), real.reader.recognizer.dimensions), np.float32)
        self._people: list[int] = []
        self._tones: list[str] = []

    def read(self) -> Iterator[tuple[int, Pixels]]:
        """Yield each image that can be decoded, with its index."""
        indices = {name: index for index, name in enumerate(self._folder.names)}
        for file in named_files(self._folder.path, indices):
            try:
                yield indices[file.path], read_whole(file)
            except DatasetError as error:
                self.unreadable[file.path] = str(error)

    def add(self, images: Sequence[tuple[int, Pixels]]) -> None:
        result, numbers = self._real.compare([image for _, image in images]), self._folder.labels.numbers
        for row, (index, image) in enumerate(images):
            self.pairs.append(self._pair(self._folder.names[index], result, row))
            if numbers and (person := numbers[index]) is not None and result.has_face[row]:
                self._vectors[len(self._people)] = result.vectors[row]
                self._people.append(person)
                self._tones.append(
                    self._labelled[index] if self._labelled else measured_tone(self._real.reader, image)
                )

    def people(self, on_progress: Progress) -> PeopleReport | None:
        if not self._people:
            return None
        faces = Embeddings.of(self._vectors[: len(self._people)], np.array(self._people, dtype=np.int64))
        threshold = self._real.people.verification
        everybody, by_tone = separate(
            faces, self._tones, threshold.value, lambda done: on_progress("compare people", done, len(faces))
        )
        return PeopleReport(
            everybody=everybody,
            by_skin_tone=by_tone,
            is_tone_labelled=self._labelled is not None,
            real_same_person=threshold.same_person,
        )

    def _pair(self, name: str, result: Comparison, row: int) -> ClosestPair:
        is_copy, has_face = result.is_copy[row], result.has_face[row]
        nearest = result.nearest_by_pixels if is_copy or not has_face else result.nearest
        return ClosestPair(
            image=name,
            real=self._real.names[nearest[row]],
            similarity=round(float(result.similarity[row]), 4) if has_face else None,
            by="pixels" if is_copy else "recognizer" if result.is_person[row] else None,
        )


def _closeness(pair: ClosestPair) -> tuple[bool, float]:
    return pair.by == "pixels", -np.inf if pair.similarity is None else pair.similarity


def _write_sheet(
    path: Path, pairs: Sequence[ClosestPair], folder: ImageFolder, real: RecognizerFilter
) -> Path:
    own = {file.path: read_whole(file) for file in named_files(folder.path, [pair.image for pair in pairs])}
    drawn = {}
    for file in named_files(real.path, [pair.real for pair in pairs]):
        image, others = read_whole(file), other_faces(real.reader, file.path, file.read())
        for pair in (pair for pair in pairs if pair.real == file.name):
            drawn[pair] = _closest_face(real.reader, own[pair.image], image, others)
    rows = [(_face(real.reader, own[pair.image]), drawn[pair], _label(pair)) for pair in pairs]
    return write_pair_sheet(path, rows, CAPTION)


def _closest_face(reader: FaceReader, synthetic: Pixels, real: Pixels, others: Sequence[Face]) -> Pixels:
    """Return the face of a real image that is most like the synthetic one: its main face, or one of the `others`."""
    if others:
        (own, main), has_face = reader.embed([synthetic, real])
        similarities = reader.recognizer.embed(others, reader.window, mirror=True) @ own
        if has_face[0] and (not has_face[1] or similarities.max() > main @ own):
            image, landmarks = others[int(similarities.argmax())]
            return Placement.fit(landmarks).enlarged(FACE_SIDE / SIDE).cut(image, FACE_SIDE)
    return _face(reader, real)


def _face(reader: FaceReader, image: Pixels) -> Pixels:
    """Return the image's main face at the sheet's size, or all of an image that has none or is a close-up."""
    face = reader.find(image)
    if face is None or face.placement().scale * SIDE > min(image.shape[:2]):
        return np.asarray(ImageOps.pad(Image.fromarray(image), (FACE_SIDE, FACE_SIDE)))
    return face.placement().enlarged(FACE_SIDE / SIDE).cut(image, FACE_SIDE)


def _label(pair: ClosestPair) -> str:
    verdict = {"pixels": "copy", "recognizer": "match", None: "no match"}[pair.by]
    name = pair.image[-LABEL_LETTERS:].encode("ascii", "replace").decode().replace("\n", " ")
    return f"{name}\n{verdict}, " + ("no face" if pair.similarity is None else f"{pair.similarity:.2f}")


def _share_json(share: Share) -> dict[str, Any]:
    return {"matches": share.matches, "total": share.total, "share": share.rate}


def _separation_json(group: Separation) -> dict[str, object]:
    return {
        "people": group.people,
        "same_person": _share_json(group.same_person),
        "different_people": _share_json(group.different_people),
    }
