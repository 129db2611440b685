"""`submit --upload-only` puts any copy of a batch back on a node, without a key and without signing anything."""

import shutil
from pathlib import Path

import pytest

from facechain.cli.main import run
from facechain.client import NodeClient
from facechain.client.base.errors import RefusedError
from facechain.client.submitting.uploads import copy_upload
from facechain.consensus.base.hashing import sha256
from facechain.media.dataset.attachments import PIECE_BYTES
from facechain.node.keys.keystore import Keystore
from support.chain import PRODUCER
from support.cluster_charts import skip_cluster_files
from support.commands import failure, output
from support.folder_trees import download_zip, image, read_tree, write_tree, zipped
from support.live_folders import contents_in
from support.onnx_generators import write_generator

FACES = {"ann/1.jpg": image(1, kind="JPEG"), "ann/2.png": image(2), "bob/1.png": image(3, side=40)}
"""The two sizes make two parts."""
SET = FACES | {
    "masks/1.png": image(4),
    "ages.csv": b"ann,30\n",
    "points.zip": zipped({"1": b"1"}),
    "empty": b"",
}
SIGNED = ("--key", "sam", "--wait", "1", "--yes")
FOLDER = ("--publish-folder", "--attach", "masks")


@pytest.fixture(autouse=True)
def _in_a_folder(image_node, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


@pytest.fixture
def upload(image_node, capsys):
    """Return a function that uploads a copy from a data directory without keys, and checks that nothing is signed."""

    def command(copy, *options, code=0, data_dir="nobody"):
        height = len(image_node.node.chain.tree.active)
        arguments = (
            "submit",
            "--batch",
            str(copy),
            "--upload-only",
            "--data-dir",
            data_dir,
            "--yes",
            *options,
        )
        result = output(capsys, *arguments, code=code)
        assert (len(image_node.node.chain.tree.active), image_node.waiting()) == (height, [])
        return result

    return command


def publish(capsys, files=SET, *options, folder="ours"):
    return output(capsys, "submit", "--batch", str(write_tree(folder, files)), *SIGNED, *options)


def stored():
    return contents_in("objects", "??/*") | contents_in("objects", "labels/*/*")


def lose_files():
    before = stored()
    for path in before:
        path.unlink()
    return before


def counts(result):
    (batch,) = result["batches"]
    return batch["uploaded"], batch["held"], batch["lacking"]


@pytest.mark.parametrize("options", [(), FOLDER], ids=["plain", "folder"])
def test_every_form_of_copy_restores_the_link(capsys, upload, options):
    receipt = publish(capsys, SET, *options)
    output(capsys, "fetch", receipt["link"], "--out", "fetched")
    Path("dataset.zip").write_bytes(zipped(download_zip(receipt["batch"])))
    Path("ours.zip").write_bytes(zipped({f"top/{name}": data for name, data in SET.items()}))
    for copy in ("fetched", "dataset.zip", "ours", "ours.zip"):
        before = lose_files()
        result = upload(copy)
        assert (result["batches"][0]["link"], counts(result)) == (receipt["link"], (len(before), 0, []))
        assert stored() == before
    assert counts(upload("ours")) == (0, len(before), [])
    assert read_tree("ours", with_own=True) == SET


def test_dry_run_and_first_command_with_its_options(capsys, upload):
    receipt = publish(capsys, SET | {"large.bin": bytes(PIECE_BYTES + 1)}, *FOLDER, "--title", "Faces")
    before = lose_files()
    assert (counts(upload("ours", "--dry-run")), stored()) == ((len(before), 0, []), {})
    assert run(["submit", "--batch", "ours", *SIGNED, *FOLDER, "--title", "Other", "--upload-only"]) == 0
    out, err = capsys.readouterr()
    assert (out.split()[0], out.split()[-1], "--title" in err) == ("UPLOADED:", receipt["link"], True)
    assert stored() == before


def test_list_is_written_again_despite_skipped_and_equal_files(capsys, upload):
    files = SET | {"a-previews/2.png": image(2), "broken.png": image(5)[:60]}
    publish(capsys, files, *FOLDER, "--attach", "a-previews", "--skip-damaged")
    before = lose_files()
    upload("ours")
    assert stored() == before


def test_images_in_inner_archives_and_a_single_image(capsys, upload):
    publish(capsys, {"shard.zip": zipped(FACES)})
    output(capsys, "submit", "--batch", str(write_tree("one", {"1.png": image(7)}) / "1.png"), *SIGNED)
    before = lose_files()
    assert [counts(upload(copy))[0] for copy in ("ours", "one/1.png")] == [3, 1]
    assert stored() == before


def test_labels_and_model_return_and_a_copy_without_the_model_is_incomplete(capsys, upload, monkeypatch):
    skip_cluster_files(monkeypatch)
    write_generator(Path("own.onnx"))
    options = (
        "--generator",
        "own.onnx",
        "--count",
        "2",
        "--publish-model",
        "--expression",
        "--publish-labels",
    )
    link = output(capsys, "produce", *options, "--out", "made", *SIGNED)["receipt"]["link"]
    output(capsys, "fetch", link, "--out", "fetched")
    labels = Path("fetched/published-labels.json")
    labels.write_bytes(labels.read_bytes().replace(b"\n", b"\r\n"))
    before = lose_files()
    assert counts(upload("fetched", code=1)) == (3, 0, ["generator.onnx"])
    assert counts(upload("made")) == (1, 3, [])
    assert stored() == before


@pytest.mark.parametrize("removal", [("erase", "--yes"), ("retract", "--reason", "blurred", "--yes")])
def test_second_version_returns_without_its_removed_image(capsys, upload, removal):
    first = publish(capsys, SET, *FOLDER)
    changed = SET | {"ages.csv": b"ann,31\n"}
    second = publish(capsys, changed, *FOLDER, "--replaces", first["link"])
    output(capsys, *removal, "ours/ann/2.png", *SIGNED)
    lose_files()
    result = upload("ours")
    assert [(item["link"], item["gone"]) for item in result["batches"]] == [
        (second["link"], ["1 of the images (erased or withdrawn)"])
    ]
    assert [(item["link"], item["lacking"]) for item in result["others"]] == [
        (first["link"], ["facechain.files"])
    ]
    output(capsys, "fetch", second["link"], "--out", "theirs")
    assert read_tree("theirs") == {name: data for name, data in changed.items() if name != "ann/2.png"}


def test_changed_folder_is_incomplete_and_gives_what_it_can(capsys, upload, data_dir):
    publish(capsys, SET, *FOLDER)
    write_tree("ours", {"ages.csv": b"private"})
    Path("ours/bob/1.png").unlink()
    lose_files()
    lost_image = f"image {sha256(FACES['bob/1.png']).hex()}"
    assert counts(upload("ours", code=1)) == (2, 0, ["facechain.files", lost_image])
    assert counts(upload("ours", code=1, data_dir=str(data_dir))) == (3, 2, ["bob/1.png", "ages.csv"])
    assert b"private" not in stored().values()


def test_erased_attachments_reach_neither_their_batch_nor_a_strangers(capsys, upload, data_dir):
    receipt = publish(capsys, SET, *FOLDER)
    output(capsys, "erase", receipt["link"], "--attachments", *SIGNED)
    Keystore(data_dir / "keys").add("other", PRODUCER, None)
    output(
        capsys,
        "submit",
        "--batch",
        "ours",
        *FOLDER,
        "--no-objects",
        "--disclose",
        "withheld",
        "--key",
        "other",
        "--wait",
        "1",
    )
    lose_files()
    result = upload("ours")
    assert result["batches"][0]["gone"] == ["the file list with its attachments (erased)"]
    assert "belongs to another key" in result["warnings"][0]
    assert set(stored().values()) == set(FACES.values())


def test_withdrawn_batch_gets_nothing(capsys, upload):
    output(capsys, "retract", publish(capsys, SET, *FOLDER)["link"], "--reason", "wrong", *SIGNED)
    lose_files()
    assert (upload("ours", code=7)["complete"], stored()) == (False, {})


def test_unknown_and_unpublished_images_are_refused(capsys, monkeypatch):
    command = ("submit", "--batch", str(write_tree("ours", FACES)), "--upload-only")
    code, error = failure(capsys, *command)
    assert (code, "leave out --upload-only" in error) == (1, True)
    publish(capsys, FACES, "--unpublished")
    code, error = failure(capsys, *command)
    assert (code, "is unpublished" in error, stored()) == (5, True, {})
    for option in ("--resume", "--encrypt"):
        assert failure(capsys, *command, option)[0] == 3
    monkeypatch.delenv("FACECHAIN_API_TOKEN")
    assert "token" in failure(capsys, *command)[1]


def test_python_client_uploads_what_was_kept_back(capsys, data_dir):
    receipt = publish(capsys, SET, *FOLDER, "--no-objects")
    shutil.rmtree(data_dir)
    with NodeClient() as node:
        with pytest.raises(RefusedError, match="yes=True"):
            node.upload(Path("ours"))
        (batch,) = node.upload(Path("ours"), yes=True).batches
    assert (batch.link, batch.uploaded, batch.held) == (receipt["link"], 6, 1)


@pytest.mark.parametrize(
    "options", [(), ("--publish-folder", "--attach", "ann")], ids=["registered", "attached"]
)
def test_private_images_are_not_sent_for_a_strangers_batch(capsys, upload, data_dir, monkeypatch, options):
    publish(capsys, FACES, "--private")
    Keystore(data_dir / "keys").add("other", PRODUCER, None)
    publish(
        capsys, {"public.png": image(9)}, *options, "--no-objects", "--key", "other", "--disclose", "withheld"
    )
    sent, read, send = [], copy_upload.HashedCopy.read_images, copy_upload.send_attachments

    def note_images(copy, names):
        sent.extend(names.values())
        return read(copy, names)

    def note_attachments(client, batch, files, *rest):
        sent.extend(file.path for file in files)
        return send(client, batch, files, *rest)

    monkeypatch.setattr(copy_upload.HashedCopy, "read_images", note_images)
    monkeypatch.setattr(copy_upload, "send_attachments", note_attachments)
    assert "registered first as private or unpublished" in upload("ours")["batches"][0]["gone"][0]
    assert [Path(name).name for name in sent] == ["public.png"]


def test_new_version_gets_back_the_masks_that_a_stranger_registered_later(capsys, upload, data_dir):
    first = publish(capsys, SET, *FOLDER)["link"]
    Keystore(data_dir / "keys").add("other", PRODUCER, None)
    output(capsys, "submit", "--batch", "ours/masks", "--private", "--key", "other", "--wait", "1")
    second = publish(capsys, {"README.md": b"Faces"}, *FOLDER, "--replaces", first, "--disclose", "withheld")[
        "link"
    ]
    lose_files()
    assert upload("ours")["batches"][0]["gone"] == []
    output(capsys, "fetch", second, "--out", "theirs")
    assert read_tree("theirs") == read_tree("ours")


@pytest.mark.parametrize("has_outbox", [True, False])
def test_files_that_were_kept_back_need_a_yes_and_their_list_does_not(capsys, upload, data_dir, has_outbox):
    publish(capsys, SET, *FOLDER, "--no-objects")
    only_list, folder = lose_files(), str(data_dir) if has_outbox else "nobody"
    command = ["submit", "--batch", "ours", "--upload-only", "--data-dir", folder]
    assert (run(command), stored()) == (5, {})
    assert "makes 6 of its files public" in capsys.readouterr().err
    assert (run([*command, "--no-objects"]), stored()) == (0, only_list)
    assert "the node has the file list" in capsys.readouterr().out
    assert (run([*command, "--yes"]), len(stored())) == (0, 7)
    assert capsys.readouterr().err.count("warning") == 1
    assert upload("ours", data_dir=folder)["warnings"] == []


def test_repair_of_one_set_leaves_another_that_was_kept_back(capsys, upload, data_dir):
    publish(capsys, FACES, "--publish-folder", "--no-objects", folder="gated")
    publish(capsys, SET, *FOLDER)
    lose_files()
    result = upload("ours", data_dir=str(data_dir))
    assert (result["others"], result["warnings"]) == ([], [])


def test_batch_without_a_list_has_nothing_to_upload_with_no_objects(capsys):
    publish(capsys, FACES, "--no-objects")
    code, error = failure(capsys, "submit", "--batch", "ours", "--upload-only", "--no-objects")
    assert (code, "has none" in error, stored()) == (3, True, {})


def test_script_is_refused_also_if_a_sample_is_public(capsys):
    publish(capsys, {"1.png": FACES["ann/2.png"]}, folder="sample")
    publish(capsys, FACES, "--no-objects")
    assert run(["submit", "--batch", "ours", "--upload-only", "--data-dir", "nobody", "--json"]) == 5
    assert "makes 2 of its files public" in capsys.readouterr().err
