"""From a viewer's key to the content key in the viewer's hands, through a node's real API."""

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from facechain.cli.main import run
from facechain.node.keys.keystore import Keystore
from facechain.node.keys.owner_only_files import create_private_file
from facechain.node.settings.genesis_file import GenesisDocument, write_document
from support.api_thread import ApiThread
from support.chain import ADMIN, PRODUCER, keys, seed
from support.commands import Capture, failure, output
from support.folder_trees import image, write_tree, zipped
from support.submitting import images, serve

(VIEWER,) = keys(1, start=800)
SECRET = seed("content key")


@pytest.fixture
def image_node(monkeypatch: pytest.MonkeyPatch, data_dir: Path) -> Iterator[ApiThread]:
    """A node that seals a block after each submission, under protocol version 2."""
    thread = serve(monkeypatch, version=2)
    write_document(data_dir / "genesis.json", GenesisDocument.of(thread.genesis))
    thread.node.blocks_after_submit = 1
    yield thread
    thread.__exit__(None, None, None)


@pytest.fixture
def ready(image_node: ApiThread, data_dir: Path, tmp_path: Path, capsys: Capture) -> dict[str, Any]:
    """A batch by Sam, its content key in a file, and Vera, who holds role viewer with a view key."""
    keystore = Keystore(data_dir / "keys")
    for name, key in (("admin", ADMIN), ("carol", PRODUCER), ("vera", VIEWER)):
        keystore.add(name, key, None)
    file = tmp_path / "vera.pem"
    assert run(["view", "key", "--out", str(file), "--no-passphrase", "--json"]) == 0
    out, err = capsys.readouterr()
    assert err == (
        f"warning: the viewer's key has no passphrase: anyone who can read {file} can open the images granted to it\n"
    )
    made = json.loads(out)
    granted = ("--encryption-key", made["encryption_key"], "--key", "admin", "--wait", "1")
    output(capsys, "role", "propose", "viewer", "vera", "--grant", *granted)
    receipt = output(capsys, "submit", "--batch", str(images(tmp_path / "images", 2)), "--key", "sam")
    create_private_file(tmp_path / "batch.key", SECRET)
    return {"batch": receipt["batches"][0], "folder": tmp_path}


def grant(ready: dict[str, Any], key: str = "sam", **changes: str) -> list[str]:
    named = {
        "batch": ready["batch"],
        "viewer": "vera",
        "content": str(ready["folder"] / "batch.key"),
        **changes,
    }
    return [
        *("view", "grant", named["batch"], named["viewer"], "--content-key", named["content"]),
        *("--key", key, "--wait", "1"),
    ]


def opened(ready: dict[str, Any], statement: str, key: str = "vera.pem", out: str = "out.key") -> list[str]:
    folder = ready["folder"]
    return ["view", "open", statement, "--view-key", str(folder / key), "--out", str(folder / out)]


def refused(capsys: Capture, code: int, text: str, *arguments: str) -> None:
    got, error = failure(capsys, *arguments)
    assert (got, text in error) == (code, True), error


def test_a_viewer_takes_the_content_key_out_of_a_grant(ready: dict[str, Any], capsys: Capture) -> None:
    receipt = output(capsys, *grant(ready))
    answer = output(capsys, *opened(ready, receipt["id"]))
    assert answer["batch"] == ready["batch"]
    assert (ready["folder"] / "out.key").read_bytes() == SECRET
    assert (ready["folder"] / "out.key").stat().st_mode & 0o777 == 0o600
    assert run([*opened(ready, receipt["id"])]) == 5, "an existing file is left alone"
    capsys.readouterr()


def test_a_saved_content_key_is_not_published(ready: dict[str, Any], capsys: Capture) -> None:
    output(capsys, *opened(ready, output(capsys, *grant(ready))["id"]))
    files = {"0.png": image(0), "a.zip": zipped({"notes": (ready["folder"] / "out.key").read_bytes()})}
    folder = write_tree(ready["folder"] / "ours", files)
    assert run(["submit", "--batch", str(folder), "--publish-folder", "--dry-run"]) != 0
    assert "the key of an encrypted batch" in " ".join(capsys.readouterr().err.split())


def test_a_grant_opens_up_to_its_last_block(
    ready: dict[str, Any], image_node: ApiThread, capsys: Capture
) -> None:
    refused(capsys, 5, "state-conflict", *grant(ready), "--until", "1")
    last = len(image_node.node.chain.tree.active)
    receipt = output(capsys, *grant(ready), "--until", str(last))
    assert receipt["height"] == last
    output(capsys, *opened(ready, receipt["id"]))
    image_node.seal()
    ended = f"ended at block {last}, so it is not valid at block {last + 1}"
    refused(capsys, 5, ended, *opened(ready, receipt["id"], out="late.key"))
    assert not (ready["folder"] / "late.key").exists()


def test_a_grant_needs_the_author_a_viewer_and_a_key(ready: dict[str, Any], capsys: Capture) -> None:
    folder = ready["folder"]
    create_private_file(folder / "short.key", SECRET[:-1])
    create_private_file(folder / "long.key", SECRET + b"\n")
    (folder / "open.key").write_bytes(SECRET)
    (folder / "open.key").chmod(0o644)
    refused(capsys, 5, "unauthorized-author", *grant(ready, "carol"))
    refused(capsys, 1, "does not have the viewer role", *grant(ready, viewer="carol"))
    refused(capsys, 5, "unknown-reference", *grant(ready, batch="ab" * 32))
    refused(capsys, 3, "BATCH must be 64 hex digits", *grant(ready, batch="ab"))
    refused(capsys, 3, "32 bytes long, not 31", *grant(ready, content=str(folder / "short.key")))
    refused(capsys, 3, "32 bytes long, not more", *grant(ready, content=str(folder / "long.key")))
    refused(capsys, 5, "other users (mode 0644)", *grant(ready, content=str(folder / "open.key")))


def test_a_grant_opens_for_its_viewer_alone(ready: dict[str, Any], capsys: Capture) -> None:
    receipt = output(capsys, *grant(ready))
    output(capsys, "view", "key", "--out", str(ready["folder"] / "other.pem"), "--no-passphrase")
    refused(capsys, 2, "it was not encrypted for this viewer", *opened(ready, receipt["id"], "other.pem"))
    refused(
        capsys,
        3,
        "the id of a view grant, but this statement is of kind image-batch",
        *opened(ready, ready["batch"]),
    )
    refused(capsys, 1, "is not stored on this node", *opened(ready, "ab" * 32))
    assert not (ready["folder"] / "out.key").exists()
