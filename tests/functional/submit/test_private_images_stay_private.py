"""Images that were submitted as private or encrypted do not become more public unless they are disclosed."""

import re
import shlex
import shutil

import pytest

from facechain.client.base.errors import UnreachableError
from facechain.client.submitting.gate import candidate
from facechain.client.submitting.outbox.archive import OutboxArchive
from facechain.client.submitting.outbox.store import Outbox
from support.commands import output
from support.folder_trees import image, write_tree

SIGNED = ("--key", "sam", "--wait", "1")
DISCLOSE = ("--disclose", "withheld")
FACES = {f"a/{number}.png": image(number) for number in range(3)}


def submit(path, *options):
    return "submit", "--batch", path, *SIGNED, *options


def is_refused(text, was="private"):
    return f"submitted as {was}" in " ".join(text.split()) and "--disclose withheld" in text


@pytest.mark.parametrize("option, was", [("--private", "private"), ("--encrypt", "encrypted")])
@pytest.mark.parametrize(
    "again",
    [
        submit("ours"),
        submit("ours/a"),
        submit("ours/a/1.png"),
        submit("saved again"),
        submit("ours", "--unpublished"),
        submit("ours", "--publish-folder"),
        ("produce", "--images", "ours", "--model", "ours", "--clusters", "1", "--out", "batch", *SIGNED),
    ],
    ids=["same", "subfolder", "one file", "other format", "unpublished", "folder", "produce"],
)
def test_private_images_are_found_under_any_path(option, was, again, typed):
    write_tree("ours", FACES)
    write_tree("saved again", {"x.tiff": image(2, kind="TIFF"), "y.tiff": image(9, kind="TIFF")})
    typed(*submit("ours", option))
    assert is_refused(typed(*again, code=5, is_piped=True), was)


def test_a_produced_batch_keeps_its_seed_and_the_printed_command_keeps_it_private(typed, capsys):
    output(capsys, "produce", "--generator", "portraits", "--count", "1", "--out", "batch", "--no-submit")
    typed(*submit("batch", "--private"))
    text = typed(*submit("batch"), code=5)
    assert is_refused(typed(*submit("batch/images"), code=5))
    command = shlex.split(re.search(r"run\s+`facechain (.*)`", text)[1])
    assert output(capsys, *command)["publication"] == "private"


def test_archived_batches_count_and_the_node_remembers_dropped_ones(typed, data_dir, image_node):
    typed(*submit(str(write_tree("ours", FACES)), "--private"))
    outbox = Outbox(data_dir / "outbox")
    archive = OutboxArchive(outbox, image_node.genesis.network_id)
    archive.add(outbox.batches()[0], 1)
    assert is_refused(typed(*submit("ours/a/1.png"), code=5))
    archive.newest_first()[0].drop()
    assert is_refused(typed(*submit("ours/a/1.png"), code=5))


def test_only_what_is_not_public_yet_is_refused_about(typed):
    typed(*submit(str(write_tree("ours", FACES)), "--private"))
    write_tree("some", {"0.png": image(0), "1.png": image(1)})
    typed(*submit("some", "--unpublished", *DISCLOSE))
    assert is_refused(typed(*submit("ours/a/1.png"), code=5))
    typed(*submit("ours/a/1.png", *DISCLOSE))
    assert "warning" not in typed(*submit(str(write_tree("new", {"1.png": image(1), "7.png": image(7)}))))
    assert "ours/a/2.png" in typed(*submit("ours/a", "--unpublished"), code=5)


def test_a_registration_without_files_does_not_make_the_files_public(typed):
    typed(*submit(str(write_tree("ours", FACES)), "--private"))
    typed(*submit("ours/a", "--no-objects", *DISCLOSE))
    assert "[y/N]" not in typed(*submit("ours/a/1.png", "--no-objects"))
    assert is_refused(typed(*submit("ours/a/2.png"), code=5))


def test_private_images_are_refused_even_if_the_search_for_erasures_fails(typed, data_dir, monkeypatch):
    async def fail(*_, **__):
        raise UnreachableError("the connection was lost")

    write_tree("ours", FACES)
    typed(*submit("ours", "--private"))
    shutil.rmtree(data_dir / "outbox")  # so that only the node knows
    monkeypatch.setattr(candidate, "find_erased", fail)
    assert is_refused(typed(*submit("ours/a/1.png"), code=5))


def test_a_version_that_cannot_be_private_is_still_refused_with_advice(typed, capsys):
    first = output(capsys, *submit(str(write_tree("ours", FACES)), "--private"))
    write_tree("next", {"7.png": image(7)})
    text = " ".join(typed(*submit("next", "--publish-folder", "--replaces", first["batch"]), code=5).split())
    assert "keep it as private as the earlier version" in text
    assert "--private" not in text


def test_staying_private_is_not_refused(typed):
    typed(*submit(str(write_tree("ours", FACES)), "--private"))
    assert "[y/N]" not in typed(*submit("ours/a/1.png", "--encrypt"))
