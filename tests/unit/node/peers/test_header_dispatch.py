"""No header with an invalid signature is stored, wherever it stands in a message of any length."""

import threading
from dataclasses import replace

import pytest

from facechain.consensus.block import SealedHeader, seal_header
from facechain.consensus.proof_of_work import meets_target
from facechain.node.peers import message_dispatch, message_loop
from facechain.node.peers.message_dispatch import HEADERS_CHECKED_ON_LOOP
from facechain.node.sync import header_sync
from facechain.node.sync.actions import Send
from facechain.node.wire.messages import GetHeaders
from support.chain import PRODUCER, STRANGER, ChainBuilder, make_genesis, seed
from support.lone_node import LoneNode
from support.peer import announcement
from support.unplugged_loop import HOUR_MS, UnpluggedLoop, headers_of, punished, sent

SHORT, LONG = HEADERS_CHECKED_ON_LOOP, HEADERS_CHECKED_ON_LOOP + 1
BUILDER = ChainBuilder(make_genesis(heartbeat_ms=1))
BLOCKS = BUILDER.mine_many(140)


@pytest.fixture
async def loop():
    async with LoneNode(BUILDER.genesis) as node:
        yield UnpluggedLoop(node)


def forged(block, key=STRANGER, network_id=BUILDER.network_id):
    return replace(block, sealed=seal_header(key, network_id, block.header))


def with_forgery(count, position):
    return headers_of([*BLOCKS[:position], forged(BLOCKS[position]), *BLOCKS[position + 1 : count]])


def note_threads(monkeypatch, owner, name, meanwhile=lambda: None):
    """Return a list that gets, for each call of a method, whether it ran on the event loop."""
    on_loop, method, own = [], getattr(owner, name), threading.current_thread()

    def watched(*arguments):
        on_loop.append(threading.current_thread() is own)
        meanwhile()
        return method(*arguments)

    monkeypatch.setattr(owner, name, watched)
    return on_loop


@pytest.mark.parametrize("count", [1, SHORT, LONG, 2 * LONG])
@pytest.mark.parametrize("known", [0, 3])
async def test_one_invalid_signature_is_found_at_every_position(count, known):
    for position in range(known, known + count):
        async with LoneNode(BUILDER.genesis) as node:
            loop = UnpluggedLoop(node)
            await loop.receive(headers_of(BLOCKS[:known]), peer=2)
            assert punished(await loop.receive(with_forgery(known + count, position))) == [(1, "bad-seal")]
            assert not any(map(loop.has_header, BLOCKS[position:]))


@pytest.mark.parametrize("known", [0, len(BLOCKS) - 2])
async def test_an_invalid_signature_is_found_after_many_valid_ones(loop, known):
    await loop.receive(headers_of(BLOCKS[:known]))
    assert punished(await loop.receive(with_forgery(len(BLOCKS), len(BLOCKS) - 2))) == [(1, "bad-seal")]
    assert not loop.has_header(BLOCKS[-2])


async def test_a_valid_message_does_not_exempt_the_next_from_the_check(loop):
    assert not punished(await loop.receive(headers_of(BLOCKS[:LONG])))
    for _ in range(2):
        assert punished(await loop.receive(with_forgery(2 * LONG, LONG))) == [(1, "bad-seal")]


@pytest.mark.parametrize("count", [SHORT, LONG])
async def test_signatures_for_another_network_are_refused_without_barring_the_real_headers(loop, count):
    foreign = [forged(block, PRODUCER, seed("another network")) for block in BLOCKS[:count]]
    assert punished(await loop.receive(headers_of(foreign))) == [(1, "bad-seal")]
    assert not punished(await loop.receive(headers_of(BLOCKS[:count]), peer=2))
    assert all(map(loop.has_header, BLOCKS[:count]))
    assert [loop.sync.vouches(peer, BLOCKS[count - 1].hash) for peer in (1, 2)] == [False, True]


@pytest.mark.parametrize("count", [SHORT, LONG])
async def test_each_new_signature_is_verified_once_and_many_in_a_thread(loop, monkeypatch, count):
    await loop.receive(headers_of(BLOCKS[:3]))
    on_loop = note_threads(monkeypatch, SealedHeader, "has_valid_seal")
    await loop.receive(headers_of(BLOCKS[: 3 + count]))
    assert on_loop == [count == SHORT] * count


async def test_a_gap_or_missing_work_is_punished_before_any_signature_is_verified(loop, monkeypatch):
    header = BLOCKS[LONG].header
    while meets_target(header.hash, header.bits):
        header = header.with_nonce(header.nonce + 1)
    unmined = BUILDER.seal(header, BLOCKS[LONG].body, mined=False)
    verified = note_threads(monkeypatch, SealedHeader, "has_valid_seal")
    for last, offence in ((BLOCKS[LONG + 1], "bad-prevblk"), (unmined, "high-hash")):
        assert punished(await loop.receive(headers_of([*BLOCKS[:LONG], last]))) == [(1, offence)]
    assert not verified
    assert not loop.has_header(BLOCKS[0])


@pytest.mark.parametrize("count", [SHORT, LONG])
async def test_valid_signatures_of_a_key_without_the_role_are_refused(loop, count):
    blocks = [BUILDER.genesis_block]
    for block in BLOCKS[:count]:
        header = replace(block.header, producer=STRANGER.public, previous=blocks[-1].hash)
        blocks.append(BUILDER.seal(header, block.body, key=STRANGER))
    assert await loop.receive(announcement(blocks[1])) == []
    assert [action.reason for action in await loop.receive(headers_of(blocks[1:]))] == [
        "unauthorized-producer"
    ]
    assert not loop.has_header(blocks[1])


@pytest.mark.parametrize("count", [0, LONG])
async def test_a_header_from_the_future_is_neither_stored_nor_punished(loop, count):
    parent = [BUILDER.genesis_block, *BLOCKS][count]
    early = BUILDER.forge(parent=parent, time_ms=loop.node.now_ms() + 24 * HOUR_MS)
    assert not punished(await loop.receive(headers_of([*BLOCKS[:count], early])))
    assert await loop.receive(announcement(early), peer=2) == []
    assert (loop.has_header(parent), loop.has_header(early)) == (True, False)


async def test_headers_of_a_peer_that_leaves_during_the_check_are_dropped(loop, monkeypatch):
    link = loop.links[1]
    note_threads(monkeypatch, SealedHeader, "has_valid_seal", meanwhile=lambda: loop.disconnect(1))
    assert await loop.receive(headers_of(BLOCKS[:LONG])) == []
    assert not await loop._dispatcher.take(link, headers_of(BLOCKS[:1]))
    assert not loop.has_header(BLOCKS[0])


async def test_an_announced_header_needs_a_valid_signature(loop):
    assert punished(await loop.receive(announcement(forged(BLOCKS[0])))) == [(1, "bad-seal")]
    assert not loop.has_header(BLOCKS[0])
    assert not punished(await loop.receive(announcement(BLOCKS[0]), peer=2))
    assert loop.has_header(BLOCKS[0])
    assert not loop.sync.vouches(2, BLOCKS[0].hash)


async def test_announcements_without_a_known_parent_lead_to_one_request_for_headers(loop):
    await loop.receive(headers_of([]))
    assert [peer for peer, _ in sent(await loop.receive(announcement(BLOCKS[4])), GetHeaders)] == [1]
    assert await loop.receive(announcement(BLOCKS[2])) == []
    assert loop.links[1].claimed_height == 5


@pytest.mark.parametrize("count", [2, 3])
async def test_headers_are_served_and_many_are_read_in_a_thread(loop, monkeypatch, count):
    monkeypatch.setattr(message_dispatch, "HEADERS_READ_ON_LOOP", 2)
    await loop.submit_blocks(BLOCKS[:count])
    on_loop = note_threads(monkeypatch, loop.node.chain, "sealed_headers")
    request = GetHeaders(locator=(BUILDER.genesis_block.hash,), stop_hash=bytes(32))
    assert await loop.receive(request) == [Send(1, headers_of(BLOCKS[:count]))]
    assert on_loop == [count == 2]


async def test_a_peer_that_leaves_while_headers_are_read_gets_none(loop, monkeypatch):
    monkeypatch.setattr(message_dispatch, "HEADERS_READ_ON_LOOP", 0)
    await loop.submit_blocks([BLOCKS[0]])
    note_threads(monkeypatch, loop.node.chain, "sealed_headers", meanwhile=lambda: loop.disconnect(1))
    assert await loop.receive(GetHeaders(locator=(BUILDER.genesis_block.hash,), stop_hash=bytes(32))) == []


async def test_headers_are_verified_only_once_their_chain_has_enough_work(monkeypatch):
    monkeypatch.setattr(header_sync, "MAX_HEADERS", LONG)
    monkeypatch.setattr(message_loop, "DEFAULT_LIMITS", replace(message_loop.DEFAULT_LIMITS, margin_blocks=0))
    fork = ChainBuilder(BUILDER.genesis).mine_notes(2 * LONG)
    async with LoneNode(BUILDER.genesis) as node:
        loop = UnpluggedLoop(node)
        await loop.submit_blocks(BLOCKS[: 2 * LONG])
        verified = note_threads(monkeypatch, SealedHeader, "has_valid_seal")
        assert await loop.receive(announcement(fork[0])) == []
        ((_, request),) = sent(await loop.receive(headers_of(fork[:LONG])), GetHeaders)
        assert (request.locator[0], verified, loop.has_header(fork[0])) == (fork[LONG - 1].hash, [], False)
        # With enough work, the chain is downloaded again. The last message releases the headers of the one before.
        await loop.receive(headers_of(fork[LONG : 2 * LONG]))
        await loop.receive(headers_of([forged(fork[0]), *fork[1:LONG]]))
        assert punished(await loop.receive(headers_of(fork[LONG : 2 * LONG]))) == [(1, "bad-seal")]
        assert not loop.has_header(fork[0])


async def test_two_announced_blocks_with_one_parent_are_counted_and_recorded_as_a_conflict(loop):
    twin = BUILDER.forge(parent=BUILDER.genesis_block, time_ms=BLOCKS[0].header.time_ms + 1)
    for block in (BLOCKS[0], twin):
        await loop.receive(announcement(block))
    (conflict,) = loop.sync.equivocations.of(PRODUCER.public)
    assert (conflict.second, conflict.at_ms) == (twin.hash, loop.node.now_ms())
    assert (loop.sync.counts.announcements, loop.sync.counts.block_bytes) == (
        2,
        2 * len(twin.sealed.encode()),
    )


async def test_a_known_header_that_is_forgotten_during_the_check_needs_a_valid_signature(loop, monkeypatch):
    chain, fork = loop.node.chain, ChainBuilder(BUILDER.genesis).mine_notes(1 + LONG)
    await loop.submit_blocks(BLOCKS[:3])
    await loop.receive(headers_of(fork[:1]))
    chain.headers_limit = 1

    def exceed_the_limit():
        chain.accept_header(BLOCKS[3].sealed, now_ms=loop.node.now_ms(), seal_checked=True)

    note_threads(monkeypatch, SealedHeader, "has_valid_seal", meanwhile=exceed_the_limit)
    assert punished(await loop.receive(headers_of([forged(fork[0]), *fork[1:]]))) == [(1, "bad-seal")]
    assert not loop.has_header(fork[0])
