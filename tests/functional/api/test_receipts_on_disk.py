"""What a node says and does while it writes a submitted statement."""

import asyncio
import threading
from contextlib import contextmanager

import pytest

from facechain.node.store.errors import StoreFull
from support.buckets import fetch
from support.chain import PRODUCER, ChainBuilder, make_genesis
from support.live import live_node


@contextmanager
def slow_disk(node, monkeypatch, error=None):
    """Hold the node's next write until the block ends. Yield an event that is set once that write has begun."""
    store, has_begun, may_end = node.node.chain.store, threading.Event(), threading.Event()
    transact = type(store).transact

    def held(self, work):
        if self is store and not has_begun.is_set():
            has_begun.set()
            assert may_end.wait(20)
            if error:
                raise error
        return transact(self, work)

    monkeypatch.setattr(type(store), "transact", held)
    try:
        yield has_begun
    finally:
        may_end.set()


async def test_no_receipt_is_given_while_the_write_may_still_fail(tmp_path, monkeypatch):
    genesis = make_genesis()
    statement = ChainBuilder(genesis).batch()
    async with live_node(tmp_path, genesis) as node:
        settled, is_waiting = node.node.settled, asyncio.Event()
        monkeypatch.setattr(node.node, "settled", lambda: is_waiting.set() or settled())
        with slow_disk(node, monkeypatch, StoreFull("no space left on device")) as has_begun:
            sending = asyncio.create_task(node.node.submit([statement]))
            await node.until(has_begun.is_set)
            asking = asyncio.create_task(fetch(node, f"/v1/statements/{statement.id.hex()}"))
            await node.until(lambda: asking.done() or is_waiting.is_set())
        with pytest.raises(StoreFull):
            await sending
        assert (await asking)[0] == 404


async def test_statement_is_announced_and_mined_although_its_sender_has_left(tmp_path, monkeypatch):
    genesis, told = make_genesis(), []
    statement = ChainBuilder(genesis).batch()
    async with live_node(tmp_path, genesis, mining=PRODUCER) as node:
        # The node's heartbeat and its repeated offers would hide a missed call, only later.
        monkeypatch.setattr(node.node.hub, "announce_statements", told.extend)
        monkeypatch.setattr(node.node.miner, "on_statements", lambda: told.append("the miner"))
        with slow_disk(node, monkeypatch) as has_begun:
            sending = asyncio.create_task(node.node.submit([statement]))
            await node.until(has_begun.is_set)
            assert sending.cancel()  # as aiohttp does with the handler of a client that disconnects
        await node.until(lambda: told == [statement, "the miner"])
