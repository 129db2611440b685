"""`resume` uploads a program's list from its paths, and signs no batch whose files it cannot read."""

from pathlib import Path

import pytest

from facechain.client import NodeClient, UnreachableError
from support.chain import SUBMITTER
from support.submitting import images


@pytest.fixture
def paths(image_node, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    return sorted(images(Path("faces")).iterdir())


@pytest.fixture
def fail(silent, data_dir):
    def submit_without_a_node(given, **options):
        with (
            NodeClient(silent, data_dir=data_dir, patience_seconds=0) as node,
            pytest.raises(UnreachableError) as raised,
        ):
            node.submit(given, key=SUBMITTER, timeout_seconds=0, **options)
        return raised.value

    return submit_without_a_node


def resume():
    with NodeClient() as node:
        return node.resume(key=SUBMITTER, wait=1)


@pytest.mark.parametrize("encrypt", [False, True])
def test_list_of_paths_is_uploaded_from_its_paths(paths, fail, data_dir, monkeypatch, encrypt):
    assert fail(paths, encrypt=encrypt).is_batch_kept
    image = paths[0].read_bytes()
    assert not any(image in file.read_bytes() for file in data_dir.rglob("*") if file.is_file())
    monkeypatch.chdir(data_dir)
    (batch,) = resume()
    assert batch.receipt.objects == {"sent": 3}


def test_list_with_bytes_is_not_kept(paths, fail):
    assert not fail([paths[0], paths[1].read_bytes()]).is_batch_kept
    assert resume() == []


def test_encrypted_bytes_are_not_signed_without_their_files(paths, fail):
    assert not fail([paths[0].read_bytes()], encrypt=True).is_batch_kept
    assert "nothing was signed" in str(resume()[0].error)


@pytest.mark.parametrize("form", ["list", "folder", "attachment"])
def test_batch_is_not_signed_while_a_file_is_missing(paths, fail, form):
    Path("faces/notes.txt").write_text("Our faces")
    fail(paths if form == "list" else Path("faces"), publish_folder=form == "attachment")
    missing = Path("faces/notes.txt") if form == "attachment" else paths[1]
    missing.rename("aside")
    assert "nothing was signed" in str(resume()[0].error)
    with NodeClient() as node:
        assert node.look_up(paths[0]) == ()
    Path("aside").rename(missing)
    assert resume()[0].receipt.upload.sent == 3
