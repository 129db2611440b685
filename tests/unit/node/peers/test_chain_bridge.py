"""Valid blocks and statements are passed on to the peers that lack them. Invalid ones get their sender punished."""

from dataclasses import replace

import pytest

from facechain.consensus.block import Body
from facechain.consensus.payloads import Cancel
from facechain.consensus.statement import Statement
from facechain.node.peers import chain_bridge, message_loop
from facechain.node.sync import synchronizer
from facechain.node.sync.actions import BlockReady, StatementReceived
from facechain.node.wire.messages import (
    AnnounceBlock,
    GetBody,
    GetStatements,
    Inventory,
    Missing,
    NotFound,
    SendAnnouncements,
    Statements,
)
from support.chain import STRANGER, SUBMITTER, ChainBuilder, make_genesis, make_stage, seed
from support.lone_node import LoneNode
from support.peer import announcement
from support.unplugged_loop import UnpluggedLoop, headers_of, punished, sent


@pytest.fixture
def builder():
    return ChainBuilder(make_genesis())


@pytest.fixture
async def loop(builder, monkeypatch):
    monkeypatch.setattr(chain_bridge, "FLUSH_SECONDS", 0.0)
    async with LoneNode(builder.genesis) as node:
        yield UnpluggedLoop(node)


def notes(builder, count):
    return [builder.statement(SUBMITTER, Cancel(note=str(number))) for number in range(count)]


async def connect(loop, block):
    """Hand the chain a block as the first peer's."""
    loop.work.backlog.add(BlockReady(block, 1))
    blocks, _ = await loop.work.backlog.take()
    await loop.work._connect(blocks)


async def test_a_received_block_is_announced_once_and_not_to_its_sender(loop, builder):
    (statement,) = notes(builder, 1)
    block = builder.mine([statement])
    assert sent(await loop.receive(announcement(block)), GetStatements) == [
        (1, GetStatements(leaves=(statement.leaf,)))
    ]
    assert await loop.receive(Statements(statements=(statement.encode(),))) == [BlockReady(block, 1)]
    await connect(loop, block)
    assert sent(loop.actions, AnnounceBlock) == [(2, announcement(block, leaves=False))]
    assert [link.last_block > 0 for link in loop.links.values()] == [True, False]
    assert loop.find_statement(statement.leaf) == statement


@pytest.mark.parametrize("count", [1, 2, 3])
async def test_an_announcement_lists_the_statements_on_request_if_they_fit(loop, builder, monkeypatch, count):
    monkeypatch.setattr(synchronizer, "MAX_BODY_LEAVES", 2)
    await loop.receive(SendAnnouncements(high_bandwidth=True))
    block = builder.mine(notes(builder, count))
    await loop.submit_blocks([block])
    assert sent(loop.actions, AnnounceBlock) == [
        (1, announcement(block, leaves=count <= 2)),
        (2, announcement(block, leaves=False)),
    ]


async def test_the_last_of_several_blocks_is_announced_to_the_peers_with_less_work(loop, builder):
    blocks = builder.mine_notes(4)
    await loop.receive(headers_of(blocks))
    await loop.receive(headers_of(blocks[:1]), peer=2)
    await loop.submit_blocks(blocks[:3])
    assert sent(loop.actions, AnnounceBlock) == [(2, announcement(blocks[2], leaves=False))]


@pytest.mark.parametrize("is_claimed", [True, False])
async def test_a_wrong_state_is_blamed_only_on_a_peer_that_claims_the_block(loop, builder, is_claimed):
    block = builder.forge(notes(builder, 1), state_root=seed("wrong"))
    await loop.receive(headers_of([block]) if is_claimed else announcement(block))
    await connect(loop, block)
    assert punished(loop.actions) == ([(1, "bad-state-root")] if is_claimed else [])
    assert loop.links[1].last_block == 0


async def test_a_block_with_another_body_is_not_announced(loop, builder):
    first, second = notes(builder, 2)
    await connect(loop, replace(builder.mine([first]), body=Body((second,))))
    assert not sent(loop.actions, AnnounceBlock)


async def test_only_accepted_statements_are_passed_on_and_only_the_forger_is_punished(loop, builder):
    good, other = notes(builder, 2)
    forged = Statement(other.header_bytes, good.signature, other.payload)
    await loop.receive(Inventory(leaves=(good.leaf,)))
    (received,) = await loop.receive(Statements(statements=(good.encode(),)))
    without_role = StatementReceived(builder.statement(STRANGER, make_stage()), 1)
    await loop.work._admit([without_role, received, StatementReceived(forged, 2)])
    assert punished(loop.actions) == [(2, "bad-signature")]
    assert sent(loop.actions, Inventory) == [(2, Inventory(leaves=(good.leaf,)))]
    assert [link.last_statement > 0 for link in loop.links.values()] == [True, False]
    served = await loop.receive(GetStatements(leaves=(forged.leaf, good.leaf)), peer=2)
    assert sent(served, Statements) == [(2, Statements(statements=(good.encode(),)))]


async def test_a_statement_that_one_peer_lacks_is_requested_from_the_other(loop):
    leaves = (seed("a statement"),)
    for peer in loop.links:
        await loop.receive(Inventory(leaves=leaves), peer)
    assert await loop.receive(NotFound(missing=Missing.BODY, hashes=leaves)) == []
    actions = await loop.receive(NotFound(missing=Missing.STATEMENT, hashes=leaves))
    assert sent(actions, GetStatements) == [(2, GetStatements(leaves=leaves))]


async def test_the_statements_of_an_abandoned_block_are_announced_again(loop, builder):
    (statement,) = notes(builder, 1)
    await loop.submit_blocks([builder.mine([statement])])
    await loop.submit_blocks(builder.mine_many(2, parent=builder.genesis_block))
    assert sent(loop.actions, Inventory) == [(peer, Inventory(leaves=(statement.leaf,))) for peer in (1, 2)]


async def test_a_block_without_a_known_parent_is_not_announced_back(loop, builder):
    _, block = builder.mine_notes(2)
    await loop.receive(announcement(block))
    assert [action.peer for action in loop.sync.announce(block)] == [2]


async def test_a_block_is_announced_and_served_before_its_state_is_checked(loop, builder):
    (statement,) = notes(builder, 1)
    await connect(loop, builder.forge([statement], state_root=seed("wrong")))
    assert [peer for peer, _ in sent(loop.actions, AnnounceBlock)] == [1, 2]
    assert loop.find_statement(statement.leaf) == statement


async def test_a_new_tip_moves_the_download_on(builder, monkeypatch):
    monkeypatch.setattr(message_loop, "DEFAULT_LIMITS", replace(message_loop.DEFAULT_LIMITS, window_blocks=1))
    first, second = builder.mine_notes(2)
    async with LoneNode(builder.genesis) as node:
        loop = UnpluggedLoop(node)
        await loop.receive(headers_of([first, second]))
        await loop.submit_blocks([first])
        assert [request.block_hash for _, request in sent(loop.actions, GetBody)] == [second.hash]


async def test_a_forged_statement_is_no_evidence_against_its_alleged_author(loop, builder):
    good, other = (builder.statement(SUBMITTER, make_stage(name=name), sequence=0) for name in "ab")
    admissions = []
    loop.work.on_admitted = lambda: admissions.append(len(loop.node.pool))
    for statement in (Statement(other.header_bytes, good.signature, other.payload), good):
        await loop.work._admit([StatementReceived(statement, 1)])
    assert admissions == [1]
    assert not loop.sync.equivocations.of(SUBMITTER.public)
