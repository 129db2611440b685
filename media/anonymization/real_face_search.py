"""Searches an output folder for faces and boxes that were hidden, and that some file shows nevertheless.

They can be in a changed result, in a thumbnail in its metadata, in a result of another format, or in a file that
is no result. Images are decoded only if the folder has such a file. The photographs of the present run settle
doubts; without its photograph, a doubtful file is reported.

*Twins* are results of one photograph in two formats. A new result gets the covers of its twins, but a later
decision changes only the result that it names.
"""

from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from enum import IntEnum
from itertools import islice, permutations
from math import ceil
from typing import Final

import numpy as np

from facechain.consensus.base.hashing import sha256
from facechain.media.anonymization.conversion.output_options import scaled_box, without_suffix
from facechain.media.anonymization.review.apply_decisions import has_middle_in
from facechain.media.anonymization.review.copy_comparison import (
    CopyComparison,
    Scene,
    miniature,
    turned_gradients,
    without_bars,
)
from facechain.media.anonymization.review.folder_check import FolderCheck, RealFacesError
from facechain.media.anonymization.review.review_folder import ReviewFolder
from facechain.media.faces.alignment import Array, Box
from facechain.media.files.image_finder import FoundImage
from facechain.media.formats.identification import JPEG, format_of
from facechain.media.pixels.embedded_images import embedded_images
from facechain.media.pixels.frames import decoding, open_checked
from facechain.media.pixels.limits import ImageRejected
from facechain.system.errors import FileRejected

from .anonymization_json import ResultEntry
from .anonymize_review_and_mark import FinishedPhotograph, PhotographJob
from .match_result_to_original import has_recorded_pixels
from .output_listings import RecordedFolder
from .replacement import Action
from .strip_metadata import BareImage, read_bare

FACES_BACK: Final = "it was changed and now shows real faces or areas that had been hidden"
FACES_UNKNOWN: Final = (
    "it was changed and could not be compared with its photograph, so real faces may be visible again"
)
THUMBNAIL: Final = "its metadata has a thumbnail or preview that may show the real faces"
ORIGINAL: Final = "it is an original photograph with real faces"
MAKE_AGAIN: Final = "delete it, then run the command on its photograph to recreate it with its covers"
MOVE_OUT: Final = "move it out of the folder"
DRAFT_SIZE: Final = (256, 256)
"""For its miniature, a JPEG is decoded at no less than this size, which is much faster than in full."""

SAME_COVER: Final = 2 / 3
"""A rectangle was covered in both twins if this share of it is hidden. No two boxes drawn by hand are equal."""


class _Copy(IntEnum):
    """How an image relates to a result of the same scene. If several results have it, the highest value counts."""

    OTHER_COVERS = 0
    DOUBTFUL = 1
    SAME_COVERS = 2
    ORIGINAL = 3


class RealFaceSearch:
    """Learns the photographs of one run, and then searches its output folder."""

    def __init__(self, folder: RecordedFolder, review: ReviewFolder | None) -> None:
        self._folder, self._review = folder, review
        self._photographs: dict[str, FoundImage] = {}
        """This run's photographs in which something is hidden, by the names of their results."""
        self._originals: set[bytes] = set()
        """The hashes of those photographs."""
        self._edits: dict[bytes, bool] = {}
        """For the hash of each changed result that was compared with its photograph, whether it shows what was hidden."""
        self._are_twins: dict[tuple[bytes | None, bytes | None], bool] = {}
        """For the hashes of two results, whether they show one photograph. The review page asks again and again."""

    def learn(self, image: FoundImage, job: PhotographJob, done: FinishedPhotograph) -> None:
        """Note that `done` is the result of the photograph `image`."""
        if done.entry.has_faces:
            self._photographs[image.output_name] = image
            self._originals.add(sha256(job.photograph))
        if done.is_changed and job.earlier:
            self._edits[sha256(job.earlier[0])] = done.shows_hidden

    def errors(self, check: FolderCheck) -> Iterator[tuple[str, RealFacesError]]:
        """Yield each changed result and other file that shows what was hidden, or cannot be shown not to."""
        entries = self._folder.entries
        results = {name for name, entry in entries.items() if entry.has_faces}
        for name in check.changed:
            if name in results and (cause := self._folder.read_errors.get(name)):
                results.remove(name)
                text = f"it was not checked for real faces ({cause})"
                yield name, RealFacesError(text, advice="make it readable, and run the command again")
            elif name in results and (problem := self._problem_of_changed(name)):
                results.remove(name)
                yield name, RealFacesError(problem, advice=MAKE_AGAIN)
        others = [*check.other_files, *(name for name in check.changed if not entries[name].has_faces)]
        if not others:
            return
        originals = self._originals | (self._review.photograph_hashes() if self._review else set())
        recorded = {entry.file_hash for entry in (self._folder.deleted | entries).values()}
        unknown = []
        for name in others:
            if (file_hash := self._folder.file_hash(name)) in originals:
                yield name, RealFacesError(ORIGINAL, advice=MOVE_OUT)
            elif file_hash not in recorded:
                unknown.append(name)
        yield from self._copies(unknown, results).items()

    def twins(self) -> Iterator[MissingCovers]:
        """Yield each result that shows what a result of the same photograph in another format hides."""
        for item in missing_covers(self._folder.entries):
            key = self._folder.file_hash(item.name), self._folder.file_hash(item.twin)
            if key not in self._are_twins:
                self._are_twins[key] = self._have_one_scene(item.name, item.twin)
            if self._are_twins[key]:
                yield item

    def _have_one_scene(self, *names: str) -> bool:
        one, two = (_miniature_of(self._folder.content(name)) for name in names)
        if one is None or two is None:
            return False
        scene = Scene.of(one, *(self._folder.entries[name] for name in names))
        return bool(scene.find_in(turned_gradients(two)[None]))

    def _problem_of_changed(self, name: str) -> str | None:
        data = self._folder.content(name)
        shows_hidden = self._edits.get(sha256(data))
        if shows_hidden:
            return FACES_BACK
        if not all(self._is_own_thumbnail(item, name) for item in embedded_images(data)):
            return THUMBNAIL
        if shows_hidden is None and not has_recorded_pixels(data, self._folder.entries[name]):
            return FACES_UNKNOWN
        return None

    def _is_own_thumbnail(self, data: bytes, name: str) -> bool:
        """Return whether an embedded image shows the result `name`, as one that an image editor adds does."""
        image, result, original = _decoded(data), _decoded(self._folder.content(name)), self._original(name)
        if image is None or result is None or original is None:
            return False  # its faces are too small to be judged by the result alone
        scene = Scene.of(miniature(result.rgb))
        comparisons = [
            CopyComparison(view, turn, result, self._folder.entries[name])
            for view in (image, without_bars(image))
            for turn in scene.find_in(turned_gradients(miniature(view.rgb))[None]).values()
        ]
        return bool(comparisons) and all(
            item.is_nearer_to_result(original) and not item.shows_hidden(original) for item in comparisons
        )

    def _copies(self, names: Sequence[str], results: Collection[str]) -> dict[str, RealFacesError]:
        """Return an error for each of the files `names` that has the photograph of a result without its covers."""
        errors: dict[str, RealFacesError] = {}
        for (name, number), turns in sorted(self._same_scenes(names, results).items()):
            image = None if name in errors else next(islice(self._images_in(name), number, None), None)
            if image is None:
                continue
            settled = {without_suffix(result) for result in turns if result in self._photographs}
            copy, result = max(
                (self._compare(image, turn, result), result)
                for result, turn in turns.items()
                if result in self._photographs or without_suffix(result) not in settled
            )
            subject = "a thumbnail or preview in it" if number else "it"
            if copy is _Copy.ORIGINAL:
                errors[name] = RealFacesError(
                    f"{subject} shows real faces or areas that {result} hides", advice=MOVE_OUT
                )
            elif copy is _Copy.DOUBTFUL:
                errors[name] = RealFacesError(
                    f"{subject} looks like {result} except in the hidden areas, so it may be the original with real faces",
                    advice=f"{MOVE_OUT}, or run the command on that photograph to compare the two",
                )
        return errors

    def _same_scenes(
        self, names: Sequence[str], results: Collection[str]
    ) -> dict[tuple[str, int], dict[str, int]]:
        """Map each image, by its file and its number there, to the results with its scene and the turn that fits each."""
        gradients = {
            (name, number): turned_gradients(miniature(image.rgb))
            for name in names
            for number, image in enumerate(self._images_in(name))
            if image is not None
        }
        keys, stacked = list(gradients), np.array(list(gradients.values()))
        found: dict[tuple[str, int], dict[str, int]] = {}
        for result in results if keys else ():
            if scene := self._scene(result):
                for at, turn in scene.find_in(stacked).items():
                    found.setdefault(keys[at], {})[result] = turn
        return found

    def _images_in(self, name: str) -> Iterator[BareImage | None]:
        """Yield a file's main image and then its embedded ones, with None for each that cannot be decoded.

        A result in which nothing is hidden may show its own photograph, so only its other images count.
        """
        data = self._folder.content(name)
        embedded = (image and without_bars(image) for image in map(_decoded, embedded_images(data)))
        if name in self._folder.entries:
            yield None
            yield from (image for image in embedded if image and not _has_scene_of(image, data))
        else:
            yield _decoded(data)
            yield from embedded

    def _scene(self, name: str) -> Scene | None:
        """Return the scene of a result, or that of its photograph if nearly all of it is hidden."""
        small = _miniature_of(self._folder.content(name))
        if small is not None and (scene := Scene.of(small, self._folder.entries[name])).is_recognizable:
            return scene
        original = self._original(name)
        return None if original is None else Scene.of(miniature(original.rgb))

    def _compare(self, image: BareImage, turn: int, name: str) -> _Copy:
        result, original = _decoded(self._folder.content(name)), self._original(name)
        if result is None:
            return _Copy.DOUBTFUL
        comparison = CopyComparison(image, turn, result, self._folder.entries[name])
        if original and comparison.shows_hidden(original):
            return _Copy.ORIGINAL
        if comparison.has_same_covers():
            return _Copy.SAME_COVERS
        return _Copy.OTHER_COVERS if original else _Copy.DOUBTFUL

    def _original(self, name: str) -> BareImage | None:
        with suppress(FileRejected):
            if name in self._photographs:
                return _decoded(self._photographs[name].read())
        return None


def _decoded(data: bytes) -> BareImage | None:
    with suppress(ImageRejected):
        return read_bare(data)
    return None


def _has_scene_of(image: BareImage, result: bytes) -> bool:
    small = _miniature_of(result)
    return small is not None and bool(Scene.of(small).find_in(turned_gradients(miniature(image.rgb))[None]))


def _miniature_of(result: bytes) -> Array | None:
    with suppress(ImageRejected), decoding():
        if format_of(result) is not JPEG:
            return miniature(read_bare(result).rgb)
        image = open_checked(result)
        image.draft("RGB", DRAFT_SIZE)
        return miniature(np.asarray(image.convert("RGB")))
    return None


@dataclass(frozen=True, slots=True, kw_only=True)
class MissingCovers:
    """The areas that the result `name` shows and `twin` hides, in pixels of the former."""

    name: str
    twin: str
    boxes: tuple[Box, ...]
    is_against_decision: bool
    """Whether a decision hid one of them in the twin, and it is neither mostly hidden here nor visible by a decision."""

    @property
    def problem(self) -> str:
        """A phrase that follows the result's name."""
        return f"shows areas that {self.twin} hides, at {', '.join(str(list(box)) for box in self.boxes)}"


def missing_covers(entries: Mapping[str, ResultEntry]) -> Iterator[MissingCovers]:
    """Compare the entries whose names differ only in their suffix. The caller checks that they are one photograph."""
    stems: dict[str, list[str]] = {}
    for name in sorted(entries):
        stems.setdefault(without_suffix(name), []).append(name)
    for names in stems.values():
        for name, twin in permutations(names, 2):
            if shown := dict(_shown(entries[name], entries[twin])):
                yield MissingCovers(
                    name=name, twin=twin, boxes=tuple(shown), is_against_decision=any(shown.values())
                )


def _shown(entry: ResultEntry, twin: ResultEntry) -> Iterator[tuple[Box, bool]]:
    """Yield each area that only `twin` hides, and whether that is against a decision."""
    chosen, rounding = dict(twin.chosen), 2 * ceil(entry.width / twin.width)
    decided = [box for box in entry.kept + entry.dropped if box not in entry.undecided]
    for box in twin.hidden:
        scaled = scaled_box(box, (twin.width, twin.height), (entry.width, entry.height))
        if box in twin.boxes and chosen.get(box) != Action.REPLACE:
            if _covered_share(scaled, entry.boxes, rounding) < 1:
                yield scaled, _covered_share(scaled, entry.hidden, rounding) < SAME_COVER
        elif not has_middle_in(scaled, entry.hidden):  # the size of a face's box depends on its cover
            yield scaled, box in chosen and not has_middle_in(scaled, decided)


def _covered_share(box: Box, covers: Sequence[Box], slack: int) -> float:
    """Return the share of `box` that lies in any of `covers`, or within `slack` pixels of one."""
    columns, rows = np.arange(box[0], box[2]), np.arange(box[1], box[3])
    is_covered = np.zeros((len(rows), len(columns)), np.bool_)
    for left, top, right, bottom in covers:
        across = (left - slack <= columns) & (columns < right + slack)
        is_covered[(top - slack <= rows) & (rows < bottom + slack)] |= across
    return float(is_covered.mean()) if is_covered.size else 1
