"""`verify` says "Unchanged" only of the folder that the link's author signed, and names what it did not check."""

import json
import shutil
import tarfile
import zipfile
from dataclasses import replace
from pathlib import Path

import pytest

from facechain.cli.main import run
from facechain.client import CheckFailedError, read_link, verify_data_set
from facechain.client.auditing.data_set.expected_batch import ExpectedBatch
from facechain.consensus.base.hashing import sha256
from facechain.node.keys.keystore import Keystore
from support.chain import PRODUCER
from support.commands import output
from support.folder_trees import image, write_tree, zipped
from support.portrait_batches import checkpoint

SET = {"ann/1.png": image(1), "bob/1.png": image(2), "LICENSE": b"For research.", "ages.csv": b"ann,30\n"}


def publish(capsys, folder, files, *options):
    write_tree(folder, files)
    return output(capsys, "submit", "--batch", folder, "--publish-folder", "--wait", "1", *options)["link"]


@pytest.fixture
def link(image_node, capsys, tmp_path, monkeypatch):
    """The link of a published folder, which is fetched into `set`."""
    monkeypatch.chdir(tmp_path)
    found = publish(capsys, "ours", SET, "--key", "sam")
    checkpoint(image_node)
    output(capsys, "fetch", found, "--out", "set")
    return found


def said(capsys, *arguments, code=0):
    found = run(list(arguments))
    text = " ".join(" ".join(capsys.readouterr()).split())
    assert found == code, text
    return text


@pytest.mark.parametrize("is_version", [False, True])
def test_another_batch_than_the_links_is_named_first_or_fails(link, capsys, data_dir, is_version):
    Keystore(data_dir / "keys").add("other", PRODUCER, None)
    options = ("--key", "sam", "--replaces", link) if is_version else ("--key", "other")
    other = publish(capsys, "changed", SET | {"LICENSE": b"Public domain."}, *options)
    output(capsys, "fetch", other, "--out", "copy")
    caution = f"copy is not the linked batch {read_link(link).batch.hex()[:12]}"
    for command in ("verify", "audit"):
        text = said(capsys, command, "copy", "--trust-network", link, code=2 if is_version else 0)
        assert text.startswith(f"{'error' if is_version else 'Caution'}: {caution}")
        assert ("as version 2" in text) == is_version
        assert is_version or f"registered by key {PRODUCER.public.hex()}" in text
        assert "Caution" not in said(capsys, command, "set", "--trust-network", link)
    assert caution in said(capsys, "verify", "copy", "--batch", link, code=2)
    said(capsys, "verify", "copy/ann", "copy/facechain.fcproof", "--batch", link, code=2)
    said(capsys, "verify", "copy", "set/facechain.fcproof", "--batch", link, code=2)
    with pytest.raises(CheckFailedError, match="not the linked batch"):
        verify_data_set(Path("copy"), batch=read_link(link), data_dir=data_dir)


@pytest.mark.parametrize("title, code", [("our  faces", 2), ("Other faces", 0)])
def test_a_batch_with_the_linked_ones_title_does_not_pass_for_it(
    image_node, link, capsys, *, silent, title, code
):
    ours = publish(capsys, "titled", {"1.png": image(5)}, "--key", "sam", "--title", "Our faces")
    other = publish(capsys, "other", {"1.png": image(6)}, "--key", "sam", "--title", title)
    output(capsys, "fetch", other, "--out", "copy")
    online = said(capsys, "verify", "copy", "--trust-network", ours, code=code)
    assert "not the linked batch" in online
    if code:
        said(capsys, "verify", "copy", *online.split()[-2:])
    offline = said(capsys, "verify", "copy", "--trust-network", ours.replace(image_node.url, silent))
    assert "not the linked batch" in offline
    assert "titles were not compared" in offline


def test_batch_alone_is_a_trust_anchor_but_gives_way_to_a_named_network(link, capsys):
    stranger = ("verify", "set", "--batch", link, "--data-dir", "stranger")
    text = said(capsys, *stranger)
    assert ("Unchanged" in text, "taken from the link" in text) == (True, True)
    said(capsys, *stranger, "--trust-network", "ab" * 32, code=2)


@pytest.mark.parametrize(
    "names", [("files",), ("files", "registration"), ("files", "registration", "sha256")]
)
def test_folder_without_its_list_passes_only_as_a_subset(link, capsys, names):
    write_tree("set", {"LICENSE": b"Public domain."})
    for name in names:
        Path(f"set/facechain.{name}").unlink()
    for command in ("verify", "audit"):
        said(capsys, command, "set", code=2)
    assert "the author's file list is missing" in said(capsys, "verify", "set", "--subset")
    assert "the author's file list is missing" in said(capsys, "verify", "set/ann", "set/facechain.fcproof")


def test_folder_with_only_the_proof_and_the_list_gets_one_answer_from_verify_and_audit(link, capsys):
    for name in ("registration", "sha256"):
        Path(f"set/facechain.{name}").unlink()
    for command in ("verify", "audit"):
        assert "Unchanged" in said(capsys, command, "set")
    write_tree("set", {"LICENSE": b"Public domain."})
    for command in ("verify", "audit"):
        assert "changed LICENSE" in said(capsys, command, "set", code=2)


def test_list_is_not_called_missing_if_the_node_lacks_the_batch(link, capsys):
    registration = Path("set/facechain.registration")
    named = json.loads(registration.read_text())
    registration.write_text(registration.read_text().replace(named["batch"], "ab" * 32))
    text = said(capsys, "audit", "set", code=1)
    assert ("not on this node's chain" in text, "facechain.files, is missing" in text) == (True, False)


@pytest.mark.parametrize(
    "name, shown, is_unchanged",
    [
        ("recycler/more.zip", "recycler", False),
        ("__MACOSX/ages.csv", "__MACOSX", False),
        ("ann/.labels.csv", "ann/.labels.csv", False),
        (".gitattributes", ".gitattributes", True),
        ("__MACOSX/._ages.csv", None, True),
        ("ann/.DS_Store", None, True),
    ],
)
def test_only_junk_files_are_passed_over_in_silence(link, capsys, name, shown, is_unchanged):
    write_tree("set", {name: zipped({"1.png": image(3)})})
    text = said(capsys, "verify", "set")
    assert (f"Not checked: {shown}." in text) if shown else ("Not checked" not in text)
    assert ("Unchanged" in text) == is_unchanged


@pytest.mark.parametrize(
    "name, fault",
    [("./set/ages.csv", "duplicate name"), ("set//ages.csv", "duplicate name"), ("./set/more.csv", "added")],
)
def test_zip_is_judged_by_the_paths_to_which_it_unpacks(link, capsys, name, fault):
    with zipfile.ZipFile(shutil.make_archive("copy", "zip", ".", "set"), "a") as archive:
        archive.writestr(name, "ann,99\n")
    assert run(["verify", "copy.zip"]) != 0
    assert fault in " ".join(capsys.readouterr())


def test_short_answer_names_the_kinds_of_file_that_it_did_not_compare(link, capsys):
    labels = {f"{number}.cls": b"7" for number in range(4)}
    with tarfile.open("shard.tar", "w") as shard:
        shard.add(write_tree("samples", labels | {"0.png": SET["ann/1.png"]}), ".")
    assert "Not compared: 4 .cls files" in said(capsys, "verify", "shard.tar", "set/facechain.fcproof")


def test_listed_file_whose_record_has_other_pixels_does_not_verify(image_node, capsys, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with monkeypatch.context() as dishonest:
        dishonest.setattr(
            "facechain.client.batch.decode_and_hash.pixel_hash", lambda _: sha256(b"a portrait")
        )
        link = publish(capsys, "ours", {"1.png": image(1)}, "--key", "sam", "--no-objects")
    output(capsys, "fetch", link, "--out", "ours", code=2)
    for command in ("verify", "audit"):
        assert "does not have the registered pixels" in said(capsys, command, "ours", code=2)


def test_batch_that_names_the_links_id_as_its_group_is_another_batch(link, capsys):
    real = verify_data_set(Path("set"), batch=read_link(link)).batches[0].batch
    part = real.parts[0]
    claimed = replace(
        part.provenance, header=replace(part.provenance.header, group=bytes([7]) * 32), stages=()
    )
    forged = replace(real, parts=(replace(part, provenance=claimed),))
    assert not forged.is_version
    assert not ExpectedBatch(link=replace(read_link(link), batch=bytes([7]) * 32), is_required=True).matches(
        forged
    )
