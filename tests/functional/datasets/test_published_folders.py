"""`submit --publish-folder`: a folder arrives unchanged, is verified by its list, and no user's file is harmed."""

import asyncio
import errno
import json
import os
import random
import shutil
import subprocess
import urllib.error
import urllib.request
from pathlib import Path

import pytest

from facechain.cli.main import run
from facechain.client import AsyncNodeClient, NodeApi, NodeClient, read_link
from facechain.client.base.errors import CheckFailedError, UnreachableError
from facechain.client.batch import published_folder
from facechain.client.fetching.tree_writer import TreeWriter
from facechain.consensus.base.hashing import sha256
from facechain.media.dataset.attachments import PIECE_BYTES
from facechain.media.dataset.file_list import FileList
from facechain.media.files.listed_paths import OWN_FILES
from facechain.node.base.sized_cache import SizedCache
from facechain.node.image_store.storage import stored_list
from support.chain import SUBMITTER
from support.commands import output
from support.folder_trees import download_zip, image, list_of, read_tree, write_tree, zipped
from support.relay import relay
from support.submitting import produced, serve
from support.sync_log import SyncLog

pytestmark = pytest.mark.usefixtures("image_node", "mixed_folders")

FACES = {"ann/1.jpg": image(1, kind="JPEG"), "ann/2.png": image(2), "bob/1.png": image(3)}
SET = FACES | {
    "masks/1.png": image(4),
    "README.md": b"---\nconfigs:\n- data_files: ../elsewhere\n---\n",
    "metadata.jsonl": b"no table of ours",
    "points.zip": zipped({"1.txt": b"1 2"}),
    "old.fcproof": b"FCBATCH\0",
    "empty": b"",
}
LARGE = random.Random(0).randbytes(2 * PIECE_BYTES + 5)
SUBMIT = ("submit", "--batch", "ours", "--key", "sam", "--wait", "1")
SIGNED = ("--key", "sam", "--wait", "1")


@pytest.fixture(autouse=True)
def _in_a_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def publish(capsys, files=SET, *options, code=0):
    write_tree("ours", files)
    masks = ("--attach", "masks") if "masks/1.png" in files else ()
    return output(capsys, *SUBMIT, "--publish-folder", *masks, *options, code=code)


def fetch(capsys, receipt, out="theirs", *options, code=0):
    return output(capsys, "fetch", receipt["link"], "--out", out, *options, code=code)


def said(capsys, *arguments, code=0):
    found = run(list(arguments))
    text = " ".join(" ".join(capsys.readouterr()).split())
    assert found == code, text
    return text


def spy(monkeypatch, method, *, fail_at=None):
    """Note the arguments of the client's requests, and drop one of them."""
    calls, real = [], getattr(NodeApi, method)

    async def noting(client, *arguments):
        calls.append(arguments)
        if len(calls) == fail_at:
            raise UnreachableError("the connection broke")
        return await real(client, *arguments)

    monkeypatch.setattr(NodeApi, method, noting)
    return calls


def test_folder_arrives_unchanged_and_verifies(capsys):
    write_tree("ours", SET | {".git/config": b"secret", "facechain.png": image(9)})
    Path("ours/README.md").chmod(0o755)
    options = ("--publish-folder", "--attach", "masks/", "--terms", "CC BY 4.0")
    for text in (said(capsys, *SUBMIT, *options, "--dry-run"), said(capsys, *SUBMIT, *options)):
        assert "hash of each file (9)" in text
        assert "attached README.md" in text
    receipt = output(capsys, *SUBMIT, *options)
    assert (receipt["resubmission"], receipt["objects"]) == (True, {"sent": 3, "attachments": "held"})
    result = fetch(capsys, receipt)
    assert (result["attachments"], result["terms"], result["warnings"]) == (6, "CC BY 4.0", [])
    assert read_tree("theirs") == SET
    assert read_tree("theirs", with_own=True) == download_zip(receipt["batch"])
    assert not Path("theirs/README.md").stat().st_mode & 0o111
    checked = subprocess.run(
        ["sha256sum", "-c", "facechain.sha256"], cwd="theirs", capture_output=True, check=True
    )
    assert checked.stdout.count(b"\n") == len(SET)
    for command in ("audit", "verify"):
        text = said(capsys, command, "theirs")
        assert "a batch of 3 images" in text
        assert "6 attachments were compared by hash alone" in text
    said(capsys, "verify", "theirs", "--exact", code=2)
    said(capsys, "audit", "theirs/masks/1.png", code=1)


@pytest.mark.parametrize("options, inside", [(("--publish-folder",), "faces"), ((), "images")])
def test_a_finished_fetch_removes_what_a_stopped_one_left_on_another_host(capsys, options, inside):
    write_tree("ours", {"faces/1.png": image(1)})
    receipt, leftover = output(capsys, *SUBMIT, *options), ".0123456789ab.facechain-0123456789abcdef.tmp"
    fetch(capsys, receipt)
    write_tree("theirs", dict.fromkeys((leftover, f"{inside}/{leftover}", f"my work/{leftover}"), b"half"))
    fetch(capsys, receipt)
    assert list(Path("theirs").rglob(leftover)) == [Path("theirs/my work", leftover)]


def random_files(dice, count):
    folders = ("", "0042/", "0042/deep er/", "images/", "Zoë/人/", "a.zip/", "-x/")
    others = (
        "README.md",
        "metadata.csv",
        "registration.json",
        "batch.json",
        "croissant.json",
        "-",
        " *a#%&'.txt",
    )
    files = {}
    for _ in range(count):
        kind = dice.choice(("PNG", "JPEG", "WEBP"))
        name = f"{dice.choice(folders)}{dice.randrange(99):08d}.{dice.choice((kind, kind.lower(), 'dat'))}"
        files[name] = image(dice.randrange(3), dice.choice((24, 32)), kind)
        files[dice.choice(folders) + dice.choice(others)] = b'{"a": "%b"}' % dice.randbytes(9).hex().encode()
        files[f"{dice.choice(folders)}points.bin"] = dice.randbytes(dice.choice((0, 1, 3_000)))
    return files


def seeds():
    first, _, last = os.environ.get("FACECHAIN_TEST_SEEDS", "0-4").partition("-")
    return range(int(first), int(last or first) + 1)


@pytest.mark.parametrize("seed", seeds())
def test_random_trees_and_second_versions_come_back_byte_for_byte(capsys, monkeypatch, seed):
    dice = random.Random(seed)
    first = random_files(dice, dice.randrange(2, 14))
    second = first | {"notes.txt": b"corrected"} | random_files(dice, 3 * (seed % 2))
    second["renamed"] = second.pop(dice.choice(sorted(first)))
    old = publish(capsys, first)
    shutil.rmtree("ours")
    uploads = spy(monkeypatch, "put_attachments")
    new = publish(capsys, second, *(("--replaces", old["link"]) if seed % 3 else ()))
    sent = {data for _, files in uploads for data in files}
    assert b"corrected" in sent
    assert sent.isdisjoint(first.values())
    for name, receipt, files in (("old", old, first), ("new", new, second)):
        fetch(capsys, receipt, name)
        assert read_tree(name) == files
        assert download_zip(receipt["batch"]) == read_tree(name, with_own=True)
        said(capsys, "verify", name)


@pytest.mark.parametrize("command", ["audit", "verify"])
def test_every_difference_is_named(capsys, command):
    fetch(capsys, publish(capsys))
    for name in ("ann/2.png", "points.zip"):
        Path("theirs", name).rename(f"theirs/{name}.moved")
    for name in ("ann/1.jpg", "empty"):
        Path("theirs", name).unlink()
    said(capsys, command, "theirs", "--subset")
    changed = {"bob/1.png": SET["bob/1.png"] + b"\0", "masks/1.png": image(5), "facechain.sha256": b""}
    added = {"facechain.png": image(6), "ann/copy.png": SET["bob/1.png"], "metadata.csv": b"a,b"}
    added |= {".cache/photo": image(7), "recycler/1.png": image(8)}
    write_tree("theirs", changed | added | {"bob/._1.png": b"\0\5\x16\7", "bob/.1.png": SET["ann/2.png"]})
    expected = dict.fromkeys(changed, "changed") | dict.fromkeys(added, "added")
    expected |= {"ann/2.png.moved": "misplaced", "points.zip.moved": "misplaced"}
    expected |= {"ann/1.jpg": "missing", "empty": "missing"}
    assert run([command, "theirs", "--json"]) == 2
    lines = map(json.loads, capsys.readouterr().out.splitlines())
    assert {line["subject"].removeprefix("theirs/"): line["problem"] for line in lines} == expected
    text = said(capsys, command, "theirs", code=2)
    assert all(name in text for name in (*expected, "Not checked: bob/.1.png", "moved from points.zip"))
    listed = Path("theirs/facechain.files")
    listed.write_text(listed.read_text().replace("bob/1", "bob/2"))
    assert "not the file list that the author signed" in said(capsys, command, "theirs", code=2)


def test_only_copy_is_adopted_and_never_changed(capsys):
    receipt = publish(capsys, SET, "--no-objects")
    assert len(read_tree("objects")) == 1
    assert len(fetch(capsys, receipt, code=1)["missing_attachments"]) == 5
    assert fetch(capsys, receipt, "ours")["kept"] == 3
    assert read_tree("ours", with_own=True).keys() - SET.keys() == set(OWN_FILES)
    assert publish(capsys, SET, "--no-objects")["link"] == receipt["link"]
    hub = write_tree(
        shutil.copytree("ours", "hub"), {".gitattributes": b"*", ".cache/huggingface/1.png.lock": b""}
    )
    for form in (
        hub,
        shutil.make_archive("a", "zip", ".", "ours"),
        shutil.make_archive("b", "gztar", "ours"),
    ):
        assert "Unchanged" in said(capsys, "verify", str(form))

    publish(capsys)
    edits = {"README.md": b"", "ann/1.jpg": SET["ann/1.jpg"][:9]}
    write_tree("ours", edits)
    assert "may still mention" in said(capsys, "retract", "ours/bob/1.png", "--reason", "no", *SIGNED)
    result = fetch(capsys, receipt, "ours", code=2)
    assert result["failed"].keys() == edits.keys()
    assert "bob/1.png" in result["warnings"][0]
    assert read_tree("ours") == SET | edits


@pytest.mark.parametrize(
    "files",
    [
        SET | {"README.md": b"mine"},
        SET | {"facechain.sha256": b"mine"},
        {"empty": b"", "a.py": b""},
        {".profile": b""},
    ],
)
def test_folder_that_does_not_match_is_left_alone(capsys, files):
    link = publish(capsys)["link"]
    assert "left unchanged" in said(capsys, "fetch", link, "--out", str(write_tree("mine", files)), code=5)
    assert read_tree("mine", with_own=True) == files


@pytest.mark.parametrize("has_hard_links", [True, False])
def test_nothing_is_written_through_a_link(capsys, monkeypatch, has_hard_links):
    def refuse(*_, **__):
        raise OSError(errno.EPERM, "this file system has no hard links")

    receipt = publish(capsys, SET | {"large": LARGE})
    if not has_hard_links:
        monkeypatch.setattr(os, "link", refuse)
    fetch(capsys, receipt, "theirs", "--count", "2")
    said(capsys, "verify", "theirs", "--subset")
    Path("outside").mkdir()
    Path("theirs/bob").symlink_to("../outside")
    Path("theirs/large").unlink()
    for name in ("README.md", "facechain.sha256", f".facechain-{sha256(LARGE).hex()}.part"):
        Path("theirs", name).unlink(missing_ok=True)
        Path("theirs", name).symlink_to("../outside/file")
    assert fetch(capsys, receipt, code=2)["failed"].keys() == {"bob/1.png", "README.md"}
    assert read_tree("outside") == {}


@pytest.mark.parametrize("old, new", [(b" README.md", b" ../README.md"), (b"attachment", b"image")])
def test_signed_but_invalid_list_gives_no_folder_and_no_zip(capsys, monkeypatch, old, new):
    encode = published_folder.encode_list
    with monkeypatch.context() as dishonest:
        dishonest.setattr(published_folder, "encode_list", lambda files: encode(files).replace(old, new))
        dishonest.setattr("facechain.media.dataset.file_list.why_unsafe", lambda _: None)
        dishonest.setattr(stored_list, "_OVERVIEWS", SizedCache(0))
        receipt = publish(capsys, FACES | {"README.md": b"text"}, code=2 if b".." in new else 0)
    assert "cannot fetch the batch" in said(capsys, "fetch", receipt["link"], "--out", "deep/theirs", code=2)
    assert not Path("deep").exists()
    assert zip_refusal(receipt) == "bad-file-list"


def zip_refusal(receipt):
    with pytest.raises(urllib.error.HTTPError) as refusal:
        download_zip(receipt["batch"])
    with refusal.value:
        return json.load(refusal.value)["error"]["code"]


def table_of(receipt):
    url = f"{os.environ['FACECHAIN_API']}/v1/batches/{receipt['batch']}/metadata.jsonl"
    with urllib.request.urlopen(url) as answer:
        return sorted(json.loads(line)["file_name"] for line in answer)


@pytest.mark.parametrize("has_room", [True, False])
def test_node_checks_a_list_once_if_its_caches_have_room(capsys, monkeypatch, has_room):
    checked, survey = [], stored_list._survey
    monkeypatch.setattr(stored_list, "_survey", lambda files: checked.append(files) or survey(files))
    for cache in ("_OVERVIEWS", "_ATTACHMENTS", "_OFFSETS"):
        monkeypatch.setattr(stored_list, cache, SizedCache(2**20 if has_room else 100))
    receipt = publish(capsys)
    for _ in range(2):
        assert download_zip(receipt["batch"]).items() >= SET.items()
        assert table_of(receipt) == sorted(FACES)
    assert (len(checked) == 1) == has_room


@pytest.mark.parametrize("limit", ["EXTRA_COPY_BYTES_MAX", "ZIP_PATH_BYTES_MAX"])
def test_folder_with_too_many_copies_has_no_zip_and_can_be_fetched(capsys, monkeypatch, limit):
    monkeypatch.setattr(stored_list, limit, 36)
    files = FACES | dict.fromkeys("123456789", bytes(36))
    assert download_zip(publish(capsys, files)["batch"]).items() >= files.items()
    receipt = publish(capsys, {"0": bytes(36)})
    assert (zip_refusal(receipt), table_of(receipt)) == ("zip-too-large", sorted(FACES))
    with urllib.request.urlopen(receipt["link"]) as answer:
        page = answer.read()
    assert (b"too many duplicate files" in page, b"dataset.zip" in page) == (True, False)
    assert fetch(capsys, receipt)["attachments"] == 10


def test_list_that_understates_an_image_gives_no_zip(capsys, monkeypatch):
    publish(capsys, FACES)
    encode = published_folder.encode_list
    monkeypatch.setattr(
        published_folder, "encode_list", lambda files: encode(file._replace(size_bytes=1) for file in files)
    )
    assert zip_refusal(publish(capsys, FACES)) == "bad-file-list"


def test_wrong_files_from_a_node_are_not_saved(capsys):
    batch = publish(capsys, FACES | {"a.txt": b"true", "large": LARGE})["batch"]

    async def fetch_with(change):
        async with relay(os.environ["FACECHAIN_API"], change) as url, AsyncNodeClient(url) as node:
            return await node.fetch(batch, Path("theirs"))

    with pytest.raises(CheckFailedError, match="file list that does not match"):
        asyncio.run(fetch_with(lambda _, body: body.replace(b" a.txt", b" b.txt")))
    ends = ("attachments/download", sha256(LARGE).hex())
    found = asyncio.run(fetch_with(lambda path, body: body.upper() if path.endswith(ends) else body))
    assert (found.failed.keys(), read_tree("theirs")) == ({"a.txt", "large"}, FACES)


def test_two_fetches_into_one_folder_download_a_large_attachment_once(capsys, monkeypatch):
    link = read_link(publish(capsys, SET | {"large": LARGE})["link"])
    asked = spy(monkeypatch, "attachment_piece")

    async def fetch_twice():
        async with AsyncNodeClient() as node:
            return await asyncio.gather(*(node.fetch(link, Path("theirs")) for _ in range(2)))

    assert [dict(found.failed) for found in asyncio.run(fetch_twice())] == [{}, {}]
    assert read_tree("theirs") == SET | {"large": LARGE}
    assert sum(call[1] == sha256(LARGE) for call in asked) == 3


@pytest.mark.parametrize("is_damaged", [False, True])
def test_large_attachment_continues_in_both_directions(capsys, monkeypatch, is_damaged):
    files = SET | {"large": LARGE}
    expected = [number * PIECE_BYTES for number in (0, 1, 1, 2, *((0, 1, 2) if is_damaged else ()))]
    sent = spy(monkeypatch, "put_attachment_piece", fail_at=2)
    for name in ("FIRST_UPLOAD_BYTES", "UPLOAD_BYTES_MIN"):
        monkeypatch.setattr(f"facechain.client.base.node_requests.{name}", PIECE_BYTES)
    receipt = publish(capsys, files, code=UnreachableError.exit_code)
    assert receipt["objects"]["attachments_failed"]
    if is_damaged:
        next(Path("objects").rglob("*.part")).write_bytes(bytes(PIECE_BYTES))
    assert "PUBLISHED" in said(capsys, "submit", "--resume")
    assert [call[2] for call in sent] == expected
    asked = spy(monkeypatch, "attachment_piece", fail_at=3)
    said(capsys, "fetch", receipt["link"], "--out", "theirs", code=UnreachableError.exit_code)
    if is_damaged:
        next(Path("theirs").glob(".*.part")).write_bytes(bytes(PIECE_BYTES))
    fetch(capsys, receipt)
    assert [call[2] for call in asked[1:]] == expected
    assert read_tree("theirs") == files
    assert download_zip(receipt["batch"])["large"] == LARGE


def test_files_are_on_disk_at_success_and_short_ones_are_replaced(capsys, monkeypatch, tmp_path):
    log, files = SyncLog(tmp_path, monkeypatch), SET | {"large": LARGE}
    receipt = publish(capsys, files)
    assert log.at_risk(tmp_path / "objects") == []
    fetch(capsys, receipt)
    assert log.at_risk(tmp_path / "theirs") == []
    for name in ("README.md", "ann/1.jpg"):
        for path in (Path("theirs", name), next(Path("objects").rglob(sha256(SET[name]).hex()))):
            before = path.stat()
            os.truncate(path, 3)
            os.utime(path, ns=(before.st_atime_ns, before.st_mtime_ns))
        said(capsys, "submit", "--resume")
        fetch(capsys, receipt)
        assert read_tree("theirs") == files


def test_erasing_one_image_leaves_the_rest_until_the_attachments_are_erased(capsys):
    receipt = publish(capsys, SET | {"ann/same.png": SET["bob/1.png"], "masks/same.png": SET["bob/1.png"]})
    fetch(capsys, receipt)
    assert f"facechain erase {receipt['batch']} --attachments" in said(
        capsys, "erase", "ours/bob/1.png", "--yes", *SIGNED
    )
    assert fetch(capsys, receipt)["erased"] == ["ann/same.png", "bob/1.png"]
    assert read_tree("theirs") | {"bob/1.png": SET["bob/1.png"]} == SET
    assert not Path("theirs/bob").exists()
    assert download_zip(receipt["batch"]) == read_tree("theirs", with_own=True)

    assert "another key" in said(
        capsys, "erase", receipt["link"], "--attachments", "--key", "stranger", code=5
    )
    said(capsys, "erase", receipt["link"], "--attachments", *SIGNED)
    result = fetch(capsys, receipt, "later")
    assert (result["images"], "file list was erased" in result["warnings"][0]) == (2, True)
    assert download_zip(receipt["batch"]).keys() == read_tree("later").keys()
    for folder in ("theirs", "later"):
        said(capsys, "audit", folder)


def test_copy_of_a_fetched_folder_keeps_an_erased_image_and_none_is_uploaded_again(capsys, monkeypatch):
    fetch(capsys, receipt := publish(capsys))
    shutil.copytree("theirs", "copy")
    said(capsys, "erase", "ours/bob/1.png", *SIGNED)
    fetch(capsys, receipt, "copy")
    assert read_tree("copy") == SET
    uploads = spy(monkeypatch, "put_attachments")
    assert "bob/1.png" in publish(capsys, SET, "--attach", "bob")["warnings"][0]
    assert not any(SET["bob/1.png"] in files for _, files in uploads)


def test_erased_attachments_do_not_return_with_a_lost_batch(capsys, monkeypatch, tmp_path):
    receipt = publish(capsys)
    said(capsys, "erase", receipt["link"], "--attachments", *SIGNED)
    restored = serve(monkeypatch, tmp_path / "restored")
    try:
        restored.node.blocks_after_submit = 1
        said(capsys, "submit", "--resume")
        assert sorted(read_tree("restored").values()) == sorted(FACES.values())
        assert "file list was erased" in said(capsys, "fetch", receipt["batch"])
    finally:
        restored.__exit__(None, None, None)


def test_later_submission_without_the_option_uploads_no_attachment(capsys):
    publish(capsys, FACES | {"notes": b"private"}, "--no-objects")
    assert output(capsys, *SUBMIT)["folder"] is None
    assert b"private" not in read_tree("objects").values()


def test_names_of_one_file_do_not_overwrite_each_other():
    """The hard link makes two names mean one file, as a file system does that ignores case."""
    tree = TreeWriter(Path(), 10**12, FileList.of(list_of({}, {"a": b"1", "A": b"12"})))
    assert tree.write("a", b"1")
    os.link("a", "A")
    assert (tree.write("A", b"12"), Path("A").read_bytes()) == (False, b"1")


def test_list_of_several_pieces_travels_and_cannot_fill_the_disk(capsys, monkeypatch):
    encode = published_folder.encode_list
    more = b"".join(b"attachment %b %d z/%05d\n" % (b"0" * 64, 2**31, number) for number in range(45_000))
    assert len(more) > PIECE_BYTES
    monkeypatch.setattr(published_folder, "encode_list", lambda files: encode(files) + more)
    link = publish(capsys, FACES, "--no-objects")["link"]
    assert "attachments need 96,636,764,160,000 bytes" in said(capsys, "fetch", link, "--out", "ours", code=5)


def test_node_without_the_list_gives_numbered_images_and_says_so(capsys):
    receipt = publish(capsys)
    shutil.rmtree("objects/labels")
    result = fetch(capsys, receipt, code=1)
    assert (result["images"], result["missing_attachments"]) == (3, ["facechain.files"])
    publish(capsys)
    assert "fetch into a new folder" in fetch(capsys, receipt, code=1)["warnings"][0]


def test_mistakes_are_refused_before_anything_is_signed(capsys, data_dir):
    key = (data_dir / "keys/sam.pem").read_bytes()
    for files, options, text in (
        *(
            ({}, [option], "cannot be used for a private")
            for option in ("--private", "--unpublished", "--encrypt")
        ),
        ({"a.gif": b"GIF89a"}, [], "with --attach"),
        ({}, ["--attach", "typo"], "'typo' does not match"),
        ({}, ["--terms", "a\nb"], "single line"),
        ({"notes/a.txt": key}, ["--skip-damaged"], "notes/a.txt (it contains a private key"),
        ({"more.zip": zipped(FACES)}, [], "more.zip (it contains images"),
        ({"a\\b.txt": b""}, [], "backslash"),
    ):
        write_tree("ours", FACES | files)
        assert text in said(capsys, *SUBMIT, "--publish-folder", *options, code=3)
        shutil.rmtree("ours")
    produced(Path("ours"))
    for options in (["--publish-folder"], ["--terms", "CC0"]):
        assert "facechain produce" in said(capsys, *SUBMIT, *options, code=3)
    assert "requires --publish-folder" in said(capsys, *SUBMIT, "--attach", "images", code=3)
    assert not (data_dir / "outbox").exists()


def test_names_that_other_systems_lack_are_named_and_kept(capsys):
    files = FACES | {
        "ann/1.JPG": image(8),
        "aux.txt": b"1",
        "stage.json": b"{}",
        "why?/a": b"2",
        "\xe9": b"3",
        "e\u0301": b"4",
    }
    Path("ours/nobody").mkdir(parents=True)
    receipt = publish(capsys, files)
    named = [text.rpartition(": ")[2] for text in receipt["warnings"]]
    assert named == ["aux.txt, why?", "ann/1.JPG, ann/1.jpg, e\u0301, \xe9", "nobody"]
    fetch(capsys, receipt)
    assert read_tree("theirs") == files


def test_terms_alone_publish_no_names_and_cannot_be_changed(capsys, data_dir):
    write_tree("ours", FACES)
    receipt = output(capsys, *SUBMIT, "--terms", "CC0")
    assert fetch(capsys, receipt)["terms"] == "CC0"
    assert not any(b"ann/" in data for data in read_tree("theirs").values())
    assert "different terms" in said(capsys, *SUBMIT, "--terms", "mine", code=3)
    shutil.rmtree(data_dir / "outbox")
    assert "different terms" in said(capsys, *SUBMIT, "--terms", "mine", code=3)
    assert not (data_dir / "outbox").exists()
    assert output(capsys, *SUBMIT, "--terms", "CC0")["link"] == receipt["link"]


def test_python_client_publishes_a_zip():
    Path("ours.zip").write_bytes(zipped(SET))
    options = {"publish_folder": True, "attach": ["masks/*.png"], "terms": "CC0"}
    with NodeClient() as node:
        receipt = node.submit(Path("ours.zip"), key=SUBMITTER, wait=1, **options)
        assert node.dry_run(Path("ours.zip"), **options).folder == receipt.folder
        folder = node.fetch(receipt.batch).path
        assert (node.fetch(receipt.batch).path, read_tree(folder)) == (folder, SET)
        assert node.audit_batch(folder).attachments == 6
        node.erase_attachments(receipt.batch, key=SUBMITTER, wait=1)
        assert node.fetch(receipt.batch, Path("later")).attachments is None


@pytest.mark.parametrize("table", [{}, {"metadata.jsonl": b'{"file_name": "ann/1.jpg", "age": 3}\n'}])
def test_loaders_read_the_copy_as_the_original(capsys, monkeypatch, tmp_path, table):
    import datasets
    from torchvision.datasets import ImageFolder

    def loaded(name):
        rows = datasets.load_dataset(str(tmp_path / name), split="train", cache_dir=str(tmp_path / "cache"))
        classes = ImageFolder(name)
        pixels = [(picture.tobytes(), label) for picture, label in classes]
        return (
            classes.classes,
            pixels,
            rows.features,
            [row | {"image": row["image"].tobytes()} for row in rows],
        )

    monkeypatch.setattr(datasets.config, "HF_HUB_OFFLINE", True)
    fetch(capsys, publish(capsys, FACES | table))
    assert loaded("theirs") == loaded("ours")
