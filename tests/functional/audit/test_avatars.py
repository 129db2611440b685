"""The command and the node find a registered portrait as an avatar, and say no more than was shown."""

import json
import re

import pytest
from PIL import Image

from facechain.cli.main import run
from facechain.media.pixels.perceptual_hashing import MATCH_DISTANCE
from support.answers import check_answer, request
from support.api import write_objects
from support.avatars import rounded, sheet
from support.chain import PRODUCER
from support.pictures import describe, picture_batch
from support.portrait_batches import encoded, portrait, put, register


@pytest.fixture
def faces(image_node, tmp_path):
    """Register three portraits. The node lacks the file of the last, and cannot regenerate it."""
    files = register(image_node, tmp_path / "batch", model=b"\1" * 32).files
    write_objects(tmp_path / "objects", [describe(portrait(index)) for index in range(2)])
    return [Image.open(file).convert("RGB") for file in files]


@pytest.fixture
def detect(image_node, tmp_path, capsys):
    def answer(image):
        image.save(path := tmp_path / "image.png")
        capsys.readouterr()
        run(["detect", str(path), "--json"])
        found = json.loads(capsys.readouterr().out)
        by_node = json.loads(request(f"{image_node.url}/v1/detect", path.read_bytes(), "image/png"))
        check_answer("POST", "/v1/detect", by_node)
        assert (by_node["headline"], by_node["match"]) == (found["headline"], found["match"])
        assert found["regenerated"] is None
        assert "not a photograph" not in json.dumps(found)
        assert "watermark" not in found["headline"]
        return found

    return answer


def test_round_avatar_is_a_copy_of_the_oldest_registration(image_node, faces, detect, tmp_path):
    later = [describe(encoded(rounded(faces[0], colour="white")))]
    put(image_node, *picture_batch(later), key=PRODUCER)
    write_objects(tmp_path / "objects", later)
    found = detect(rounded(faces[0], side=80))
    assert found["headline"].startswith("This is a copy of an AI-generated image")
    assert (found["confirmed"], found["part"]) == (True, None)
    assert found["match"]["pixel_hash"] == describe(portrait(0)).pixel_hash.hex()


def test_audit_gives_no_false_match_rate_beyond_the_measured_distance(image_node, faces, tmp_path, capsys):
    small = faces[2].reduce(4)
    put(image_node, *picture_batch(files := [describe(encoded(small))]), key=PRODUCER)
    write_objects(tmp_path / "objects", files)
    rounded(small, side=64).save(path := tmp_path / "image.png")
    run(["audit", str(path), "--verbose"])
    page = " ".join(capsys.readouterr().out.split())
    assert int(re.search(r"differ in (\d+) of", page)[1]) > MATCH_DISTANCE
    assert "matches an unrelated face" not in page


def test_round_avatar_resembles_nothing_without_a_comparison(faces, detect):
    assert detect(rounded(faces[2], side=80))["match"] is None


def test_page_with_a_small_second_face_contains_the_portrait(faces, detect):
    page = Image.new("RGB", (700, 90), "white")
    page.paste(faces[0].resize((80, 80)), (20, 5))
    page.paste(faces[2].rotate(20).resize((32, 32)), (400, 30))
    found = detect(page)
    assert found["headline"].startswith("This image contains an AI-generated image")
    assert "on the left" in found["headline"]
    assert list(found["part"]["box"].values()) == pytest.approx([20, 5, 80, 80], abs=1)


def test_sheet_contains_a_portrait(faces, detect):
    found = detect(sheet(faces, gap=8).reduce(2))
    assert found["confirmed"]
    assert found["headline"].startswith("This image contains an AI-generated image")
