"""An author resumes at a node that lacks a final batch only because it is cut off from the server."""

import asyncio
import shutil
import socket
from pathlib import Path

import pytest

from facechain.cli.main import run
from facechain.node.settings.value_types import Endpoint
from support.lab import GENESIS, Lab
from support.live import TOKEN, live_node
from support.submitting import another_outbox, images


@pytest.fixture
def lab(tmp_path, capsys, monkeypatch):
    """A stopped server with the final batch `bb`, which the store in `mirror` lacks."""
    monkeypatch.chdir(tmp_path)
    lab = Lab(capsys, monkeypatch)
    with lab.running():
        lab.publish("a")
    shutil.copytree(lab.layout.store, "mirror/store")
    with lab.running():
        lab.final = lab.publish("bb")
    images(Path("new"), 1, start=40)
    return lab


@pytest.fixture(params=["inbound", "configured"])
def peers(request):
    """The node's configured peers: none, or one that does not answer."""
    with socket.socket() as silent:
        silent.bind(("127.0.0.1", 0))
        yield (
            [Endpoint(host="127.0.0.1", port=silent.getsockname()[1])]
            if request.param == "configured"
            else []
        )


def test_a_final_batch_is_not_signed_again_at_a_node_that_is_cut_off(lab, capsys, peers):
    signed = {path: path.read_bytes() for path in lab.layout.root.rglob("*.statement")}

    def submit_and_resume(url):
        lab.monkeypatch.setenv("FACECHAIN_API", url)
        lab.monkeypatch.setenv("FACECHAIN_API_TOKEN", TOKEN)
        with another_outbox(lab.layout.root):
            lab.json("submit --batch new --key publisher")
        for command in ("submit --resume", "submit --batch bb --key publisher"):
            code, error = run(command.split()), capsys.readouterr().err
            assert (code, "--api" in error) == (5, True), error

    async def serve():
        async with live_node(Path("mirror").absolute(), GENESIS, peers=peers) as mirror:
            await asyncio.to_thread(submit_and_resume, f"http://{mirror.addresses.api}")

    asyncio.run(serve())
    assert {path: path.read_bytes() for path in signed} == signed
    with lab.running():
        assert run(["submit", "--resume", "--wait", "1"]) == 0
        capsys.readouterr()
        assert lab.publish("bb") == lab.final
        assert lab.node.node.chain.tree.tip.height == 5, "only the vote needs a block"


def test_a_batch_is_signed_again_once_a_block_has_given_its_number_away(lab):
    shutil.rmtree(lab.layout.store)
    shutil.copytree("mirror/store", lab.layout.store)
    lab.json("db restore --abandon-final-blocks --yes")
    with lab.running():
        lab.publish_elsewhere("new")
        (receipt,) = lab.json("submit --resume --wait 1")["receipts"]
    assert (receipt["complete"], receipt["batches"] == lab.final) == (True, False)
