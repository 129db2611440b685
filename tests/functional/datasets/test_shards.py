"""A folder of zip, tar or Parquet shards is published as it is, and checked where its author hosts it."""

import json
import shutil
import urllib.error
import urllib.request
from pathlib import Path

import pytest
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from facechain.cli.main import run
from facechain.client import ClientError
from facechain.client.batch import parallel_hashing, published_folder
from facechain.client.batch.published_folder import read_published_folder
from facechain.media.dataset.attachments import RecordedFile
from facechain.media.dataset.file_list import FileList, ListedFile, encode_list
from support.commands import output
from support.folder_trees import download_zip, image, read_tree, write_tree, zipped
from support.portrait_batches import checkpoint
from support.smuggling import as_parquet, tarred

pytestmark = pytest.mark.usefixtures("mixed_folders")

FACES = [image(number, kind="JPEG" if number % 2 else "PNG") for number in range(6)]
SUBMIT = ("submit", "--batch", "ours", "--publish-folder", "--key", "sam", "--wait", "1")
RECORD_IO = bytes.fromhex("0a23d7ce") + bytes(28) + image(9, kind="JPEG")


def samples(faces):
    """Return files in the layout of a WebDataset."""
    files = {f"{number}.{'png' if b'PNG' in data[:4] else 'jpg'}": data for number, data in enumerate(faces)}
    return files | {f"{number}.cls": b"7" for number in range(len(faces))}


def table(faces):
    return as_parquet([{"image": {"bytes": data, "path": None}, "label": 7} for data in faces])


PACKERS = {
    "a.zip": lambda faces: zipped(samples(faces)),
    "b.tar": lambda faces: tarred(samples(faces)),
    "data/c.parquet": table,
}
SET = {name: pack(FACES[2 * at : 2 * at + 2]) for at, (name, pack) in enumerate(PACKERS.items())}
SET |= {"README.md": b"Faces", "b.tar.json": b"{}", "train.rec": RECORD_IO}


@pytest.fixture(autouse=True)
def _in_own_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def said(capsys, *arguments, code=0):
    found = run(list(arguments))
    text = " ".join(" ".join(capsys.readouterr()).split())
    assert found == code, text
    return text


def host(capsys, image_node, files, *options):
    write_tree("ours", files)
    receipt = output(capsys, *SUBMIT, "--no-objects", *options)
    checkpoint(image_node)
    output(capsys, "fetch", receipt["link"], "--out", "ours")
    return receipt


def read(files, **options):
    options = {"skip_damaged": False, "upload": False} | options
    return read_published_folder(write_tree("ours", files), (), lambda *_: None, **options)


def test_hosted_folder_its_archive_and_one_shard_verify(image_node, capsys):
    receipt = host(capsys, image_node, SET)
    assert (read_tree("ours"), receipt["folder"]["shards"]) == (SET, 4)
    assert any("not opened" in text and "train.rec" in text for text in receipt["warnings"])
    assert output(capsys, *SUBMIT, "--no-objects")["link"] == receipt["link"]
    for command, form in (
        ("audit", "ours"),
        ("verify", "ours"),
        ("verify", shutil.make_archive("all", "zip", ".", "ours")),
    ):
        text = said(capsys, command, form)
        assert all(
            part in text for part in ("6 images", "Unchanged", "4 shards", "without being opened: train.rec")
        )
    for name in PACKERS:
        text = said(capsys, "verify", f"ours/{name}", "--batch", receipt["link"], "--data-dir", "stranger")
        assert ("1 shard has the contents" in text, "Unchanged" in text) == (True, False)
    assert (
        json.loads(Path("ours/facechain.registration").read_text())["format"]
        == "facechain-registration-shards-1"
    )
    Path("taken.jpg").write_bytes(FACES[5])
    assert "VERIFIED" in said(capsys, "audit", "taken.jpg")


def test_every_difference_is_named(image_node, capsys):
    host(capsys, image_node, SET)
    for at, (name, pack) in enumerate(PACKERS.items()):
        write_tree("ours", SET | {name: pack([image(7), FACES[2 * at + 1]])})
        inside = "image/1.png" if "parquet" in name else "0.png"
        assert f"{name}/{inside}" in said(capsys, "verify", "ours", code=2)
        said(capsys, "verify", f"ours/{name}", code=2)
        write_tree("ours", {name: SET[name][:700]})
        assert name in said(capsys, "verify", "ours", code=2)
    for changed in (
        {"b.tar": tarred(samples(FACES[2:4]) | {"0.cls": b"8"})},
        {"train.rec": RECORD_IO + b"1"},
    ):
        write_tree("ours", SET | changed)
        said(capsys, "verify", "ours", code=2)
        said(capsys, "verify", f"ours/{min(changed)}", code=2)
    write_tree("ours", SET)
    Path("ours/data/c.parquet").rename("ours/c.parquet")
    assert "moved from data/c.parquet" in said(capsys, "verify", "ours", code=2)
    assert "4 shards" in said(capsys, "verify", "ours", "--subset")
    Path("ours/c.parquet").unlink()
    text = said(capsys, "verify", "ours", code=1)
    assert all(
        part in text for part in ("1 file is missing", "data/c.parquet", "4 of the 6 registered images")
    )
    assert "3 shards" in said(capsys, "verify", "ours", "--subset")


def test_nothing_brings_a_shard_to_a_node_or_from_one(image_node, capsys):
    receipt = host(capsys, image_node, SET)
    assert "again later" in said(capsys, "fetch", receipt["link"], "--out", "early", code=1)  # for the README
    assert "add --no-objects" in said(capsys, *SUBMIT, code=3)
    assert "do not store shards" in said(capsys, "submit", "--batch", "ours", "--upload-only")
    stored = set(read_tree("objects").values())
    assert stored & {*SET.values(), *FACES} == {b"Faces", b"{}"}
    text = said(capsys, "fetch", receipt["link"], "--out", "theirs", code=1)
    assert ("the author hosts" in text, "again later" in text) == (True, False)
    assert read_tree("theirs").keys() == {"README.md", "b.tar.json"}
    write_tree("theirs", SET)
    assert "Unchanged" in said(capsys, "verify", "theirs")
    output(capsys, "fetch", receipt["link"], "--out", "card", "--only", "README.md")
    loose = write_tree("loose", samples(FACES))
    output(
        capsys, "submit", "--batch", str(loose), "--key", "sam", "--wait", "1"
    )  # the node now has each image
    with pytest.raises(urllib.error.HTTPError) as refused:
        download_zip(receipt["batch"])
    with refused.value as answer:
        assert "its author hosts it" in json.dumps(json.load(answer))
    with urllib.request.urlopen(receipt["link"]) as page:
        html = page.read().decode()
    assert all(part in html for part in ("README.md", "facechain fetch", "except the shards"))


def test_column_of_masks_is_shown_and_can_be_left_unregistered(image_node, capsys):
    rows = [{"image": FACES[at], "mask": image(20 + at)} for at in (0, 2)]
    write_tree("ours", {"a.parquet": as_parquet(rows)})
    plan = output(capsys, *SUBMIT, "--no-objects", "--dry-run")
    assert [group["pattern"] for group in plan["registered"]] == [
        "a.parquet/image/*.png",
        "a.parquet/mask/*.png",
    ]
    assert plan["likely_mistakes"]
    assert host(capsys, image_node, {}, "--register", "image")["images"] == 2
    assert "Not registered: 2 images" in said(capsys, "verify", "ours")


def test_signed_shard_must_hold_its_listed_images(image_node, capsys, monkeypatch):
    other = zipped(samples(FACES[:1]))

    def with_other_shard(files):
        content = RecordedFile.of(other)
        write_tree("ours", {"a.zip": other})
        lie = ListedFile("a.zip", content.digest, content.size_bytes, is_image=False, is_shard=True)
        return encode_list(lie if file.is_shard else file for file in files)

    monkeypatch.setattr(published_folder, "encode_list", with_other_shard)
    host(capsys, image_node, {"a.zip": SET["a.zip"]})
    assert "lacks images that the list has" in said(capsys, "verify", "ours/a.zip", code=2)


def test_folder_without_shards_keeps_the_first_format():
    files = {"1.png": FACES[0], "tables.zip": zipped({"a.csv": b"1"}), "empty.rec": b"notes"}
    assert read(files).file_list == read(files, upload=True).file_list
    assert read(files).file_list.startswith(b"facechain-file-list-1\n")


KEY = Ed25519PrivateKey.generate().private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())


@pytest.mark.parametrize(
    "more, reason",
    [
        ({"key.txt": KEY}, "private key"),
        ({"more.zip": SET["a.zip"]}, "a.tar/more.zip"),
        ({"9.png": b"cut"}, "a.tar/9.png"),
        ({"a\rb.png": FACES[2]}, "control character"),
        ({"batch.json": b'{"format": "facechain-batch-1"}'}, "private labels"),
    ],
)
def test_what_a_folder_must_not_have_is_refused_in_a_shard(more, reason):
    with pytest.raises(ClientError, match=reason):
        read({"a.tar": tarred(samples(FACES[:2]) | more)})


def test_many_shards_give_the_records_of_loose_files_in_worker_processes(monkeypatch):
    faces = [image(number) for number in range(48)]
    loose = read({f"{number:02}.png": data for number, data in enumerate(faces)})
    shutil.rmtree("ours")
    monkeypatch.setattr(parallel_hashing, "PROCESSES", 1)
    monkeypatch.setattr(parallel_hashing, "PROCESSES_FROM", 1)
    packers = [*PACKERS.items(), ("d.tar.gz", lambda some: tarred(samples(some), "w:gz"))] * 12
    packed = read({f"{at:02}/{name}": pack([faces[at]]) for at, (name, pack) in enumerate(packers)})
    assert (packed.records, packed.phashes) == (loose.records, loose.phashes)
    assert FileList.of(packed.file_list).summary().shards == len(faces)


def test_fetch_misses_a_shard_without_registered_images_and_names_one_with_a_withdrawn_image(
    image_node, capsys
):
    link = host(capsys, image_node, {"a.zip": zipped(samples(FACES)), "train.rec": b"records"})["link"]
    Path("ours/train.rec").unlink()
    assert "train.rec" in said(capsys, "fetch", link, "--out", "ours", code=1)
    write_tree("ours", {"train.rec": b"records"})
    output(capsys, "retract", link, "--record", "0", "--reason", "blurred", "--key", "sam", "--wait", "1")
    assert "new version: a.zip" in said(capsys, "fetch", link, "--out", "ours")
    assert Path("ours/a.zip").read_bytes() == zipped(samples(FACES))


def test_fetch_of_a_sample_needs_only_the_shard_that_holds_it(image_node, capsys):
    link = host(capsys, image_node, {name: SET[name] for name in ("a.zip", "b.tar")})["link"]
    outcomes = set()
    for name in ("a.zip", "b.tar"):
        write_tree(f"with-{name}", {name: SET[name]})
        code = run(["fetch", link, "--out", f"with-{name}", "--count", "1"])
        outcomes.add((code, "do not store shards" in " ".join(" ".join(capsys.readouterr()).split())))
    assert outcomes == {(0, False), (1, True)}
