"""`facechain outbox`: what was submitted, what is known of it, and how it is forgotten."""

from pathlib import Path

import pytest

from facechain.cli.main import run
from support.api_thread import ApiThread
from support.commands import Capture, failure, output
from support.submitting import images, submit


@pytest.mark.usefixtures("image_node")
def test_batches_are_listed_told_and_dropped(tmp_path: Path, capsys: Capture) -> None:
    assert output(capsys, "outbox", "list") == []
    sent = output(capsys, *submit(images(tmp_path / "images")))
    (entry,) = output(capsys, "outbox", "list")
    assert (entry["images"], entry["key"], entry["state"]) == (3, "sam", sent["level"])
    assert output(capsys, "outbox", "receipt", entry["id"][:8])["batches"] == sent["batches"]
    code, line = failure(capsys, "outbox", "drop", "zz")
    assert (code, "matches 0 batches in the outbox" in line) == (1, True)


def test_a_batch_that_never_left_can_be_dropped(
    node: ApiThread, tmp_path: Path, capsys: Capture, monkeypatch: pytest.MonkeyPatch, silent: str
) -> None:
    monkeypatch.setenv("FACECHAIN_API", silent)
    assert failure(capsys, *submit(images(tmp_path / "images")))[0] == 4
    (entry,) = output(capsys, "outbox", "list")
    assert entry["state"] == "not sent"
    assert (
        "to send it, run `facechain submit --resume`" in failure(capsys, "outbox", "receipt", entry["id"])[1]
    )
    assert run(["outbox", "drop", entry["id"][:6]]) == 0
    assert f"dropped {entry['id']}, which was not sent" in capsys.readouterr().err
    monkeypatch.setenv("FACECHAIN_API", node.url)
    assert output(capsys, "submit", "--resume")["receipts"] == []
