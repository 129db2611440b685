"""Build the release filter, which rejects generated images that resemble a training face.

The same data set always gives the same filter, so that all worker processes make the same decisions.
"""

from collections.abc import Callable, Iterator, Mapping
from collections.abc import Set as AbstractSet
from dataclasses import asdict, dataclass, field, replace
from pathlib import Path
from typing import Any, Self

import numpy as np
from threadpoolctl import threadpool_limits

from facechain.consensus.audit.privacy_claims import START_DATA
from facechain.consensus.base.display import counted
from facechain.gan.base.errors import FilterError
from facechain.gan.models.generators.training_framing import portrait_views
from facechain.gan.models.recognition.face_reader import FaceReader, sample_images
from facechain.gan.models.recognition.onnx_recognizer import PORTRAIT_WINDOW, OnnxRecognizer
from facechain.gan.models.recognition.real_people import Progress
from facechain.gan.real_faces.data_record import TrainedSet
from facechain.gan.real_faces.datasets import FaceSet, open_dataset, remember_real, split_by_identity
from facechain.gan.real_faces.face_framing import SquareCrop, framed_like_celeba_32
from facechain.gan.real_faces.framing_check import sample_by_hash, sample_of
from facechain.gan.real_faces.identities import PeopleRule, PeopleSource
from facechain.gan.real_faces.reading_rules import READING_RULES, ReadingRules
from facechain.gan.real_faces.thumbnails import THUMBNAIL_SIDE
from facechain.gan.real_faces.training_files import Coverage, count_trained_on, coverage_of, holds_all_of
from facechain.media.faces.detection import yunet
from facechain.media.files.generator_verdict import UNKNOWN_DATA
from facechain.media.privacy.known_images import KnownImages

from .combined_filter import CombinedFilter
from .near_copy_filter import NearCopyFilter
from .recognizer_filter import RecognizerFilter
from .release_filter import ReferenceFilter, TooFewFacesError, compared_side

type CalibratedFilter = ReferenceFilter | RecognizerFilter | CombinedFilter

FACE_SIDE_MAX = 256
"""The largest size at which real faces are kept for the face recogniser, which sees 150 pixels of each."""
CALIBRATION_SHARE = 0.125
"""The share of the people on whom the threshold is measured, if the model held none out."""
FIRST_VERSION = 1
INNER_FACE_VERSION = 3
SMALL_SET_VERSION = 4
RIVAL_RANGES_VERSION = 5
VERSION = 5
"""The version of the filter's rules.

Version 2 cuts CelebA's frames for celeba-32, finds moved copies by their pixels, and gives a recogniser every face.
Version 3 also compares inner faces, and checks more closely whether the reference can be compared.
Version 4 works without calibration if there are too few faces, and covers the data of earlier runs.
Version 5 counts a recogniser's match under every range of values that its trial cannot rule out.
"""


def _face_filter(training: FaceSet, held_out: FaceSet, *, false_match_rate: float) -> ReferenceFilter:
    from .face_recognition_filter import FaceFilter  # the other filter works without torch

    return FaceFilter(training, held_out, false_match_rate=false_match_rate)


FILTERS: dict[str, Callable[..., ReferenceFilter]] = {"pixels": ReferenceFilter, "face": _face_filter}


def reference_resolution(side: int, kind: str = "pixels") -> int:
    """Return the size at which to load the real faces, for a filter that checks images of `side` pixels."""
    return compared_side(side) if kind == "pixels" else min(side, FACE_SIDE_MAX)


@dataclass(frozen=True, slots=True, kw_only=True)
class RecognizerFiles:
    """The files with which a release filter finds and compares faces."""

    recognizer: Path
    detector: Path | None
    """YuNet's file. By default it is downloaded once."""
    images: Path | None = None
    """The folder or archive of the images that will be checked, if there is one. It shows their framing."""

    def open_reader(self, *, is_for_portraits: bool) -> FaceReader:
        """Load both networks, and find out how much of a face the checked images show."""
        recognizer = OnnxRecognizer(self.recognizer)
        reader = FaceReader(recognizer=recognizer, detector=yunet.open_detector(self.detector).network)
        if is_for_portraits:
            return replace(reader, window=PORTRAIT_WINDOW)
        return replace(reader, window=reader.window_of(sample_images(self.images) if self.images else ()))


@dataclass(frozen=True, slots=True, kw_only=True)
class ReferenceFaces:
    """Describes a release filter: where the real faces are, how the model saw them, and how they are compared."""

    path: Path
    kind: str
    false_match_rate: float
    holdout_share: float
    resolution: int
    """The side of the generated images."""
    people: PeopleRule
    is_for_portraits: bool
    crop: SquareCrop | None
    """What the training run of a portrait generator cut out of its images, if that is recorded."""
    training_digest: str | None
    """The digest of the data set to which `crop` belongs, if that is recorded."""
    recognition: RecognizerFiles | None = field(default=None, compare=False)
    """The user's recogniser, which takes the place of `kind`. It may move, since the filter's digest covers its hash."""
    training_run: Path | None = field(default=None, compare=False)
    """The folder of the generator's training run, which may list its images."""
    is_fine_tuned: bool = field(default=False, compare=False)
    start_digests: frozenset[str] = field(default=frozenset(), compare=False)
    """The digests of all data sets that a fine-tuned model's starting weights had learned. Empty if any is unknown."""
    rules: ReadingRules = field(default=ReadingRules.FIRST, compare=False)
    """The rules by which the faces are read. The filter's digest covers their effect."""
    is_for_celeba_32: bool = field(default=False, compare=False)
    """Whether the images are those of the built-in generator celeba-32. That follows from the batch's source."""
    version: int = VERSION
    """A stopped run keeps its version, so that all its images pass the same filter."""
    also: tuple[ReferenceFaces, ...] = field(default=(), compare=False)
    """Further data sets, each with a filter of its own. The filter's digest covers them."""
    is_inherited: bool = field(default=False, compare=False)
    """Whether `path` is the data of a run from which the generator's training started, and not its own."""
    trained_sets: tuple[TrainedSet, ...] = field(default=(), compare=False)
    """The data sets that the generator learned without privacy. The filter notes which of them it holds."""
    is_default: bool = field(default=False, compare=False)
    """Whether the faces were found through the generator's run, and not named by the user."""
    private_run: Path | None = field(default=None, compare=False)
    """The folder of a run with differential privacy, whose training images must not be among the faces."""
    index: KnownImages | None = field(default=None, compare=False)
    """The index that is to remember the faces as real. A worker on another machine has none."""

    def open_filter(
        self, on_image: Callable[[int], object] | None = None, on_progress: Progress = lambda *_: None
    ) -> CalibratedFilter:
        """Read the faces and build the filter.

        `on_image` is called with the number of images read so far, and `on_progress` during a recogniser's work.
        """
        sets = (self, *(replace(each, version=self.version) for each in self.also))
        parts = [each._open_alone(on_image, on_progress) for each in sets]  # noqa: SLF001 - instances of this class
        if self.is_inherited:
            return CombinedFilter(parts, Coverage(text=f"the reference set is {START_DATA}"))
        if not self.also:
            return parts[0]
        own = parts[0].coverage
        text = (
            own.text
            if own.warnings
            else f"the reference set has the data of this run and of {counted(len(self.also), 'earlier run')}"
        )
        lacks_start = self._lacks_start({digest for part in parts for digest in part.held_sets})
        return CombinedFilter(parts, replace(own, text=text, lacks_start=lacks_start))

    def _lacks_start(self, held: AbstractSet[str]) -> bool:
        """Return whether the starting weights may have learned other data than the sets with the digests `held`."""
        return self.is_fine_tuned and not (self.start_digests and self.start_digests <= held)

    def _open_alone(
        self, on_image: Callable[[int], object] | None, on_progress: Progress
    ) -> ReferenceFilter | RecognizerFilter:
        if self.recognition is not None:
            try:
                return self.open_recognizer_filter(on_image, on_progress)
            except TooFewFacesError:
                if self.version < SMALL_SET_VERSION:
                    raise
        return self.open_built_in_filter(on_image)

    def open_built_in_filter(self, on_image: Callable[[int], object] | None = None) -> ReferenceFilter:
        """Do what `open_filter` does, with the comparison that `kind` names."""
        faces = open_dataset(
            self.path,
            resolution=reference_resolution(self.resolution, self.kind),
            progress=on_image,
            rules=self.rules,
            as_real=self.index is not None,
        )
        views = self._views(faces)
        release_filter = self._calibrated(views[0])
        is_small = isinstance(release_filter, NearCopyFilter)
        with threadpool_limits(limits=1):
            if views[-1] is not views[0]:
                release_filter.add_views(views[-1].images)
            if (self.kind == "pixels" or is_small) and self.version > FIRST_VERSION:
                release_filter.add_moved_copies([view.images for view in views])
            if self.kind == "pixels" and not is_small and self.version >= INNER_FACE_VERSION:
                release_filter.add_inner_faces(views)
        if self.recognition is not None or (is_small and self.kind != "pixels"):
            release_filter.warnings.append(
                "there are too few faces to calibrate a face recogniser, so only copies of the photographs are rejected"
            )
        self._note_reference(release_filter, faces, views)
        return release_filter

    def _calibrated(self, faces: FaceSet) -> ReferenceFilter:
        try:
            return calibrate_filter(
                faces,
                holdout_share=self.holdout_share,
                false_match_rate=self.false_match_rate,
                kind=self.kind,
                people=self.people,
            )
        except TooFewFacesError:
            if self.version < SMALL_SET_VERSION:
                raise
            return NearCopyFilter(faces)

    def open_recognizer_filter(
        self, on_image: Callable[[int], object] | None, on_progress: Progress
    ) -> RecognizerFilter:
        """Do what `open_filter` does, with the user's recogniser."""
        if self.recognition is None:
            raise FilterError("no recogniser was specified")
        reader = self.recognition.open_reader(is_for_portraits=self.is_for_portraits)
        faces = open_dataset(
            self.path,
            resolution=min(self.resolution, THUMBNAIL_SIDE),
            progress=on_image,
            rules=self.rules,
            as_real=self.index is not None,
        )
        split, rate = (
            calibration_split(faces, holdout_share=self.holdout_share, people=self.people),
            self.false_match_rate,
        )
        with threadpool_limits(limits=1):
            views = self._views(faces)
            found = RecognizerFilter(
                reader,
                self.path,
                views,
                split,
                false_match_rate=rate,
                with_other_faces=self.version > FIRST_VERSION,
                with_inner_faces=self.version >= INNER_FACE_VERSION,
                with_rival_ranges=self.version >= RIVAL_RANGES_VERSION,
                on_progress=on_progress,
            )
        self._note_reference(found, faces, views)
        return found

    def _note_reference(
        self, release_filter: ReferenceFilter | RecognizerFilter, faces: FaceSet, views: list[FaceSet]
    ) -> None:
        if self.index is not None:
            remember_real(faces, self.index)
        if self.private_run is not None and count_trained_on(faces, self.private_run):
            raise FilterError(
                f"the data of an earlier run, {self.path}, now includes images of this private run. Filtering against "
                "them would leave gaps in the batch that point to real faces",
                advice="move the private images out of it, or pass a --reference that has only the earlier run's images",
            )
        release_filter.samples = [sample_of(view.images) for view in views]
        if self.version >= INNER_FACE_VERSION:
            release_filter.hashed_samples = [sample_by_hash(view.images) for view in views]
        release_filter.held_sets = frozenset(
            each.digest for each in self.trained_sets if each.digest and holds_all_of(faces, each, self.index)
        )
        release_filter.coverage = coverage_of(
            faces,
            run=self.training_run,
            digest=self.training_digest,
            lacks_start=self._lacks_start(release_filter.held_sets),
        )
        needed = {each.digest or UNKNOWN_DATA for each in self.trained_sets}
        if release_filter.coverage == Coverage() and needed and UNKNOWN_DATA not in needed:
            # A folder may have other generators' images too, so the filter's record claims nothing.
            has = "includes" if needed == release_filter.held_sets else "is not known to include"
            text = f"the reference set {has} all the training data that is recorded for these images"
            release_filter.coverage = Coverage(text=text)
        release_filter.warnings += release_filter.coverage.warnings

    def _views(self, faces: FaceSet) -> list[FaceSet]:
        """Return the faces in each framing in which the model may have seen them, the likeliest first."""
        if self.is_for_portraits:
            return portrait_views(self.path, faces, self.crop, self.training_digest) or [faces]
        if self.is_for_celeba_32 and self.version > FIRST_VERSION:
            return [framed_like_celeba_32(self.path, faces)]
        return [faces]

    def earlier_forms(self) -> Iterator[Self | None]:
        """Yield the filters that an older batch of the same command may have, the newest first. None is no filter."""
        if self.recognition is not None and self.version >= RIVAL_RANGES_VERSION:
            yield replace(self, version=SMALL_SET_VERSION)
        if self.is_default:
            yield None
        rules = ReadingRules.SECOND if self.rules.joins_copies else self.rules
        for version in range(min(self.version, SMALL_SET_VERSION) - 1, FIRST_VERSION - 1, -1):
            yield replace(self, version=version, rules=rules, also=())

    def to_json(self) -> dict[str, Any]:
        saved: dict[str, Any] = asdict(self) | {"path": str(self.path), "crop": self.crop and str(self.crop)}
        for name in ("training_run", "is_fine_tuned", "trained_sets", "is_default", "private_run"):
            del saved[name]  # no decision of a worker or a stopped run depends on them
        del saved["start_digests"], saved["also"], saved["is_inherited"], saved["index"]
        if self.also or self.is_inherited:
            saved |= {"also": [each.to_json() for each in self.also], "is_inherited": self.is_inherited}
        if saved.pop("rules") is not ReadingRules.FIRST:
            saved[READING_RULES] = int(self.rules)
        if files := saved.pop("recognition"):
            saved["recognition"] = {name: path and str(path) for name, path in files.items()}
        return saved

    @classmethod
    def from_json(cls, saved: Mapping[str, Any]) -> Self:
        values: dict[str, Any] = dict(saved, path=Path(saved["path"]), people=PeopleRule(saved["people"]))
        values["rules"] = ReadingRules.recorded_as(values.pop(READING_RULES, None))
        if values.setdefault("version", FIRST_VERSION) not in range(FIRST_VERSION, VERSION + 1):
            raise ValueError(f"its release filter has an unknown version, {values['version']!r}")
        values["also"] = tuple(map(cls.from_json, saved.get("also", ())))
        values["crop"] = saved["crop"] and SquareCrop.parse(saved["crop"])
        if files := saved.get("recognition"):
            values["recognition"] = RecognizerFiles(
                **{name: path and Path(path) for name, path in files.items()}
            )
        return cls(**values)


def calibrate_filter(
    faces: FaceSet,
    *,
    holdout_share: float,
    false_match_rate: float,
    kind: str = "pixels",
    people: PeopleRule = PeopleRule.TABLES_OR_GUESS,
) -> ReferenceFilter:
    """Build and calibrate a release filter, which rejects generated images that resemble any of `faces`.

    `kind` says what the filter compares: "pixels", or "face" for face recognition features. `people` is the
    rule by which the generator's training run decided who is in each image. The faces are split only to measure
    the threshold, because any of them may have been trained on. One thread is used, because parallel sums would
    differ in the last bits.
    """
    training, held_out = calibration_split(faces, holdout_share=holdout_share, people=people)
    with threadpool_limits(limits=1):
        release_filter = FILTERS[kind](training, held_out, false_match_rate=false_match_rate)
        release_filter.add_references(held_out)
        unnamed = ~np.isin(faces.names, (*training.names, *held_out.names))  # a rule may leave these out
        if unnamed.any():
            release_filter.add_references(faces.subset(unnamed))
    return release_filter


def calibration_split(faces: FaceSet, *, holdout_share: float, people: PeopleRule) -> tuple[FaceSet, FaceSet]:
    """Split a data set into two groups of people, to calibrate the filter that rejects lookalikes of training faces.

    The filter's threshold is set from the similarity of faces from different groups, so no person may be in
    both. The groups are normally the generator's training faces and its held-out faces. A differentially
    private run, however, holds out single images even if the folder names suggest who is who. In that case
    the folders are used to split the people again.
    """
    named = faces if _has_ignored_guess(faces, people) else faces.named_by(people)
    return split_by_identity(named, holdout_share=holdout_share or CALIBRATION_SHARE)


def _has_ignored_guess(faces: FaceSet, people: PeopleRule) -> bool:
    return people is PeopleRule.TABLES and faces.people_source is PeopleSource.GUESS and any(faces.identities)
