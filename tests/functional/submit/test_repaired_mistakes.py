"""A false claim can be ended without losing the file, and a stranger's registration takes no attachment."""

import re
import shlex
from itertools import count
from pathlib import Path

import pytest

from facechain.cli.main import run
from facechain.client.base.low_level_client import NodeApi
from facechain.client.base.node_requests import NodeRefused
from facechain.node.image_store.storage.operator_hidden import HiddenImages
from facechain.node.keys.keystore import Keystore
from facechain.system.data_dir import DataDir
from support.chain import PRODUCER
from support.commands import failure, output
from support.folder_trees import download_zip, image, read_tree, write_tree, zipped

FACES = {"fake/0.png": image(0), "fake/1.png": image(1)}
SET = FACES | {"real/a/0.png": image(5), "real/b/0.png": image(6), "fake/logo.png": image(7)}
SIGNED = ("--key", "sam", "--wait", "1")
PUBLISH = ("submit", "--batch", "ours", "--publish-folder", *SIGNED)
CORRECTED = (*PUBLISH, "--attach", "real", "--attach", "logo.png")
SHARED_DIRECTORY = ("--disclose", "withheld")
"""The other key submits from the same data directory, so its private batch counts as the author's."""


@pytest.fixture(autouse=True)
def _in_a_folder(image_node, tmp_path, monkeypatch, data_dir):
    monkeypatch.chdir(tmp_path)
    write_tree("ours", SET)
    Keystore(data_dir / "keys").add("other", PRODUCER, None)


def result_of(capsys, path):
    run(["audit", path, "--json"])
    return re.search(r'"result": "(.*?)"', capsys.readouterr().out)[1]


def test_printed_command_ends_the_claim_and_leaves_the_version_whole(capsys):
    second = output(capsys, *CORRECTED, "--replaces", output(capsys, *PUBLISH, "--register", "*")["link"])
    command = shlex.split(re.search("`facechain (.*)`", second["likely_mistakes"][0])[1])
    assert command[:4] == ["retract", "ours/fake/logo.png", "ours/real", "--keep-attached"]
    assert len(output(capsys, *command)["statements"]) == 3
    assert [result_of(capsys, f"ours/{name}") for name in SET] == ["verified"] * 2 + ["withdrawn"] * 3
    output(capsys, "fetch", second["link"], "--out", "theirs")
    assert read_tree("theirs") == SET
    assert SET.items() <= download_zip(second["batch"]).items()
    code, error = failure(capsys, *command)
    assert (code, "already been withdrawn" in error) == (1, True)


def test_version_after_the_withdrawal_may_attach_the_file_but_a_stranger_may_not(capsys):
    first = output(capsys, *PUBLISH, "--register", "*")["link"]
    output(
        capsys, "retract", "ours/real", "ours/fake/logo.png", "--keep-attached", "--reason", "real", *SIGNED
    )
    second = output(capsys, *CORRECTED, "--replaces", first)
    assert second["warnings"] == second["likely_mistakes"] == []
    output(capsys, "fetch", second["link"], "--out", "theirs")
    theirs = output(capsys, *CORRECTED, "--key", "other")
    assert len(output(capsys, "fetch", theirs["link"], "--out", "copy", code=1)["missing_attachments"]) == 3


@pytest.mark.parametrize("later", [("retract", "--reason", "a person", "--yes"), ("erase", "--yes")])
def test_any_other_withdrawal_or_erasure_stops_the_file(capsys, later):
    second = output(capsys, *CORRECTED, "--replaces", output(capsys, *PUBLISH, "--register", "*")["link"])
    output(capsys, "retract", "ours/fake/logo.png", "--keep-attached", "--reason", "a logo", *SIGNED)
    assert run(["audit", "ours/fake/logo.png"]) == 7
    assert capsys.readouterr().out.splitlines()[0].endswith("withdrawn by its author: a logo")
    assert run([*later, "ours/fake/logo.png", *SIGNED]) == 0
    assert "would lose 1 of its attachments" in " ".join(capsys.readouterr().err.split())
    found = output(capsys, "fetch", second["link"], "--out", "theirs", code=1)
    assert found["missing_attachments"] == ["fake/logo.png"]


def test_private_registration_by_another_key_takes_nothing_and_is_told_so(capsys):
    first = output(capsys, *CORRECTED)["link"]
    theirs = output(capsys, "submit", "--batch", "ours/real", "--private", "--key", "other", "--wait", "1")
    assert "already public as attachments" in theirs["warnings"][0]
    write_tree("ours", {"README.md": b"Faces"})
    for number, link in enumerate(
        (first, output(capsys, *CORRECTED, *SHARED_DIRECTORY, "--replaces", first)["link"])
    ):
        output(capsys, "fetch", link, "--out", f"copy-{number}")


@pytest.mark.parametrize("name", ["staff.csv", "real/a/0.png"])
def test_operator_hides_one_attachment_and_shows_it_again(image_node, capsys, data_dir, name):
    image_node.server._context.objects._hidden = HiddenImages(DataDir(root=data_dir).hidden_pictures)
    write_tree("ours", {"staff.csv": b"salaries"})
    link = output(capsys, *CORRECTED)["link"]
    assert run(["node", "picture", "hide", f"ours/{name}"]) == 0
    assert output(capsys, "fetch", link, "--out", "theirs", code=1)["missing_attachments"] == [name]
    assert run(["node", "picture", "show", f"ours/{name}"]) == 0
    output(capsys, "fetch", link, "--out", "theirs")


def test_plain_withdrawal_of_a_folder_stops_the_files_that_were_kept(capsys):
    second = output(capsys, *CORRECTED, "--replaces", output(capsys, *PUBLISH, "--register", "*")["link"])
    output(capsys, "retract", "ours/real", "--keep-attached", "--reason", "photographs", *SIGNED)
    command = ("retract", "ours/real", "--reason", "a person", "--yes", *SIGNED)
    assert len(output(capsys, *command)["statements"]) == 2
    found = output(capsys, "fetch", second["link"], "--out", "theirs", code=1)
    assert found["missing_attachments"] == ["real/a/0.png", "real/b/0.png"]
    assert "already been withdrawn" in failure(capsys, *command)[1]


@pytest.mark.parametrize(
    "command, lost",
    [
        (("retract", "--force", "--reason", "x"), 2),
        (("retract", "-y", "--reason", "x", "--record", "1"), 1),
        (("erase", "--force"), 2),
    ],
)
def test_batch_that_attaches_the_images_of_a_link_is_named(capsys, command, lost):
    photographs = output(capsys, "submit", "--batch", "ours/real", *SIGNED)["link"]
    folder = output(capsys, *CORRECTED)["batch"]
    assert run([*command, photographs, *SIGNED]) == 0
    assert f"batch {folder} would lose {lost} of its attachments" in " ".join(capsys.readouterr().err.split())


@pytest.mark.parametrize("retry_after_seconds", [0, 10**6])
def test_withdrawal_of_a_folder_waits_for_a_busy_node_or_says_how_far_it_came(
    capsys, monkeypatch, retry_after_seconds
):
    output(capsys, *PUBLISH, "--register", "*")
    calls, submit = count(), NodeApi.submit

    async def refuse_every_other(client, statement):
        if next(calls) % 2:
            raise NodeRefused("rate-limited", "too many statements", retry_after_seconds=retry_after_seconds)
        return await submit(client, statement)

    monkeypatch.setattr(NodeApi, "submit", refuse_every_other)
    command = ("retract", "ours", "--reason", "wrong", *SIGNED)
    if retry_after_seconds:
        assert run(list(command)) == 5
        assert "1 of the 5 withdrawals were sent" in capsys.readouterr().err
    else:
        assert len(output(capsys, *command)["statements"]) == 5


def test_version_by_a_renewed_key_keeps_what_a_stranger_registered_later(capsys):
    first = output(capsys, *CORRECTED)["link"]
    output(capsys, "submit", "--batch", "ours/real", "--private", "--key", "other", "--wait", "1")
    output(capsys, "key", "new", "renewed", "--no-passphrase")
    output(capsys, "key", "rotate", "renewed", *SIGNED)
    second = output(capsys, *CORRECTED, *SHARED_DIRECTORY, "--replaces", first, "--key", "renewed")
    output(capsys, "fetch", second["link"], "--out", "theirs")
    assert read_tree("theirs") == SET


def test_printed_command_spares_a_copy_of_a_face_and_works_for_an_archive(capsys, data_dir):
    files = FACES | {"assets/logo.png": image(7), "assets/sample.png": FACES["fake/0.png"]}
    Path("set.zip").write_bytes(zipped(files))
    submit = ("submit", "--batch", "set.zip", "--publish-folder", *SIGNED, f"--data-dir={data_dir}")
    second = output(
        capsys, *submit, "--register", "fake", "--replaces", output(capsys, *submit, "--yes")["link"]
    )
    advice = re.search("unpack .*set.zip into FOLDER, and run `facechain (.*)`", second["likely_mistakes"][0])
    command = shlex.split(advice[1])
    assert command[-2:] == ["--data-dir", str(data_dir)]
    write_tree("FOLDER", files)
    output(capsys, *command)
    assert [result_of(capsys, f"FOLDER/{name}") for name in files] == [
        "verified",
        "verified",
        "withdrawn",
        "verified",
    ]
