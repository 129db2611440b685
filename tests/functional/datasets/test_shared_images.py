"""Images that were uploaded to one node, on the others: real nodes that fetch them from each other."""

import time

import aiohttp
import numpy as np
import pytest

from facechain.consensus.payloads import Retract, RoleApproval
from facechain.consensus.reinstatement import Target
from facechain.node.service import clock_ms
from facechain.node.sync.image_fetch_schedule import PAUSE_SECONDS_MAX
from facechain.node.wire.errors import DisconnectReason
from facechain.node.wire.length_prefixed_files import join_objects
from facechain.node.wire.limits import MAX_FILE_CHUNK_BYTES
from facechain.node.wire.messages import Files, GetFiles, GetHeldFiles, HeldFiles
from support.chain import ADMIN, STRANGER, SUBMITTER, ChainBuilder, make_genesis
from support.live import TOKEN, live_node
from support.peer import gone, peer_of, receive
from support.pictures import describe, encode_png, make_picture, picture_batch
from support.statements import reinstate, withdraw


@pytest.fixture
def genesis():
    return make_genesis(time_ms=clock_ms() - 3_600_000)


def large_picture():
    """One that does not fit into a message."""
    picture = describe(encode_png(np.random.default_rng(1).integers(0, 256, (400, 400, 3), np.uint8)))
    assert len(picture.data) > MAX_FILE_CHUNK_BYTES
    return picture


async def upload(node, *pictures):
    headers = {"Authorization": f"Bearer {TOKEN}", "Content-Type": "application/octet-stream"}
    body = join_objects(picture.data for picture in pictures)
    async with (
        aiohttp.ClientSession(headers=headers) as session,
        session.post(f"http://{node.addresses.api}/v1/objects", data=body) as answer,
    ):
        assert answer.status == 200, await answer.text()


async def served(node, picture):
    """Return an image as the API of a node has it."""
    async with (
        aiohttp.ClientSession() as session,
        session.get(f"http://{node.addresses.api}/v1/objects/{picture.file_hash.hex()}") as answer,
    ):
        return await answer.read() if answer.status == 200 else None


async def status(node):
    async with (
        aiohttp.ClientSession() as session,
        session.get(f"http://{node.addresses.api}/v1/status") as answer,
    ):
        return (await answer.json())["images"]


def holds(node, *pictures):
    return all(picture.file_hash in node.node.peering.images for picture in pictures)


async def test_images_reach_nodes_that_are_not_connected_to_who_has_them(tmp_path, genesis):
    builder = ChainBuilder(genesis)
    pictures = [*(make_picture(number) for number in range(5)), large_picture()]
    secret = make_picture(90)
    async with (
        live_node(tmp_path / "a", genesis) as first,
        live_node(tmp_path / "b", genesis, peers=[first]) as second,
        live_node(tmp_path / "c", genesis, peers=[second], max_outbound=0) as third,
        live_node(tmp_path / "d", genesis, peers=[second], max_outbound=0, fetched_images_mib=0) as poor,
    ):
        batches = [picture_batch(pictures), picture_batch([secret], public=False)]
        told = [builder.statement(SUBMITTER, payload, batch=header) for payload, header in batches]
        await first.node.submit_block(builder.mine(told))
        await upload(first, *pictures)
        first.node.peering.images.uploaded.write(secret.file_hash, secret.data)
        await poor.until(lambda: poor.height == 1)
        await third.until(lambda: holds(third, *pictures))
        for picture in pictures:
            assert await served(third, picture) == picture.data
        assert await status(third) == {
            "held": 6,
            "fetched": 6,
            "bytes": sum(len(item.data) for item in pictures),
        }
        assert not holds(second, secret)
        assert poor.height == 1
        assert not any(holds(poor, picture) for picture in pictures)

        lost = pictures[0]
        third.node.peering.images.fetched.remove([lost.file_hash])
        assert await third.node.hub.images.fetch(lost.file_hash) == lost.data
        assert await third.node.hub.images.fetch(secret.file_hash) is None
        assert await poor.node.hub.images.fetch(lost.file_hash) is None
        await third.until(lambda: holds(third, lost))

        withdrawn = builder.statement(SUBMITTER, Retract(target=told[0].id, record=2, reason="a real person"))
        await first.node.submit_block(builder.mine([withdrawn]))
        await third.until(lambda: not holds(third, pictures[2]))
        assert holds(third, *pictures[:2], *pictures[3:])
        assert holds(first, *pictures), "what was uploaded stays"


async def test_wrong_bytes_end_a_connection(tmp_path, genesis):
    builder, picture = ChainBuilder(genesis), make_picture(1)
    payload, header = picture_batch([picture])
    block = builder.mine([builder.statement(SUBMITTER, payload, batch=header)])
    async with (
        live_node(tmp_path / "a", genesis) as node,
        peer_of(node, genesis, "liar") as liar,
    ):
        await node.node.submit_block(block)
        assert await receive(liar, GetHeldFiles) == GetHeldFiles(block_hash=block.hash, start=0)
        await liar.send(HeldFiles(block_hash=block.hash, start=0, held=b"\x80"))
        assert await receive(liar, GetFiles) == GetFiles(files=(picture.file_hash,), start=0)
        await liar.send(Files(files=(picture.file_hash,), size=0, data=join_objects([b"something else"])))
        assert (await gone(liar)).reason == DisconnectReason.MISBEHAVIOUR
        assert not holds(node, picture)


def plans_a_search_soon(live):
    """A count of the node's files that finds one missing plans a last search, which is due long after any test."""
    seconds = live.node.hub.images.fetcher._agenda.seconds_until_next(time.monotonic())
    return seconds is not None and seconds < PAUSE_SECONDS_MAX / 2


@pytest.mark.parametrize("quorum", [1, 2], ids=["by the proposal", "by an approval"])
async def test_reinstated_image_is_fetched_again(tmp_path, quorum):
    genesis = make_genesis(
        administrators=(ADMIN, STRANGER), quorum=quorum, version=3, time_ms=clock_ms() - 3_600_000
    )
    builder, (kept, picture, later) = ChainBuilder(genesis), map(make_picture, range(3))
    payload, header = picture_batch([kept, picture])
    batch = builder.statement(SUBMITTER, payload, batch=header)
    target = Target(statement=batch.id, record=1)

    async def mine(key, payload, **header):
        statement = builder.statement(key, payload, **header)
        await first.node.submit_block(builder.mine([statement]))
        return statement

    async with live_node(tmp_path / "a", genesis) as first:
        await first.node.submit_block(builder.mine([batch]))
        await upload(first, kept, picture)
        await mine(SUBMITTER, withdraw(target))
        async with live_node(tmp_path / "b", genesis, peers=[first]) as second:
            await second.until(lambda: holds(second, kept))
            assert not holds(second, picture)
            proposal = await mine(ADMIN, reinstate(target))
            if quorum == 2:
                # Once the node has a later image and plans no search, only the approval can make it look again.
                payload, header = picture_batch([later])
                await mine(SUBMITTER, payload, batch=header)
                await upload(first, later)
                await second.until(lambda: holds(second, later) and not plans_a_search_soon(second))
                assert not holds(second, picture)
                await mine(STRANGER, RoleApproval(proposal=proposal.id))
            await second.until(lambda: holds(second, picture))
