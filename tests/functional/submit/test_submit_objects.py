"""The images of a batch are uploaded, and uploaded again if the node loses them."""

import shutil
from pathlib import Path

import pytest

from facechain.cli.main import run
from facechain.client.submitting.uploads import file_upload
from support.commands import Capture, failure, output
from support.submitting import images, serve, submit


def test_images_go_up_and_an_upload_goes_on(
    data_dir: Path, tmp_path: Path, capsys: Capture, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(file_upload, "GROUP_IMAGES", 2)
    path, held = images(tmp_path / "images", 3), tmp_path / "objects"
    node = serve(monkeypatch, held)
    try:
        assert output(capsys, *submit(path))["objects"] == {"sent": 3}
        files = sorted(held.glob("??/*"))
        assert sorted(item.read_bytes() for item in files) == sorted(
            item.read_bytes() for item in path.iterdir()
        )
        files[0].unlink()
        shutil.rmtree(data_dir / "outbox")
        assert output(capsys, *submit(path))["objects"] == {"sent": 3}
        assert files[0].exists()
    finally:
        node.__exit__(None, None, None)


def test_a_node_that_has_lost_a_batch_gets_its_images_again(data_dir, tmp_path, capsys, monkeypatch):
    path = images(tmp_path / "images", 3)
    for held in (tmp_path / "before", tmp_path / "after"):
        node = serve(monkeypatch, held)
        try:
            assert output(capsys, *submit(path))["objects"] == {"sent": 3}
        finally:
            node.__exit__(None, None, None)
        assert len(list(held.glob("??/*"))) == 3


def test_the_only_key_signs_and_several_are_listed(image_node, data_dir, tmp_path, capsys):
    command = ["submit", "--batch", str(images(tmp_path / "images"))]
    assert "--key: sam, stranger" in failure(capsys, *command)[1]
    produce = ("produce", "--count", "1", "--out", str(tmp_path / "out"))
    assert "--no-submit; " in failure(capsys, *produce)[1]
    (data_dir / "keys/stranger.pem").unlink()
    assert run([*command, "--verbose"]) == 0
    assert "signing with the key sam" in capsys.readouterr().err
    (data_dir / "keys/sam.pem").unlink()
    assert "facechain key new" in failure(capsys, *command)[1]
