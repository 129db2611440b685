"""Random sequences of runs, decisions, formats, copies and other changes show a face only where the report says so."""

import random
import shutil
from contextlib import suppress

import numpy as np
import pytest

from facechain.media.anonymization import anonymize_files
from facechain.media.anonymization.anonymize_review_and_mark import EDITS_KEPT
from facechain.media.anonymization.review.review_folder import review_folder_for
from support.output_folder import (
    COVER_TAG,
    FACES,
    TAG,
    add_caption,
    add_exif,
    exif_with_thumbnail,
    photograph,
    shows,
    write_decisions,
    write_photograph,
)
from support.photographs import DETECTOR, file_of, opened

PHOTOS = {"a.png": photograph(0), "b.png": photograph(1)}
THUMBNAILS = {name: exif_with_thumbnail(image[::2, ::2]) for name, image in PHOTOS.items()}
STEPS = 40


def shows_tag(file, name):
    """Return whether a file, which may be lossy, shows the tag of the photograph `name`."""
    difference = np.asarray(opened(file.read_bytes()), int) - PHOTOS[name]
    return np.abs(difference[TAG[1] : TAG[3], TAG[0] : TAG[2]]).mean() < 20


def visible_faces(file):
    return {at for at, box in enumerate(FACES) if any(shows(file, box, image) for image in PHOTOS.values())}


class Desk:
    """Two people who work on one output folder, and what they have been told about it."""

    def __init__(self, root, seed):
        self.root, self.out, self.random = root, root / "out", random.Random(seed)
        self.allowed = {name: set() for name in PHOTOS}
        """The faces that the decisions about each result, as it now exists, leave visible."""
        self.painted_over = {name: set() for name in PHOTOS}
        """Those of them that a change from outside has covered. A correction must not bring them back."""
        self.tagged = set()
        """The results whose tag was covered."""
        self.copies = []
        self.originals = {}
        """The photograph of each copy that was put into the folder, by the copy's bytes."""
        for name, image in PHOTOS.items():
            write_photograph(root / "photos" / name, image)

    def run(self, name, entry=None):
        if not (self.out / name).exists():
            self.allowed[name], self.painted_over[name] = set(), set()
        covered = {at for at in self.allowed[name] if at not in visible_faces(self.out / name)}
        report = anonymize_files(
            self.root / "photos" / name,
            self.out,
            DETECTOR,
            replace=self.random.random() < 0.1,
            decisions=entry and write_decisions(self.root / "decisions.json", name, entry),
            review_folder=review_folder_for(self.out, self.root / self.random.choice(("ann", "bob"))),
        )
        if entry and report.files:
            self.allowed[name] = {
                FACES.index(item["box"]) for item in entry["faces"] if item["action"] != "fill"
            }
            if not report.files[0].is_changed:
                covered &= self.allowed[name]
                assert covered <= self.painted_over[name] or EDITS_KEPT in report.files[0].notes
                self.painted_over[name] = covered
            if "boxes" in entry:
                self.tagged.add(name)
            elif name in self.tagged:
                assert (str(TAG) in report.files[0].warnings[0], report.files[0].is_checked) == (True, False)
                self.tagged.remove(name)
        self.compare(report)

    def run_in_another_format(self, name):
        entry, twin = self.random.choice((None, COVER_TAG)), name.replace(".png", ".webp")
        report = anonymize_files(
            self.root / "photos" / name,
            self.out,
            DETECTOR,
            replace=False,
            file_format="webp",
            decisions=entry and write_decisions(self.root / "decisions.json", twin, entry),
        )
        self.compare(report)

    def compare(self, report):
        folder, errors = report.folder, {item.source for item in report.failed}
        told = {item.name: item.kept + item.dropped for item in folder.visible}
        for file in self.out.glob("*.png"):
            visible = visible_faces(file)
            if file.name not in PHOTOS or file.name in folder.other_files:
                assert file.name in folder.other_files
            elif file.name in folder.changed:
                assert visible <= self.allowed[file.name] or str(file) in errors
            else:
                assert visible == self.allowed[file.name] - self.painted_over[file.name]
                assert len(self.allowed[file.name]) == told.get(file.name, 0)
                assert file.name not in self.tagged or not shows(file, TAG, PHOTOS[file.name])
        for name in PHOTOS.keys() - folder.other_files:
            if (self.out / name).exists():
                assert set(map(str, self.leaks(name, folder))) <= errors

    def leaks(self, name, folder):
        """Yield the files that show what the result `name`, or its other format, hides."""
        result, hides_a_face = self.out / name, len(self.allowed[name]) < len(FACES)
        if hides_a_face and THUMBNAILS[name][6:] in result.read_bytes():
            yield result
        if name in folder.changed:
            return
        if hides_a_face:
            others = (self.out / other for other in folder.other_files)
            yield from (file for file in others if self.originals.get(file.read_bytes()) == name)
        if (twin := result.with_suffix(".webp")).exists() and shows_tag(twin, name) != shows_tag(
            result, name
        ):
            yield twin if shows_tag(twin, name) else result

    def decide(self, name):
        actions = [self.random.choice(("keep", "drop", "fill", None)) for _ in FACES]
        faces = [{"box": box, "action": action} for box, action in zip(FACES, actions, strict=True) if action]
        self.run(name, {"faces": faces, "checked": True} | self.random.choice(({}, COVER_TAG)))

    def delete(self, name):
        (self.out / name).unlink()

    def start_again(self, _name):
        shutil.rmtree(self.out)
        self.tagged.clear()

    def copy_original(self, name):
        shutil.copy(self.root / "photos" / name, self.out / self.random.choice((name, name, "late.png")))

    def copy_original_under_another_name(self, name):
        data = (self.root / "photos" / name).read_bytes()
        data = self.random.choice((data, file_of(opened(data).resize((105, 75)), "JPEG", quality=90)))
        (self.out / "copy").write_bytes(data)
        self.originals[data] = name

    def copy_thumbnail_back(self, name):
        add_exif(self.out / name, THUMBNAILS[name])

    def write_caption(self, name):
        add_caption(self.out / name)

    def keep_a_copy(self, name):
        self.copies.append((name, (self.out / name).read_bytes()))

    def put_a_copy_back(self, _name):
        for name, data in self.random.sample(self.copies, min(len(self.copies), 1)):
            (self.out / name).write_bytes(data)

    def rename_result(self, name):
        (self.out / name).rename(self.out / self.random.choice((*PHOTOS, "renamed.png")))

    def move_folder(self, _name):
        self.out = self.out.rename(self.root / ("final" if self.out.name == "out" else "out"))


@pytest.mark.parametrize("seed", [*range(8), 17, 24, 34])  # the last three cover a kept face from outside
def test_a_detected_face_is_visible_only_where_the_report_says_so(tmp_path, seed):
    desk = Desk(tmp_path, seed)
    changes = (
        desk.delete,
        desk.delete,
        desk.copy_original,
        desk.keep_a_copy,
        desk.keep_a_copy,
        desk.put_a_copy_back,
    )
    changes += (desk.rename_result, desk.move_folder, desk.start_again, desk.write_caption)
    changes += (desk.copy_original_under_another_name, desk.copy_thumbnail_back)
    for _ in range(STEPS):
        name = desk.random.choice(list(PHOTOS))
        if (desk.out / "anonymization.json").exists() and desk.random.random() < 0.5:
            with suppress(FileNotFoundError):
                desk.random.choice(changes)(name)
        else:
            desk.random.choice((desk.run, desk.decide, desk.decide, desk.run_in_another_format))(name)
