"""The tests can list a folder while a node deletes parts of it."""

import os
import shutil
from pathlib import Path

import pytest

from support.live_folders import command_lines, contents_in, paths_in


@pytest.fixture
def folder(tmp_path):
    for name in ("deleted/table", "kept/.hidden", "kept/table"):
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).write_text(name)
    return tmp_path


@pytest.mark.parametrize("pattern", ["*/t*", "**/t*"])
def test_folder_that_vanishes_after_being_listed_is_skipped(folder, monkeypatch, pattern):
    scandir = os.scandir

    def delete_and_scan(path):
        if not isinstance(path, int) and Path(path) == folder / "deleted":
            shutil.rmtree(path, ignore_errors=True)
        return scandir(path)

    monkeypatch.setattr(os, "scandir", delete_and_scan)
    assert paths_in(folder, pattern) == [folder / "kept/table"]


def test_contents_include_hidden_files_but_no_folders_or_missing_files(folder):
    (folder / "deleted/table").unlink()
    (folder / "deleted/table").symlink_to("gone")  # it is listed, but cannot be opened
    assert contents_in(folder, "**/*") == {
        folder / "kept/.hidden": b"kept/.hidden",
        folder / "kept/table": b"kept/table",
    }


def test_command_lines_include_this_process():
    assert command_lines()[os.getpid()] == Path("/proc/self/cmdline").read_bytes()
