"""A short version of `make check-marks`."""

import asyncio
from pathlib import Path

from facechain.cli.main import run
from marks.check_marks import check, is_sound
from marks.marked_faces import make_faces
from support.api_thread import ApiThread
from support.submitting import submit


def test_a_registration_comes_back_by_the_layer_that_is_left(tmp_path: Path, image_node: ApiThread) -> None:
    faces = make_faces(tmp_path / "batch", 1)
    assert run(submit(tmp_path / "batch", "--wait", "1")) == 0
    score = asyncio.run(check(image_node.url, faces, ("strip", "jpeg75", "crop_20")))
    assert is_sound(score), score
