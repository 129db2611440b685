"""With the default settings, one peer cannot occupy a mirror with a huge or a trickled file."""

import asyncio

import pytest

from facechain.node.image_store.exchange.sets.sources import SetSource
from facechain.node.image_store.storage.mirror_policy import MirrorPolicy
from facechain.node.settings.config import NodeConfig
from facechain.node.sync.request_timeouts import ReplyClock
from facechain.node.sync.set_download import SetDownload, SoughtFile
from facechain.node.wire.limits import MAX_FILE_CHUNK_BYTES
from facechain.node.wire.messages import IMAGES, SetFiles


@pytest.fixture
def download():
    limit = MirrorPolicy.of(NodeConfig()).image_bytes_max
    return SetDownload(IMAGES, [SoughtFile(digest=bytes(32))], image_bytes_max=limit)


def piece_of(size_bytes):
    return SetFiles(sizes=(size_bytes.to_bytes(4, "big"),), data=bytes(MAX_FILE_CHUNK_BYTES))


@pytest.mark.parametrize("size_bytes, continues", [(64 << 20, True), ((64 << 20) + 1, False)])
def test_image_above_64_mib_is_not_downloaded(download, size_bytes, continues):
    download.on_reply(download.next_request(), piece_of(size_bytes))
    assert (download.next_request() is not None) == continues


@pytest.mark.parametrize("reply_seconds, pieces", [(0, 20), (3, 4)])
async def test_turn_of_a_peer_ends_after_ten_seconds(download, clock, reply_seconds, pieces):
    def reply():
        clock.ahead_seconds += reply_seconds
        source.on_reply(piece_of(20 * MAX_FILE_CHUNK_BYTES))

    clock.stop()
    loop, stored = asyncio.get_running_loop(), []
    source = SetSource(1, send=lambda _request: loop.call_soon(reply), clock=ReplyClock(), is_named=False)
    await source.take_turn(download, stored.extend)
    assert sum(len(piece.data) for piece in stored) == pieces * MAX_FILE_CHUNK_BYTES
