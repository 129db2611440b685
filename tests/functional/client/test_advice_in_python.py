"""An error advises a program with its keywords, and a command with its options."""

from pathlib import Path

import pytest

from facechain import gan
from facechain.client import NodeClient, UsageError
from facechain.gan.base.errors import ConfigError
from support.chain import SUBMITTER
from support.commands import failure
from support.submitting import images, produced


@pytest.fixture(autouse=True)
def _in_a_folder(image_node, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def test_submit_and_dry_run_name_keywords(capsys):
    folder = images(Path("faces"))
    with NodeClient() as node:
        with pytest.raises(
            UsageError, match=r"`attach` requires `publish_folder`.*pass publish_folder=True$"
        ):
            node.dry_run(folder, attach=["*.png"])
        node.submit(folder, key=SUBMITTER, wait=1, title="First")
        with pytest.raises(UsageError, match="leave out `title`") as caught:
            node.submit(folder, key=SUBMITTER, title="Second")
    assert "--" not in str(caught.value)
    assert (
        "add --publish-folder --ask"
        in failure(capsys, "submit", "--batch=faces", "--attach=*", "--key=sam")[1]
    )


def test_produce_names_keywords():
    with pytest.raises(ConfigError, match="omit `restrictions`"):
        gan.produce("batch", count=1, generator="celeba-32", restrictions=["age=adult"])


def test_select_names_keywords(capsys):
    image = produced(Path("batch")) / "images/00000000.png"
    image.write_bytes(image.with_stem("00000001").read_bytes())
    with pytest.raises(gan.BatchFolderError, match="leave it out with `drop`"):
        gan.select("batch", "chosen")
    assert "leave it out with --drop" in failure(capsys, "select", "batch", "--out", "chosen")[1]
