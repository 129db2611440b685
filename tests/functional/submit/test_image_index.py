"""Copies of private images are known. The outbox's index keeps up with it, and spares a submission the earlier ones."""

import io
import os
import shutil
import stat
from pathlib import Path

import pytest
from PIL import Image

from facechain.client import NodeClient
from facechain.client.submitting.outbox.batch_index import BatchIndex
from facechain.client.submitting.outbox.store import Outbox, OutboxBatch
from facechain.media.dataset.seed_store import SeedStore
from facechain.media.marks.origin_label import OriginLabel
from facechain.media.marks.source_type_reader import SOURCES
from facechain.media.marks.source_type_writer import with_source
from facechain.media.privacy.image_hashes import hashes_of
from facechain.node.api.auth.named_tokens import Scope, Tokens
from facechain.node.api.auth.token_file import load_or_create_token
from support.chain import SUBMITTER
from support.commands import output
from support.folder_trees import image, write_tree, zipped

SIGNED = ("--key", "sam", "--wait", "1")


def submit(path, *options):
    return ("submit", "--batch", str(path), *SIGNED, *options)


def words(text):
    return " ".join(text.split())


def large_image():
    Image.open(io.BytesIO(image(1))).resize((256, 256), Image.Resampling.BICUBIC).save(
        data := io.BytesIO(), "PNG"
    )
    return data.getvalue()


@pytest.mark.parametrize("index", ["missing", "damaged", "older", "read-only", "unreachable"])
def test_the_index_catches_up_with_an_outbox_that_it_has_not_seen(typed, data_dir, monkeypatch, index):
    file = data_dir / "batch-index.sqlite"
    typed(*submit(write_tree("first", {"a.png": image(1)})))
    older = file.read_bytes()
    typed(*submit(write_tree("secret", {"a.png": image(2)}), "--private"))
    assert stat.S_IMODE(file.stat().st_mode) == 0o600
    file.unlink()
    if index == "unreachable":
        file.symlink_to("/dev/null/unwritable")
    elif index != "missing":
        file.write_bytes(b"damaged" * 1000 if index == "damaged" else older)
    if index == "read-only":  # even for root, since writing needs the lock
        file.with_suffix(".lock").unlink()
        file.with_suffix(".lock").symlink_to("/dev/null/unwritable")
    monkeypatch.setattr("facechain.client.submitting.gate.withheld._Search.ask_node", nothing)
    assert "submitted as private" in words(
        typed(*submit(shutil.copytree("secret", "copy"), "--dry-run"), code=5)
    )
    typed(*submit(write_tree("honest", {"a.png": image(3)}), "--dry-run"))
    if index == "read-only":
        assert file.read_bytes() == older
        assert len(BatchIndex(Outbox(data_dir / "outbox")).with_any(hashes_of(image(1)))) == 1


async def nothing(*_):
    """Stand in for the search at the node, so that only the data directory knows the image."""


def test_a_damaged_memory_passes_nothing_until_it_is_set_aside(typed, data_dir):
    typed(*submit(write_tree("ours", {"a.png": image(1)})))
    (data_dir / "known-images.sqlite").write_bytes(b"damaged" * 1000)
    write_tree("more", {"a.png": image(2)})
    for options in ((), ("--dry-run",)):
        assert "known-images.sqlite.damaged" in typed(*submit("more", *options), code=2)
    (data_dir / "known-images.sqlite").rename(data_dir / "known-images.sqlite.damaged")
    typed(*submit("more"))


@pytest.mark.usefixtures("image_node")
@pytest.mark.parametrize("private", [False, True])
def test_a_submission_neither_lists_the_outbox_nor_reads_a_finished_batch(data_dir, monkeypatch, private):
    with NodeClient() as node:
        for number in range(3):
            node.submit([image(number)], key=SUBMITTER, private=private, wait=1)
        earlier, touched = {*(groups := data_dir / "outbox/groups").iterdir(), groups}, set()
        for owner, name in ((os, "listdir"), (os, "scandir"), (OutboxBatch, "__init__")):
            real = getattr(owner, name)
            monkeypatch.setattr(
                owner, name, lambda *given, real=real: touched.add(str(given[-1])) or real(*given)
            )
        node.submit([image(9)], key=SUBMITTER, private=private, wait=1)
    assert touched
    assert touched.isdisjoint(map(str, earlier))


@pytest.mark.parametrize("first, second", [("ours", "marked"), ("marked", "ours")])
def test_an_erased_image_does_not_come_back_with_or_without_a_watermark(typed, capsys, first, second):
    write_tree("ours", {"a.png": large_image()})
    output(capsys, "certificate", "new", "Example")
    typed("mark", "ours", "--out", "marked", "--watermark")
    typed(*submit(first))
    typed("erase", f"{first}/a.png", *SIGNED, "--yes")
    assert "erased" in typed(*submit(second, "--yes", "--disclose", "withheld"), code=5)


def test_an_unfiltered_label_outlasts_a_watermark(typed, capsys):
    write_tree("faces", {"a.png": OriginLabel.UNFILTERED.written_into(large_image())})
    output(capsys, "certificate", "new", "Example")
    typed("mark", "faces", "--out", "marked", "--watermark", "--disclose", "unfiltered")
    assert "filter" in typed("produce", "--images", "faces", "--model", "made", "--out", "b", *SIGNED, code=5)
    assert "filter" in typed(*submit("marked"), code=5)


def test_a_produced_copy_of_an_encrypted_image_is_refused(typed):
    typed(*submit(write_tree("ours", {"a.png": large_image()}), "--encrypt"))
    typed("produce", "--images", "ours", "--model", "m", "--watermark", "--out", "batch", "--no-submit")
    assert "submitted as encrypted" in words(typed(*submit("batch"), code=5))


@pytest.mark.parametrize("is_from_outbox", [False, True])
def test_a_chart_is_as_private_as_its_images_until_they_are_published(typed, data_dir, is_from_outbox):
    typed("produce", "--generator", "portraits", "--count", "2", "--encrypt", "--out", "batch", *SIGNED)
    if is_from_outbox:
        (data_dir / "batch-index.sqlite").unlink()
        (data_dir / "known-images.sqlite").unlink()
    write_tree(
        "set",
        {"faces/a.png": image(1), "figure.png": Path("batch/clustering/cluster-medoids.png").read_bytes()},
    )
    publish = submit("set", "--publish-folder", "--register", "faces")
    assert "figure.png" in typed(*publish, code=5)
    typed(*submit("batch/images", "--disclose", "withheld", "--yes"))
    typed(*publish)


def test_a_file_that_declares_itself_a_photograph_needs_a_yes(typed):
    write_tree("ours", {"a.png": with_source(image(1), f"{SOURCES}digitalCapture").data, "b.png": image(2)})
    assert "a camera took them" in words(typed(*submit("ours"), code=5))
    typed(*submit("ours", "--publish-folder", "--attach", "a.png"))
    typed(*submit("ours", "--private", "--yes"))


def test_a_script_with_a_secret_of_the_data_directory_is_not_published(typed, data_dir):
    seed, named = bytes(range(100, 132)), Tokens(data_dir / "tokens").add("script", Scope.SUBMIT)
    SeedStore(folder=data_dir / "seeds").keep_private(seed)
    publish = submit("ours", "--publish-folder", "--dry-run")
    for secret in (load_or_create_token(data_dir / "admin-token"), named, seed.hex(), seed.hex().upper()):
        script = f"{'#' * 9000}\nrun --with={secret}\n".encode()
        for data in (script, script.decode().encode("utf-16"), zipped({"a.sh": script})):
            write_tree("ours", {"a.png": image(1), "make": data})
            assert "remove that from the file" in words(typed(*publish, code=3))
    write_tree("ours", {"make": f"run --seed {os.urandom(32).hex()}".encode()})
    typed(*publish)


def test_a_dry_run_states_the_privacy_that_the_images_have(typed, capsys):
    typed(*submit(write_tree("ours", {"a.png": image(1)})))
    assert output(capsys, *submit("ours", "--private", "--dry-run"))["publication"] == "published"
    write_tree("ours", {"b.png": image(2)})
    assert "except for 1 image" in words(typed(*submit("ours", "--private", "--dry-run")))
