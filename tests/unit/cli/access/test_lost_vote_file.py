"""A key respects the votes that its node knows, even if `votes/` lacks them."""

from dataclasses import replace

import pytest

from facechain.client.witnessing.vote_file import Vote, VoteFile
from facechain.consensus.payloads import Checkpoint
from facechain.node.api.handlers import read_handlers
from facechain.system.data_dir import DataDir
from support.chain import ChainBuilder
from support.commands import failure, output

from ..conftest import ALICE, BOB

pytestmark = pytest.mark.usefixtures("data_dir")
VOTE = ("checkpoint", "create", "--key", "alice")


@pytest.fixture
def file(node, data_dir):
    return VoteFile.of(DataDir(root=data_dir), ALICE.public, node.genesis.network_id)


def add(node, blocks):
    node._call(node.node.chain_writer.add_blocks(blocks, lambda _: None))


def reorganise(node):
    """Replace the node's chain, which has three blocks at most, by another."""
    builder = ChainBuilder(node.genesis)
    blocks = [builder.mine(time_ms=node.genesis.time_ms + 7), *builder.mine_many(4)]
    node.node.clock.now_ms = max(node.node.now_ms(), blocks[-1].header.time_ms)
    add(node, blocks)
    assert node.block_hash(5) == blocks[-1].hash


@pytest.mark.parametrize("how", ["emptied", "lost", "older", "lost, and the node restarted"])
def test_a_vote_in_a_stale_block_still_binds_the_key(node, file, capsys, caplog, how):
    node.seal(2)
    output(capsys, *VOTE, "0")
    older, voted = file.path.read_bytes(), node.block_hash(2)
    output(capsys, *VOTE, "2")
    node.seal()
    reorganise(node)
    file.path.write_bytes(older if how == "older" else b"")
    if how.startswith("lost"):
        file.path.unlink()
    if "restarted" in how:
        node.node.chain.votes._by_leaf = {}
    for height in "124":
        code, text = failure(capsys, *VOTE, height)
        assert (code, f"signed block 2 {voted.hex()}" in text) == (5, True)
    assert caplog.text.count("missing this key's vote for block 2") == 1
    output(capsys, "checkpoint", "create", "4", "--key", "bob")
    node.seal()
    output(capsys, *VOTE, "4")


def test_votes_on_the_chain_return_to_the_file(node, file, capsys, caplog):
    node.seal(2)
    output(capsys, *VOTE, "2")
    node.seal()
    file.path.write_bytes(b"")
    output(capsys, *VOTE, "1")
    assert [(vote.height, vote.hash) for vote in file.read()] == [(at, node.block_hash(at)) for at in (2, 1)]
    assert "missing this key's vote for block 2" in caplog.text


def test_a_vote_on_the_chain_does_not_hide_a_conflicting_one_in_the_file(node, file, capsys):
    node.seal(3)
    with file.held() as votes:
        votes.keep(Vote(height=2, hash=bytes(32), sequence=0, time_ms=0))
    node._call(node.node.put(ALICE, Checkpoint(height=1, block_hash=node.block_hash(1))))
    node.seal()
    assert failure(capsys, *VOTE, "4")[0] == 5


def test_forged_abandoned_and_other_keys_votes_do_not_bind(node, file, capsys, monkeypatch):
    node.seal(2)
    bobs, abandoned, alices = (
        node.node.sign(key, Checkpoint(height=2, block_hash=bytes([number]) * 32), sequence=0)
        for number, key in enumerate((BOB, ALICE, ALICE))
    )
    with file.held() as votes:
        votes.keep(Vote(height=2, hash=bytes([1]) * 32, sequence=0, time_ms=0))
    file.abandon(lambda _: True)
    others = (
        bobs,
        abandoned,
        replace(alices, signature=bobs.signature),
        replace(alices, payload=bobs.payload),
    )
    texts = ["no hex", *(item.encode().hex() for item in others)]
    monkeypatch.setattr(read_handlers, "other_votes_view", lambda *_: texts)
    output(capsys, *VOTE, "2")
    assert [vote.hash for vote in file.read()] == [node.block_hash(2)]
