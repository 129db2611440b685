"""A block that arrives while a request reads the chain and the mempool hides nothing from that request."""

import asyncio

from facechain.node.api.base.chain_snapshot import SnapshotReader
from facechain.node.mempool import Mempool
from support.api import serve
from support.chain import SUBMITTER, ChainBuilder, make_batch

KEY = SUBMITTER.public.hex()


def mine_behind_each_snapshot(monkeypatch, node):
    loop, compute = asyncio.get_running_loop(), SnapshotReader._compute

    def overtaken(reader, view):
        def late(snapshot):
            asyncio.run_coroutine_threadsafe(node.seal(), loop).result()
            return view(snapshot)

        return compute(reader, late)

    monkeypatch.setattr(SnapshotReader, "_compute", overtaken)


async def test_next_sequence_counts_a_statement_that_is_mined_meanwhile(monkeypatch):
    async with serve() as served:
        await served.node.put(SUBMITTER, *make_batch(1))
        mine_behind_each_snapshot(monkeypatch, served.node)
        account = await served.get(f"/v1/accounts/{KEY}")
        assert (account["next_sequence"], account["next_sequence_with_mempool"]) == (0, 1)


async def test_search_by_root_finds_a_batch_that_is_mined_meanwhile(monkeypatch):
    async with serve() as served:
        batch = await served.node.put(SUBMITTER, *make_batch(1))
        mine_behind_each_snapshot(monkeypatch, served.node)
        found = await served.get(f"/v1/batches/by-root/{KEY}/{batch.header.batch.records_root.hex()}")
        assert found["ids"] == [batch.id.hex()]


async def test_next_sequence_counts_a_statement_that_a_reorganisation_is_returning(monkeypatch):
    async with serve() as served:
        node, loop, readmit, seen = served.node, asyncio.get_running_loop(), Mempool._readmit, []
        await node.put(SUBMITTER, *make_batch(1))
        await node.seal()

        def ask_first(*arguments):
            seen.append(asyncio.run_coroutine_threadsafe(served.get(f"/v1/accounts/{KEY}"), loop).result())
            return readmit(*arguments)

        monkeypatch.setattr(Mempool, "_readmit", ask_first)
        await node.chain_writer.add_blocks(ChainBuilder(node.genesis).mine_many(2), lambda _: None)
        assert (seen[0]["next_sequence"], seen[0]["next_sequence_with_mempool"]) == (0, 1)


async def test_number_of_a_dropped_statement_is_offered_again():
    async with serve() as served:
        node = served.node
        empty = node.template()
        await node.submit([node.sign(SUBMITTER, *make_batch(1), valid_until_height=1)])
        assert (await served.get(f"/v1/accounts/{KEY}"))["next_sequence_with_mempool"] == 1
        await node.seal_template(empty)
        assert (await served.get(f"/v1/accounts/{KEY}"))["next_sequence_with_mempool"] == 0
