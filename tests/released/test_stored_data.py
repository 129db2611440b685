"""What each release stored still opens, and commands and routes answer about it as recorded."""

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

from released import check
from released.records import RELEASES, read_record
from support.warm_start import FILE_ARGUMENT, REAL_PROGRAM, warm_facechain

RECORDED = {"verdict": "verified", "claims": [{"height": 4}]}
OFFLINE = {"no_proxy": "*", "RES_OPTIONS": "attempts:0", "SYSTEMD_NSS_RESOLVE_NETWORK": "0"}
"""Recorded links name the host node.example, which `verify` may ask. With these, no proxy or name server hears of it."""


@pytest.mark.timeout(900)
@pytest.mark.parametrize("release", RELEASES)
def test_every_recorded_answer_is_given(environment: Path, release: str) -> None:
    program = warm_facechain() if environment == Path(sys.prefix) else environment / "bin" / "facechain"
    is_warm = environment == Path(sys.prefix) and program != REAL_PROGRAM
    done = subprocess.run(
        [sys.executable, check.__file__, RELEASES[release], program, *([FILE_ARGUMENT] if is_warm else [])],
        env=os.environ | OFFLINE,
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.stdout, done.stderr
    *lines, summary = done.stdout.splitlines()
    assert [line for line in lines if line.startswith("FAILED")] == []
    assert (done.returncode, json.loads(summary)["failed"]) == (0, 0)
    expected = read_record(release, "expected.json")
    tracks = (expected["routes"], *expected["commands"].values(), *expected["beside"].values())
    assert [step["name"] for steps in tracks for step in steps if step["name"] not in done.stdout] == []


def test_every_release_has_a_record() -> None:
    commits = "7d22a30 a9bab1c 4f1e3ac e04cdb3 df6eb01 75fde83 1c44f9f 152002d a69a223 b828913 2c3fc13 b670e07 03173fc d6532dd ddb51e8 e8d7bb1 b4c2c45"
    assert set(commits.split()) <= set(RELEASES)


def test_an_answer_may_have_more_fields() -> None:
    assert not check.difference(
        RECORDED, {"verdict": "verified", "claims": [{"height": 4, "by": "a"}], "new": 1}
    )


def test_a_difference_is_named_by_its_place() -> None:
    assert check.difference(RECORDED, {"claims": []}) == "answer: gone: verdict"
    assert check.difference(RECORDED, {**RECORDED, "claims": [{"height": 5}]}).startswith(
        "answer.claims[0].height"
    )


def test_fields_may_become_null_but_not_go_or_change_their_type() -> None:
    recorded = {"a": "text", "b": "text", "c": "number", "d": None}
    assert (
        check.narrower(recorded, {"a": None, "b": "number", "d": "text"})
        == "fields gone: ['c'], of another type: ['b']"
    )
