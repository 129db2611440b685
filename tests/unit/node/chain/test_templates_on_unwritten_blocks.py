"""What a node seals on blocks that are not written yet, any node takes."""

import pytest

from facechain.consensus.block import Block, seal_header
from facechain.consensus.payloads import ProtocolUpgrade
from facechain.node.chain import templates_on_unwritten_blocks
from facechain.node.chain.active_chain import ActiveChain
from facechain.node.chain.chain_writer import ChainWriter
from facechain.node.store.memory import MemoryStore
from support.chain import (
    ADMIN,
    PRODUCER,
    STRANGER,
    SUBMITTER,
    ChainBuilder,
    make_batch,
    make_genesis,
    solve,
)
from support.registry import follow
from support.statements import rotation

NOW_MS = 2 * make_genesis().time_ms


def sealed(chain_writer, template):
    return Block(seal_header(PRODUCER, chain_writer.chain.network_id, solve(template.header)), template.body)


async def sealed_line(chain_writer):
    """Seal blocks on each other until one of them has to be written."""
    template, blocks = await chain_writer.template(PRODUCER.public, NOW_MS), []
    while template is not None:
        blocks.append(sealed(chain_writer, template))
        template = await chain_writer.next_template(template, blocks[-1].sealed, NOW_MS)
    return blocks


def batches(builder, count, *, records=2):
    made = [make_batch(records, name=str(number)) for number in range(count)]
    return [
        builder.statement(SUBMITTER, payload, batch=header, sequence=number)
        for number, (payload, header) in enumerate(made)
    ]


@pytest.fixture(params=[1, 2], ids=["version 1", "version 2"])
def builder(request):
    return ChainBuilder(make_genesis(version=request.param, max_statements=3))


@pytest.fixture
async def chain_writer(builder):
    chain = ActiveChain.open(MemoryStore.open(), builder.genesis)
    async with ChainWriter.open(chain, lambda: NOW_MS) as started:
        yield started


@pytest.mark.slow
async def test_lines_of_blocks_hold_everything_in_order(builder, chain_writer, monkeypatch):
    monkeypatch.setattr(templates_on_unwritten_blocks, "BLOCKS_MAX", 12)
    statements = batches(builder, 61)
    assert all(answer.queued for answer in await chain_writer.submit(statements))
    lengths, other = [], ActiveChain.open(MemoryStore.open(), builder.genesis)
    while len(chain_writer.mempool.pool):
        blocks = await sealed_line(chain_writer)
        assert chain_writer.chain.tree.tip.height == sum(lengths)
        update, refused = await chain_writer.add_blocks(blocks, lambda _: None)
        assert (update.connected, refused) == (tuple(blocks), [])
        lengths.append(len(blocks))
        for block in blocks:
            follow(other, block)
    mined = [other.block(node.hash).body.statements for node in other.tree.active[1:]]
    assert [item for part in mined for item in part] == statements
    assert [len(part) for part in mined] == [3] * 20 + [1]
    # Since version 2 a block commits to merged records of the eight before it, which have to be written by then.
    assert lengths == ([12, 9] if chain_writer.chain.version == 1 else [8, 8, 5])


async def test_a_line_ends_when_another_block_becomes_the_tip(builder, chain_writer):
    await chain_writer.submit(batches(builder, 9))
    template = await chain_writer.template(PRODUCER.public, NOW_MS)
    first = sealed(chain_writer, template)
    following = await chain_writer.next_template(template, first.sealed, NOW_MS)
    await chain_writer.add_blocks([builder.mine()], lambda _: None)
    assert await chain_writer.next_template(following, sealed(chain_writer, following).sealed, NOW_MS) is None


async def test_a_line_keeps_to_the_producer_s_share(builder):
    genesis = make_genesis(max_statements=1, producer_window=10, producer_share=4)
    chain = ActiveChain.open(MemoryStore.open(), genesis)
    async with ChainWriter.open(chain, lambda: NOW_MS) as chain_writer:
        await chain_writer.submit(batches(ChainBuilder(genesis), 9))
        blocks = await sealed_line(chain_writer)
        assert len(blocks) == 4
        assert not (await chain_writer.add_blocks(blocks, lambda _: None))[1]


async def test_a_line_keeps_to_the_bytes_of_a_block(builder):
    size = batches(builder, 1, records=40)[0].size_bytes
    genesis = make_genesis(
        max_body_bytes=2 * size + 100,
        max_author_bytes=2 * size + 100,
        max_statement_bytes=size + 100,
        max_statements=3,
    )
    chain = ActiveChain.open(MemoryStore.open(), genesis)
    async with ChainWriter.open(chain, lambda: NOW_MS) as chain_writer:
        await chain_writer.submit(batches(ChainBuilder(genesis), 5, records=40))
        blocks = await sealed_line(chain_writer)
        assert [len(block.body.statements) for block in blocks] == [2, 2, 1]
        assert not (await chain_writer.add_blocks(blocks, lambda _: None))[1]


async def test_a_line_ends_with_the_producer_s_role(builder, chain_writer):
    handed_on = builder.statement(PRODUCER, rotation(PRODUCER, STRANGER, builder.network_id))
    assert all(answer.queued for answer in await chain_writer.submit([handed_on, *batches(builder, 9)]))
    blocks = await sealed_line(chain_writer)
    assert [handed_on in block.body.statements for block in blocks] == [True]
    assert not (await chain_writer.add_blocks(blocks, lambda _: None))[1]


async def test_a_line_ends_before_another_protocol_version_begins():
    builder = ChainBuilder(make_genesis(max_statements=1))
    chain = ActiveChain.open(MemoryStore.open(), builder.genesis)
    async with ChainWriter.open(chain, lambda: NOW_MS) as chain_writer:
        upgrade = builder.statement(ADMIN, ProtocolUpgrade(version=2, activation_height=5))
        await chain_writer.submit([upgrade, *batches(builder, 9)])
        lengths = []
        while len(chain_writer.mempool.pool):
            blocks = await sealed_line(chain_writer)
            assert not (await chain_writer.add_blocks(blocks, lambda _: None))[1]
            lengths.append(len(blocks))
        assert (lengths[0], sum(lengths), chain.version) == (4, 10, 2)


async def test_networks_with_large_blocks_have_no_lines(builder):
    genesis = make_genesis(max_statements=templates_on_unwritten_blocks.STATEMENTS_MAX)
    async with ChainWriter.open(
        ActiveChain.open(MemoryStore.open(), genesis), lambda: NOW_MS
    ) as chain_writer:
        await chain_writer.submit(batches(ChainBuilder(genesis), 3))
        assert len(await sealed_line(chain_writer)) == 1
