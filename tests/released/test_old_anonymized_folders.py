"""Folders that release 0.4.0 anonymised are continued and corrected.

`e04cdb3/anonymized.tar.xz` has what that release's `anonymize_files` wrote for `support.output_folder.photograph`,
with the detector of drawn faces. Each of its folders has `photos`, `public` and the private `review`:

hdr       a PNG with the code points of BT.2020 and PQ
wide      an AVIF with those of Display P3
dropped   a PNG whose first face was dropped
edited    a WebP whose tag was painted over in another program before a correction
"""

import json
import shutil

import numpy as np
import pytest

from facechain.cli.anonymize.report import print_report
from facechain.media.anonymization import anonymize_files
from released.records import RELEASES
from support.output_folder import FACES, TAG, photograph, shows, write_decisions
from support.photographs import DETECTOR, opened


@pytest.fixture
def run(tmp_path):
    shutil.unpack_archive(RELEASES["e04cdb3"] / "anonymized.tar.xz", tmp_path)

    def continued(kind, action=None, review=None):
        folder = tmp_path / kind
        (source,) = (folder / "photos").iterdir()
        entry = {"faces": [{"box": FACES[0], "action": action}]}
        report = anonymize_files(
            source,
            folder / "public",
            DETECTOR,
            decisions=action and write_decisions(folder / "decisions.json", source.name, entry),
            review_folder=review and folder / review,
        )
        assert report.failed == ()
        return report

    return continued


def pixels(report):
    return np.asarray(opened(report.files[0].result.read_bytes()), int)


@pytest.mark.parametrize("kind", ["hdr", "wide"])
def test_a_result_with_unconverted_colours_is_finished(run, kind):
    for _ in range(2):
        (file,) = run(kind).files
        assert (file.is_from_earlier_run, len(file.faces), file.dropped) == (True, 2, ())


@pytest.mark.parametrize("review", ["review", "lost"])
@pytest.mark.parametrize("kind, tolerance", [("hdr", 0), ("wide", 2)])
def test_a_correction_keeps_the_unconverted_colours(run, tmp_path, kind, tolerance, review):
    run(kind, "blur", review)
    (source,) = (tmp_path / kind / "photos").iterdir()
    difference = pixels(run(kind, "keep", review)) - np.asarray(opened(source.read_bytes()))
    assert np.abs(difference[14:66, 14:56].mean(axis=(0, 1))).max() <= tolerance


@pytest.mark.parametrize("review", ["review", None])
@pytest.mark.parametrize("action", ["drop", None])
def test_a_dropped_face_is_named_and_can_be_hidden_again(run, tmp_path, action, review):
    assert [item.dropped for item in run("dropped", action, review).folder.visible] == [1]
    record = json.loads((tmp_path / "dropped/public/anonymization.json").read_text())
    assert len(record["images"]["a.png"]["dropped"]) == 1
    report = run("dropped", "fill", review)
    assert (report.folder.visible, shows(report.files[0].result, FACES[0], photograph())) == ((), False)


def test_what_was_painted_over_does_not_come_back_from_the_original(run):
    for action in ("fill", "mosaic"):
        assert pixels(run("edited", action, "review"))[TAG[1] : TAG[3], TAG[0] : TAG[2]].mean() < 10


def test_an_unrecorded_detection_is_in_doubt_until_a_decision_drops_it(run, tmp_path, capsys):
    out = tmp_path / "dropped/public"
    for action, is_in_doubt in ((None, True), (None, True), ("drop", False), (None, False)):
        print_report(run("dropped", action), out, as_json=False)
        for text in (capsys.readouterr().err, (out / "contact-sheet.html").read_text()):
            assert "1 detection dropped" in text
            assert ("detection dropped or missed" in text, "may be a real face" in text) == (is_in_doubt,) * 2
