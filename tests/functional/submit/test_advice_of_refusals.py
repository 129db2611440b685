"""A refusal of a folder is short, and its advice publishes the whole set."""

import io
import re
import shlex
from pathlib import Path

import pytest
from PIL import Image

from facechain.cli.main import run
from facechain.media.dataset.attachment_contents import ILLUSTRATIONS_MAX, why_not_attached
from support.commands import failure, output
from support.folder_trees import image, read_tree, write_tree, zipped

PUBLISH = ("submit", "--batch", "ours", "--publish-folder", "--key", "sam", "--wait", "1")
DOCUMENT = {"[Content_Types].xml": b"<Types/>", "word/media/logo.png": image(9)}


@pytest.mark.usefixtures("image_node")
def test_tree_of_links_gets_a_short_refusal(capsys, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    write_tree("ours", {".store/face": image(0)})
    for number in range(100):
        Path("ours", f"{number}.png").symlink_to(".store/face")
    _, error = failure(capsys, *PUBLISH, "--skip-damaged")
    assert ("and 95 more" in error, "cp -RL" in error, "--skip-damaged" in error) == (True, True, False)


@pytest.mark.usefixtures("image_node")
def test_depth_maps_and_a_document_with_a_logo_are_published_whole(capsys, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    depth = io.BytesIO()
    Image.new("F", (32, 32), 0.5).save(depth, "TIFF")
    files = {"rgb/0.png": image(0), "agreement.docx": zipped(DOCUMENT)}
    files |= {f"depth/{number}.tiff": depth.getvalue() for number in range(2)}
    write_tree("ours", files)
    advised = shlex.split(re.search("with (--attach .*?);", failure(capsys, *PUBLISH)[1])[1])
    output(capsys, "fetch", output(capsys, *PUBLISH, *advised)["link"], "--out", "theirs")
    assert (read_tree("theirs"), run(["verify", "theirs"])) == (files, 0)


@pytest.mark.parametrize(
    "members",
    [
        {"Pictures/1.png": image(1)},
        DOCUMENT | {"faces/1.png": image(1)},
        DOCUMENT | {"word/media/faces.zip": zipped({"1.png": image(1)})},
        DOCUMENT
        | dict.fromkeys((f"word/media/{number}.png" for number in range(ILLUSTRATIONS_MAX)), image(1)),
    ],
)
def test_archive_of_images_does_not_pass_for_a_document(members):
    assert "contains images" in why_not_attached("a.docx", io.BytesIO(zipped(members)))
