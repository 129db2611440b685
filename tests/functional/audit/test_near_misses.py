"""A command that is nearly right gets the right one, and paths and `--wait` mean the same in all commands."""

import asyncio
import hashlib
import re
from contextlib import nullcontext
from pathlib import Path
from types import SimpleNamespace

import pytest

from facechain.client import CheckFailedError, NodeClient
from facechain.client.submitting import finality
from facechain.client.submitting.wait_argument import FINAL_WAIT_SECONDS
from support.governance import LAB, governance
from support.pictures import make_picture


@pytest.fixture
def net(monkeypatch, tmp_path, capsys):
    """A network on which 1.png and 2.png are registered."""
    with governance(monkeypatch, tmp_path, capsys, version=3) as network:
        network.batch = network.register(LAB, 1, 2).id.hex()
        yield network


def follow(net, command):
    """Run a command that is refused, and then each command that it advises. Return their exit codes."""
    code, text = net.run(command)
    assert code == 3, text
    return [net.run(line)[0] for line in re.findall(r"`facechain ([^`]*)`", text)]


def test_verify_without_a_proof_names_the_proof_beside_the_image_or_an_audit(net):
    assert "its proof file is missing" in net.run("verify 1.png")[1]
    assert follow(net, "verify 1.png") == [0]
    net.run("audit 1.png --proof 1.fcproof")
    assert "`facechain verify 1.png 1.fcproof`" in net.run("verify 1.png")[1]
    assert follow(net, "verify 1.png") == [0]


def test_read_with_two_files_names_commands_that_work(net):
    assert follow(net, "read 1.png 2.png") == [1, 0]


def test_the_proof_of_a_hash_is_verified_with_that_hash_and_no_other(net):
    first, second = make_picture(1), make_picture(2)
    hashes = (first.pixel_hash.hex(), hashlib.sha256(first.data).hexdigest(), net.batch, "ab" * 32)
    for digest, code in zip(hashes, (0, 0, 0, 1), strict=True):
        assert net.run(f"audit {digest} --proof saved.fcproof")[0] == code
        assert net.run(f"verify {digest} saved.fcproof")[0] == code
        assert net.run(f"verify {second.pixel_hash.hex()} saved.fcproof")[0] == 2
    assert [net.run(line)[0] for line in (f"verify {hashes[0]}", "verify absent.png saved.fcproof")] == [3, 3]


def test_a_tilde_means_the_home_folder_in_arguments_and_options(net, monkeypatch, tmp_path):
    monkeypatch.setenv("HOME", str(tmp_path))
    assert net.run("audit ~/1.png --proof=~/saved.fcproof --trust-network=~/data/genesis.json")[0] == 0
    assert net.run("verify ~/1.png ~/saved.fcproof")[0] == 0
    assert not Path("~").exists()
    Path("1.png").rename("~root")
    assert net.run("audit ~root")[0] == 0


@pytest.mark.parametrize(
    "command, is_slow",
    [
        ("retract 1.png --reason mistake --key lab", False),
        ("erase 1.png --key lab", False),
        ("role propose --grant submitter new --key alice", True),
        ("role revoke-stolen lab --suspect-since 1 --key alice", True),
        ("checkpoint create 1 --key alice", False),
    ],
)
def test_wait_final_waits_for_a_checkpoint_and_says_when_that_takes_long(net, monkeypatch, command, is_slow):
    monkeypatch.setattr(finality, "POLL_SECONDS", 0.05)
    code, text = net.run(f"{command} --wait final --timeout 0.5")
    assert (code, "not final after" in text, "--resume" in text) == (2, True, False), text
    assert ("regular checkpoint" in text) == is_slow, text


def test_wait_final_without_a_timeout_lasts_until_the_regular_checkpoint(net, monkeypatch):
    async def vote_instead_of_sleeping(_seconds):
        await asyncio.to_thread(net.checkpoint)

    monkeypatch.setattr(
        finality,
        "asyncio",
        SimpleNamespace(get_running_loop=asyncio.get_running_loop, sleep=vote_instead_of_sleeping),
    )
    monkeypatch.setattr(finality, "POLL_SECONDS", 2 * FINAL_WAIT_SECONDS)  # longer than the usual limit
    code, text = net.run("role propose --grant submitter new --key alice --wait final")
    assert (code, "final: proofs" in text) == (0, True), text
    assert re.search(r"about \d+ days", text)


@pytest.mark.parametrize("has_timeout", [False, True])
def test_python_waits_for_finality_as_long_as_the_commands(net, monkeypatch, has_timeout):
    async def vote_instead_of_sleeping(_seconds):
        await asyncio.to_thread(net.checkpoint)

    replaced = SimpleNamespace(get_running_loop=asyncio.get_running_loop, sleep=vote_instead_of_sleeping)
    monkeypatch.setattr(finality, "asyncio", replaced)
    monkeypatch.setattr(finality, "POLL_SECONDS", 8 * 60)  # what an idle standard network may need
    options = {"timeout_seconds": 300} if has_timeout else {}
    outcome = pytest.raises(CheckFailedError, match="not final after 300 s") if has_timeout else nullcontext()
    with NodeClient() as node:
        with outcome:
            node.submit([make_picture(1).data], key=LAB, wait="final", **options)
        receipt = node.submit([make_picture(2).data], key=LAB)
        with pytest.raises(CheckFailedError, match="not final") if has_timeout else nullcontext():
            node.wait(receipt, confirmations="final", **options)
        assert (node.ask(lambda api: api.checkpoints()).final_height > 0) is not has_timeout


def test_wait_final_of_the_last_vote_ends_at_once(net):
    net.json("checkpoint create 1 --key alice --wait 1")
    code, text = net.run("checkpoint create 1 --key bob --wait final")
    assert (code, "final: proofs" in text) == (0, True), text
