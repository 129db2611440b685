"""`fetch` and `verify` need no more of a disk than `cp -r` does, and know their own files by a record."""

import errno
import os
import shutil
import unicodedata
from contextlib import contextmanager
from pathlib import Path

import pytest

from facechain.cli.main import run
from facechain.client.fetching.written_files import WrittenFiles
from facechain.consensus.base.hashing import sha256
from facechain.media.dataset.attachments import PIECE_BYTES
from support.commands import output
from support.folder_trees import image, read_tree, write_tree
from support.mounts import fuse_mount

pytestmark = pytest.mark.usefixtures("image_node")

SET = {"José/1.png": image(1), "José/2.png": image(2), "bob/1.png": image(3), "âges.csv": b"30\n"}
LARGE = b"large" * (PIECE_BYTES // 4)
SIGNED = ("--key", "sam", "--wait", "1")


@pytest.fixture(autouse=True)
def _in_a_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def publish(capsys, files=SET):
    write_tree("ours", files)
    return output(capsys, "submit", "--batch", "ours", "--publish-folder", *SIGNED)["link"]


def fetch(capsys, link, out="theirs", *options, code=0):
    return output(capsys, "fetch", link, "--out", str(out), *options, code=code)


def withdraw_bob(capsys):
    output(capsys, "retract", "ours/bob/1.png", "--reason", "no", *SIGNED)


def refusing(number):
    def refuse(*_, **__):
        raise OSError(number, os.strerror(number))

    return refuse


def test_folder_arrives_without_times_links_or_known_free_space(capsys, monkeypatch):
    link = publish(capsys, SET | {"large": LARGE})
    began_ns = write_tree(".", {"now": b""}).joinpath("now").stat().st_mtime_ns
    with monkeypatch.context() as patch:
        patch.setattr(os, "utime", refusing(errno.EPERM))
        patch.setattr(os, "link", refusing(errno.EIO))
        patch.setattr(os, "statvfs", lambda _: os.statvfs_result((512, *[0] * 9)))
        fetch(capsys, link)
    states = [path.stat() for path in Path("theirs").rglob("*")]
    assert all(min(state.st_mtime_ns, state.st_atime_ns) >= began_ns for state in states)
    assert read_tree("theirs") == SET | {"large": LARGE}


@pytest.mark.parametrize("kind", ["bindfs"])
def test_fetch_continues_verifies_and_deletes_on_a_real_mount(capsys, tmp_path, kind):
    link = publish(capsys, SET | {"large": LARGE})
    with fuse_mount(kind, tmp_path) as share:
        fetch(capsys, link, share / "theirs")
        (share / "theirs/large").unlink()
        (share / f"theirs/.facechain-{sha256(LARGE).hex()}.part").write_bytes(LARGE[:1000])
        fetch(capsys, link, share / "theirs")
        assert run(["verify", str(share / "theirs")]) == 0
        capsys.readouterr()
    withdraw_bob(capsys)
    with fuse_mount(kind, tmp_path) as share:
        fetch(capsys, link, share / "theirs")
        assert read_tree(share / "theirs").keys() == SET.keys() - {"bob/1.png"} | {"large"}


def as_release_0_9(image_node):
    """Leave no record, and give the file the time by which that release marked it."""
    shutil.rmtree("data/fetched")
    block_s = image_node.node.chain.tree.tip.time_ms // 1000
    seconds = (block_s - 1 - Path("theirs").stat().st_ino * 2 % 86_400) | 1
    os.utime("theirs/bob/1.png", (seconds, seconds))


def put_a_copy_in_its_place():
    shutil.copytree("theirs", "copy")
    Path("theirs").rename("aside")
    Path("copy").rename("theirs")


@pytest.mark.parametrize(
    "change, folder, is_deleted",
    [
        (lambda _: Path("theirs").rename("moved"), "moved", True),
        (as_release_0_9, "theirs", True),
        (lambda _: shutil.rmtree("data/fetched"), "theirs", False),
        (lambda _: put_a_copy_in_its_place(), "theirs", False),
        (lambda _: shutil.copytree("theirs", "linked", copy_function=os.link), "linked", False),
        (lambda _: Path(shutil.copy2("ours/bob/1.png", "mine")).replace("theirs/bob/1.png"), "theirs", False),
    ],
)
def test_withdrawn_image_is_deleted_only_if_fetch_wrote_it_there(
    capsys, image_node, change, folder, is_deleted
):
    fetch(capsys, link := publish(capsys))
    change(image_node)
    withdraw_bob(capsys)
    fetch(capsys, link, folder)
    assert Path(folder, "bob/1.png").exists() != is_deleted


def test_record_outlasts_a_kill_and_a_power_cut_leaves_files_that_are_only_completed(capsys, monkeypatch):
    link = publish(capsys)
    with monkeypatch.context() as patch:
        patch.setattr(WrittenFiles, "close", WrittenFiles._end_journal)
        fetch(capsys, link, "killed")
        patch.setattr(WrittenFiles, "add", lambda *_: None)
        fetch(capsys, link, "cut")
    os.truncate("cut/José/1.png", 0)
    withdraw_bob(capsys)
    for folder in ("killed", "cut"):
        fetch(capsys, link, folder)
    assert read_tree("killed").keys() == SET.keys() - {"bob/1.png"}
    assert read_tree("cut") == SET


def test_file_that_the_user_has_emptied_is_not_filled_again(capsys):
    fetch(capsys, link := publish(capsys))
    path = Path("theirs/bob/1.png")
    later_ns = path.stat().st_mtime_ns + 10**10
    os.truncate(path, 0)
    os.utime(path, ns=(later_ns, later_ns))
    assert run(["fetch", link, "--out", "theirs"]) != 0
    assert path.read_bytes() == b""


@contextmanager
def read_only(folder, monkeypatch):
    """Refuse to create a folder, which the permissions could not do for root."""
    mkdir = os.mkdir
    with monkeypatch.context() as patch:
        patch.setattr(
            os,
            "mkdir",
            lambda path, *rest: (refusing(errno.EROFS) if folder in str(path) else mkdir)(path, *rest),
        )
        yield


def test_read_only_home_gives_the_verdict_and_a_warning(capsys, monkeypatch, caplog):
    link = publish(capsys)
    home = ("--data-dir", "closed")
    with read_only("closed", monkeypatch):
        assert (
            "cannot record which files were written" in fetch(capsys, link, "theirs", *home)["warnings"][-1]
        )
        assert run(["audit", "theirs", "--trust-network", link, *home]) == 0
        assert "VERIFIED" in capsys.readouterr().out
    assert "not be remembered" in caplog.text


def decompose(folder):
    for path in list(Path(folder).iterdir()):
        path.rename(unicodedata.normalize("NFD", str(path)))


def test_decomposed_accents_are_the_same_name_for_verify_and_fetch(capsys):
    fetch(capsys, link := publish(capsys))
    decompose("theirs")
    decompose("ours")
    before = read_tree("theirs")
    for folder in ("theirs", "ours"):
        assert fetch(capsys, link, folder)["kept"] == 3
        assert read_tree(folder) == before != SET
    for subject in ("theirs", shutil.make_archive("packed", "zip", "theirs")):
        assert run(["verify", subject]) == 0
        assert "Unchanged" in capsys.readouterr().out
    write_tree("theirs", {"âges.csv": SET["âges.csv"]})
    assert run(["verify", "theirs"]) == 2


def test_list_with_both_forms_of_a_name_needs_both(capsys):
    other = unicodedata.normalize("NFD", "âges.csv")
    fetch(capsys, publish(capsys, SET | {other: SET["âges.csv"]}))
    assert run(["verify", "theirs"]) == 0
    Path("theirs/âges.csv").unlink()
    assert run(["verify", "theirs"]) == 1
