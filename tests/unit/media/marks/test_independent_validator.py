"""A validator that shares no code with c2pa-rs accepts our manifests, whose signatures we write ourselves."""

import json
import os
import subprocess
from pathlib import Path

import pytest
from PIL import Image

from facechain.media.marks import MarkOptions
from facechain.media.marks.encode_image import Encoding
from facechain.media.watermark.embedding import embed
from support.marking import marker, picture
from support.portrait import make_portrait, picture_of

SCRIPT = Path(__file__).parents[3] / "marks" / "c2pa_ts" / "validate.mjs"
INSTALLED = os.environ.get("C2PA_TS")


@pytest.mark.slow
@pytest.mark.skipif(not INSTALLED, reason="C2PA_TS does not name a folder with c2pa-ts; see tests/README.md")
def test_c2pa_ts_accepts_our_manifests_and_notices_a_change(tmp_path):
    joined = Image.new("RGB", (768, 448))
    for place in range(2):
        part = picture_of(embed(make_portrait(448, seed=place), bytes([place + 1]) * 8))
        joined.paste(part.crop((0, 0, 384, 448)), (384 * place, 0))
    with marker(marking=MarkOptions(keep_other_watermark=True)) as mark:
        files = {"a.png": mark(picture()), "b.jpg": mark(picture("JPEG"))}
        files["two sources.jpg"] = mark.mark_image(joined, Encoding.of("jpeg"), bytes(8)).data
    with marker("Other AG") as other:
        files["marked twice.jpg"] = other(files["b.jpg"])
    assert b"componentOf" in files["two sources.jpg"]
    files["changed.jpg"] = files["b.jpg"][:-20] + bytes([files["b.jpg"][-20] ^ 1]) + files["b.jpg"][-19:]
    for name, data in files.items():
        (tmp_path / name).write_bytes(data)

    command = ["node", "--input-type=module", "-", *(tmp_path / name for name in files)]
    done = subprocess.run(
        command, input=SCRIPT.read_text(), cwd=INSTALLED, capture_output=True, text=True, check=False
    )
    assert done.returncode == 0, done.stderr
    *intact, changed = map(json.loads, done.stdout.splitlines())
    assert [(item["valid"], item["failed"]) for item in intact] == [(True, [])] * 4
    assert all(
        {"claimSignature.validated", "assertion.dataHash.match"} <= set(item["passed"]) for item in intact
    )
    assert (changed["valid"], changed["failed"]) == (False, ["assertion.dataHash.mismatch"])
