"""`facechain node blocks` lists the newest blocks, and checks one block without believing the node."""

import json
from dataclasses import replace

import pytest

from facechain.cli.main import run
from facechain.consensus.block import seal_header
from facechain.consensus.payloads import Checkpoint
from facechain.node.api.handlers import read_handlers
from facechain.node.api.views.blocks import header_view
from facechain.node.maintenance import prune
from support.api import register
from support.api_thread import ApiThread
from support.chain import ADMIN, PRODUCER, ChainBuilder, make_genesis
from support.commands import failure, output


@pytest.fixture
def chain(node):
    """Five images in block 1, a checkpoint at block 2, and the tip at block 3."""
    node._call(register(node.node))
    node._call(node.node.put(ADMIN, Checkpoint(height=2, block_hash=node.block_hash(2))))
    node.seal()
    return node


def text(capsys, *arguments):
    assert run(["node", "blocks", *arguments]) == 0
    return capsys.readouterr().out


def statuses(block):
    return [check["status"] for check in block["checks"]]


def test_list_has_a_line_for_each_block(chain, capsys):
    heading, *rows = map(str.split, text(capsys).splitlines())
    header = output(capsys, "node", "blocks", "1")
    assert heading == ["HEIGHT", "TIME", "NONCE", "IMAGES", "FINAL", "HASH", "MINER"]
    assert [row[0] for row in rows] == ["3", "2", "1", "0"]
    assert rows[2][4:] == [str(header["nonce"]), "5", "yes", header["hash"], header["producer"]]
    listed = output(capsys, "node", "blocks")["blocks"]
    assert [block["final"] for block in listed] == [False, True, True, True]


def test_block_is_found_by_height_and_by_hash(chain, capsys):
    shown, block = text(capsys, "1"), output(capsys, "node", "blocks", "1")
    assert text(capsys, chain.block_hash(1).hex().upper()) == shown
    assert statuses(block) == ["passed"] * 4
    assert "1, final, 3 confirmations" in shown
    assert block["statements"][-1]["id"] in shown
    assert "unverified: the network's id, the miner's role" in shown
    assert "3, not final yet" in text(capsys, "3")


def test_block_of_another_network_is_checked_against_that_network(node, capsys):
    with ApiThread(make_genesis(heartbeat_ms=0, time_ms=node.genesis.time_ms + 1)) as other:
        other.seal()
        block = output(capsys, "node", "blocks", "1", "--api", other.url)
    assert block["network_id"] == other.genesis.network_id.hex()
    assert statuses(block) == ["passed"] * 4


def test_genesis_and_pruned_blocks_skip_what_cannot_be_checked(chain, capsys):
    prune.prune_store(chain.node.chain.store, 1)
    assert statuses(output(capsys, "node", "blocks", "0")) == ["passed", "skipped", "skipped", "passed"]
    assert statuses(output(capsys, "node", "blocks", "1")) == ["passed", "passed", "passed", "skipped"]
    assert "does not have the block's contents" in text(capsys, "1")


def test_stale_block_below_the_checkpoint_is_not_final(node, capsys):
    node._call(register(node.node))
    stale, rivals = node.block_hash(1).hex(), ChainBuilder(node.genesis).mine_many(3)
    node.node.clock.now_ms = rivals[-1].header.time_ms
    node._call(node.node.chain_writer.add_blocks(rivals, lambda _: None))
    node._call(node.node.put(ADMIN, Checkpoint(height=2, block_hash=node.block_hash(2))))
    node.seal()
    assert output(capsys, "node", "blocks", "1")["final"]
    assert not output(capsys, "node", "blocks", stale)["final"]
    assert "1, stale" in text(capsys, stale)


@pytest.mark.parametrize(
    "change, check",
    [
        (lambda block: {"nonce": block["nonce"] + 1}, "hash"),
        (lambda block: {"seal": block["seal"][::-1]}, "signature"),
        (lambda block: {"statements": block["statements"][1:]}, "root"),
    ],
)
def test_changed_block_fails_its_check(chain, capsys, monkeypatch, change, check):
    block = output(capsys, "node", "blocks", "1")
    monkeypatch.setattr(read_handlers, "block_view", lambda *_: block | change(block))
    assert run(["node", "blocks", "1", "--json"]) == 2
    out, err = capsys.readouterr()
    assert f"failed the {check} check" in err
    assert not json.loads(out)["final"]


def test_header_that_misses_its_target_fails(chain, capsys, monkeypatch):
    block = output(capsys, "node", "blocks", "1")
    unmined = replace(chain.node.template().header, bits=0x1800FFFF)
    view = header_view(seal_header(PRODUCER, chain.genesis.network_id, unmined))
    monkeypatch.setattr(read_handlers, "block_view", lambda *_: block | view)
    assert run(["node", "blocks", "4"]) == 2
    assert "failed the proof of work check" in capsys.readouterr().err


def test_other_block_than_the_one_asked_for_fails(chain, capsys, monkeypatch):
    block = output(capsys, "node", "blocks", "1")
    monkeypatch.setattr(read_handlers, "block_view", lambda *_: block)
    assert run(["node", "blocks", "2"]) == 2
    assert run(["node", "blocks", chain.block_hash(2).hex()]) == 2


def test_unknown_and_malformed_arguments(chain, capsys):
    assert failure(capsys, "node", "blocks", "99")[0] == 1
    code, message = failure(capsys, "node", "blocks", "tip")
    assert code == 3
    assert "neither a height nor a hash" in message


@pytest.mark.parametrize("word, meant", [("blocks", "node blocks"), ("status", "node status")])
def test_guessed_command_names_the_right_one(capsys, word, meant):
    code, message = failure(capsys, word)
    assert code == 3
    assert f"facechain {meant}" in message
