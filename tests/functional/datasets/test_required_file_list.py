"""A copy of a published folder does not decide how strictly `verify --batch` checks it."""

import shutil
from pathlib import Path

import pytest

from facechain.cli.main import run
from support.commands import output
from support.folder_trees import image, write_tree

SIGNED = ("--key", "sam", "--wait", "1")


@pytest.fixture
def link(image_node, tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    write_tree("ours", {"male/a.png": image(1), "female/b.png": image(2), "LICENSE": b"Research only"})
    link = output(capsys, "submit", "--batch", "ours", "--publish-folder", *SIGNED)["link"]
    output(capsys, "fetch", link, "--out", "outer/copy")
    return link


@pytest.fixture
def verify(link, capsys):
    def verify(*arguments):
        return run(["verify", *arguments, "--batch", link]), " ".join(" ".join(capsys.readouterr()).split())

    return verify


def test_copy_with_a_renamed_proof_and_no_list_fails(verify):
    shutil.copy("outer/copy/facechain.fcproof", "ours/batch.fcproof")
    for path in ("ours", shutil.make_archive("ours", "zip", "ours")):
        assert [verify(path)[0], verify(path, "--subset")[0]] == [2, 0]
    assert verify("ours/male/a.png", "ours/batch.fcproof")[0] == 0


def test_true_copy_in_a_subfolder_does_not_cover_the_files_around_it(verify):
    assert verify("outer")[0] == 0
    write_tree("outer", {"female/a.png": image(1), "LICENSE": b"Any use"})
    code, text = verify("outer")
    assert (code, "pass outer/copy directly" in text) == (2, True)


def test_set_whose_list_is_proven_erased_passes_and_says_so(verify, link, capsys):
    output(capsys, "erase", link, "--attachments", *SIGNED)
    output(capsys, "fetch", link, "--out", "later")
    code, text = verify("later")
    assert (code, "file list was erased" in text) == (0, True)


def test_subset_counts_the_files_that_are_not_at_their_signed_paths(verify):
    assert "signed path" not in verify("outer/copy", "--subset")[1]
    for old, new in (("male/a.png", "female/a.png"), ("LICENSE", "male/LICENSE")):
        Path("outer/copy", old).rename(Path("outer/copy", new))
    code, text = verify("outer/copy", "--subset")
    assert (code, "2 files are not at their signed paths" in text) == (0, True)
