"""The answer of `detect` about many images."""

from facechain.cli.output_formatting.detection import DetectedSet
from facechain.cli.output_formatting.short_texts import SHOWN_MAX
from facechain.client.detecting import Detected
from facechain.media.verdict.results import Detection, Finding


def test_frequent_remarks_do_not_hide_what_was_not_checked():
    remarks, images = tuple(f"Remark {number}." for number in range(SHOWN_MAX)), DetectedSet()
    for name, not_checked in (("a.png", ()), ("b.png", ("The watermark was not checked.",))):
        found = Detection(
            finding=Finding.NOT_FOUND,
            sure=None,
            headline="",
            layers=(),
            notes=remarks,
            not_checked=not_checked,
        )
        images.add(Detected(name=name, found=found, exit_code=Finding.NOT_FOUND.exit_code))
    first, *others = images.answer(()).notes
    assert first == "For 1 image: The watermark was not checked."
    assert len(others) == SHOWN_MAX
