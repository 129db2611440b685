"""When a node asks its peers for the images of a block."""

import asyncio

from facechain.node.chain.active_chain import ActiveChain
from facechain.node.chain.chain_writer import ChainWriter
from facechain.node.image_store.exchange.fetching import ImageFetcher
from facechain.node.image_store.storage.combined_store import ImageFolders
from facechain.node.service import clock_ms
from facechain.node.store.memory import MemoryStore
from facechain.node.sync import image_fetch_schedule
from facechain.node.sync.actions import Send
from facechain.node.sync.request_timeouts import ReplyClock
from facechain.node.wire.messages import GetHeldFiles
from support.chain import SUBMITTER, ChainBuilder, make_genesis
from support.deadline import eventually

PEER = 1


async def test_images_that_may_still_be_uploaded_are_asked_for_later(tmp_path, monkeypatch):
    monkeypatch.setattr(image_fetch_schedule, "SECONDS_PER_FILE", 100.0)
    now_ms = clock_ms()
    builder = ChainBuilder(make_genesis(time_ms=now_ms - 3_600_000))
    old = builder.mine([builder.batch(SUBMITTER, 3, name="old")])
    young = builder.mine([builder.batch(SUBMITTER, 3, name="young")], time_ms=now_ms)
    chain, sent = ActiveChain.open(MemoryStore.open(), builder.genesis), []
    async with ChainWriter.open(chain, clock_ms) as chain_writer:
        await chain_writer.add_blocks([old, young], lambda _block: None)
        fetcher = ImageFetcher(
            chain_writer=chain_writer,
            folders=ImageFolders.at(tmp_path, fetched_bytes=1_000_000),
            clocks={PEER: ReplyClock()},
            is_behind=lambda: False,
            perform=sent.extend,
        )
        fetcher.on_connected(PEER)
        running = asyncio.create_task(fetcher.run())
        await eventually(lambda: bool(sent), seconds=20, what="a question")
        running.cancel()
    # The newest block is looked at first.
    assert sent == [Send(PEER, GetHeldFiles(block_hash=old.hash, start=0))]
    assert young.header.height == 2
