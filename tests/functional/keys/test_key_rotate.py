"""A key hands its roles to another one, over a node's real API."""

import re
from pathlib import Path

import pytest

from facechain.cli.main import run
from facechain.node.keys.keystore import Keystore
from support.api_thread import ApiThread
from support.chain import PRODUCER, keys
from support.commands import Capture, failure, output
from support.governance import ALICE, BOB, LAB, NEW, governance
from support.submitting import images, submit

(SUCCESSOR,) = keys(1, start=810)


def test_a_new_key_takes_over(image_node: ApiThread, data_dir: Path, tmp_path: Path, capsys: Capture) -> None:
    Keystore(data_dir / "keys").add("sam-2", SUCCESSOR, None)
    rotated = output(capsys, "key", "rotate", "sam-2", "--key", "sam", "--wait", "1")
    assert rotated["height"] == 1
    path = images(tmp_path / "images", 1)
    code, error = failure(capsys, *submit(path))
    assert (code, "unauthorized-author" in error) == (5, True)
    assert output(capsys, "submit", "--batch", str(path), "--key", "sam-2")["images"] == 1
    code, error = failure(capsys, "key", "rotate", "sam-2", "--key", "stranger")
    assert (code, "unauthorized-author" in error) == (5, True)


def test_only_rotating_a_producer_warns_that_mining_stops(image_node, data_dir, capsys) -> None:
    for name, key in (("miner", PRODUCER), *zip(("sam-2", "miner-2"), keys(2, start=811), strict=True)):
        Keystore(data_dir / "keys").add(name, key, None)
    for old, is_warned in (("sam", False), ("miner", True)):
        assert run(["key", "rotate", f"{old}-2", "--key", old]) == 0
        assert ("stop mining" in capsys.readouterr().err) is is_warned


@pytest.mark.parametrize(
    "usual, new, in_file, code",
    [
        ("leaked", "fresh", False, 0),
        (None, "fresh", True, 0),
        ("fresh", "meant for an export", False, 0),
        ("fresh", "", False, 0),
        ("leaked", "mistyped", True, 5),
        ("leaked", None, False, 5),
    ],
)
def test_the_new_key_may_have_its_own_passphrase(
    image_node, data_dir, tmp_path, capsys, monkeypatch, *, usual, new, in_file, code
) -> None:
    Keystore(data_dir / "keys").add("sam-2", SUCCESSOR, b"fresh")
    options = []
    if usual is not None:
        monkeypatch.setenv("FACECHAIN_PASSPHRASE", usual)
    if in_file:
        (tmp_path / "new").write_text(f"{new}\n")
        options = ["--new-passphrase-file", str(tmp_path / "new")]
    elif new is not None:
        monkeypatch.setenv("FACECHAIN_NEW_PASSPHRASE", new)
    assert run(["key", "rotate", "sam-2", "--key", "sam", *options]) == code
    assert ("FACECHAIN_NEW_PASSPHRASE" in capsys.readouterr().err) is (new is None)


def test_two_administrators_can_follow_the_advice_to_replace_a_key(tmp_path, capsys, monkeypatch) -> None:
    roles = {"administrators": (ALICE, BOB), "submitters": (ALICE, LAB), "version": 3}
    with governance(monkeypatch, tmp_path, capsys, **roles) as net:
        net.node.seal()
        net.checkpoint()
        code, text = net.run("key rotate new --key alice")
        assert (code, "--force" in text, "checkpoint witness --key new" in text) == (5, False, True)
        proposals = re.findall(r"`facechain (role propose [^`]+)`", text)
        assert len(proposals) == 4
        for command in proposals:
            net.json(f"role approve {net.json(command)['id']} --key bob --wait 1")
            net.checkpoint(*((ALICE, BOB) if "--grant" in command else (NEW, BOB)))
        net.register(NEW, 1)
        net.checkpoint(NEW, BOB)
        assert net.audit_and_verify("1.png") == ("verified", "verified")


def test_missing_votes_are_advised_when_they_would_allow_the_rotation(tmp_path, capsys, monkeypatch) -> None:
    with governance(monkeypatch, tmp_path, capsys, version=3) as net:
        net.node.seal()
        net.checkpoint()
        net.json("key rotate new --key alice")
        net.node.seal()
        net.checkpoint(NEW, BOB)
        code, text = net.run("key rotate newer --key bob")
        assert (code, "lists as missing" in text, "--grant" in text) == (5, True, False)
