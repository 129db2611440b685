"""A short version of `make check-evidence`."""

from tampering import honest
from tampering.check_evidence import ABSENCE_EXAMPLE, EXAMPLE, run

EVERY = 11
"""Coprime to the number of fields of most parts, so that each part has its turn."""

LINES_MAX = 340


def test_no_tampering_forgery_or_lie_is_verified() -> None:
    score = run(honest.honest_files(), every=EVERY)
    assert score.problems == []
    assert score.is_sound
    assert score.tamperings >= 60
    assert score.forgeries >= 12
    assert score.lies >= 15
    assert score.forks >= 64


def test_the_stand_alone_verifier_stays_an_example() -> None:
    for example in (EXAMPLE, ABSENCE_EXAMPLE):
        text = example.read_text("utf-8")
        assert text.count("\n") <= LINES_MAX
        assert "facechain." not in "".join(line for line in text.splitlines() if "import" in line)
