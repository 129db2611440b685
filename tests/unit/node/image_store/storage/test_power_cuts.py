"""What a node acknowledges is on disk, and what a power cut has shortened never counts as held."""

import errno
import os
from contextlib import closing
from pathlib import Path

import pytest

from facechain.node.api.base import image_file_storage
from facechain.node.api.base.image_file_storage import ImageFileStore
from facechain.node.image_store.storage import uploaded
from facechain.node.image_store.storage.combined_store import ImageFolders
from facechain.node.image_store.storage.comparison_thumbnails import References
from facechain.node.image_store.storage.hashed_files import HashedFiles
from facechain.node.image_store.storage.operator_hidden import hide_statement
from facechain.node.image_store.storage.upload_list import Location
from facechain.node.maintenance.doctor_image_checks import examine_image_files
from facechain.system.data_dir import DataDir
from support.lab import follow
from support.pictures import make_picture
from support.sync_log import SyncLog

FILES = [(picture.file_hash, picture.data) for picture in map(make_picture, range(40))]
DIGEST, DATA = FILES[0]


@pytest.fixture
def folders(tmp_path, monkeypatch):
    """The folders of a large node, which surveys in the background and has no time to hash on request."""
    monkeypatch.setattr(uploaded, "FEW_FILES", -1)
    monkeypatch.setattr(uploaded, "FIRST_SURVEY_SECONDS", 0)
    monkeypatch.setattr(image_file_storage, "CHECK_SECONDS", -1)
    found = ImageFolders.at(
        tmp_path / "objects", fetched_bytes=2**24, upload_list=tmp_path / "uploads.sqlite"
    )
    with closing(found.uploaded):
        yield found


@pytest.fixture
def log(tmp_path, monkeypatch):
    return SyncLog(tmp_path, monkeypatch)


@pytest.fixture
def store(log, folders):
    return ImageFileStore(folders.uploaded.root, files=folders.uploaded, fetched=folders.fetched).open()


def test_uploads_and_labels_are_on_disk_when_they_are_acknowledged(store, log):
    store.put(DIGEST, DATA)
    assert log.at_risk(store.files.root) == []
    store.keep_labels(bytes(32), DIGEST, DATA)
    assert log.at_risk(store.files.root) == []
    before = log.calls
    store.keep_all(FILES)
    assert (log.at_risk(store.files.root), log.calls - before) == ([], 2)


@pytest.mark.parametrize("step", ["ask", "send", "start"])
def test_file_of_an_unfinished_request_is_synced_before_it_counts(store, log, step):
    store.files.write(DIGEST, DATA)
    assert log.at_risk(store.files.root)
    if step == "ask":
        assert store.uploaded([DIGEST]) == {DIGEST}
    elif step == "send":
        assert store.keep_all(FILES[:1]) == 0
    else:
        ImageFileStore(store.files.root).open()
    assert log.at_risk(store.files.root) == []


def test_failed_sync_takes_the_upload_back_and_keeps_the_cached_copy(store, folders, monkeypatch):
    def fail(_descriptor):
        raise OSError(errno.EIO, "failed")

    assert folders.fetched.keep({DIGEST: DATA}, 1)
    store.files.write(*FILES[1])  # of another request
    monkeypatch.setattr(os, "fsync", fail)
    with pytest.raises(OSError, match="failed"):
        store.put(DIGEST, DATA)
    assert (store.uploaded([DIGEST]), store.files.count, store.get(DIGEST)) == (set(), 0, DATA)
    with pytest.raises(OSError, match="Input/output"):
        store.files.sync([FILES[1][0]])


@pytest.mark.parametrize("is_surveyed", [False, True])
@pytest.mark.parametrize(
    "size, listed", [(0, len(DATA)), (0, 0), (0, None), (700, len(DATA)), (700, None), (1_024, 1_024)]
)
def test_short_upload_is_not_held_and_is_replaced(store, size, listed, is_surveyed):
    HashedFiles(store.files.root).write(DIGEST, DATA[:size])
    if listed is not None:
        store.files.listed.add(DIGEST, Location.FOLDER, listed)
    if is_surveyed:
        list(store.files.survey())
        assert (store.files.damaged.digests, store.count) == ({DIGEST}, 0)
    assert store.uploaded([DIGEST]) == set()
    assert store.keep_all(FILES[:1]) == 1
    assert (store.get(DIGEST), store.size_bytes, store.files.damaged.digests) == (DATA, len(DATA), set())


def test_repair_from_a_peer_is_on_disk(store, folders, log):
    HashedFiles(store.files.root).write(DIGEST, b"")
    assert store.get(DIGEST, size=8) is None
    assert folders.repair_all(dict(FILES)) == [DIGEST]
    assert log.at_risk(store.files.root) == []


def test_cache_drops_short_files_at_the_start(folders):
    folders.fetched.keep({DIGEST: b"", FILES[1][0]: FILES[1][1][:512], **dict(FILES[2:3])}, 1)
    folders.fetched.count_files()
    assert (folders.among(dict(FILES)), folders.fetched.count) == ({FILES[2][0]}, 1)


def test_references_and_hidden_statements_are_on_disk(tmp_path, log):
    for references in ({DIGEST: DATA[:512], bytes(32): DATA[:512]}, {DIGEST: DATA[:600]}):
        assert References(tmp_path / "references", quota_bytes=2**20).keep(references, 1)
    assert sorted(path.stat().st_size for path in tmp_path.glob("references/*/*")) == [512, 600]
    hide_statement(tmp_path / "hidden", DIGEST)
    assert log.at_risk(tmp_path) == []


@pytest.mark.parametrize("name", ["objects", "images"])
def test_doctor_finds_short_files_without_a_node(tmp_path, name):
    files = HashedFiles(tmp_path / name)
    for digest, data in FILES[:3]:
        files.write(digest, data)
    assert list(examine_image_files(DataDir(root=tmp_path))) == []
    for (digest, data), size in zip(FILES, (0, 512), strict=False):
        Path(files.path(digest)).write_bytes(data[:size])
    (finding,) = examine_image_files(DataDir(root=tmp_path))
    assert (finding.name, finding.found.split()[0]) == ("short files", f"{name}/")
    assert ": 2," in finding.found
    assert "--upload-only" not in finding.advice


def test_doctors_command_deletes_only_the_empty_copies(tmp_path):
    layout = DataDir(root=tmp_path / "a node's data")
    files = HashedFiles(layout.root / "images")
    for digest, data in FILES[:2]:
        files.write(digest, data)
    emptied, intact = (Path(files.path(digest)) for digest, _ in FILES[:2])
    emptied.write_bytes(b"")
    (finding,) = examine_image_files(layout)
    assert follow(finding.advice, "find") == 0
    assert (emptied.exists(), intact.exists(), list(examine_image_files(layout))) == (False, True, [])
