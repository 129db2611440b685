"""Peers that are slow and honest, alone or beside others: they answer one question after the other, every 8 to 15 s."""

from functools import lru_cache

import pytest

from facechain.consensus.block import Block
from facechain.consensus.payloads import Cancel
from facechain.node.sync.actions import Send
from facechain.node.sync.statement_relay import RelayLimits
from facechain.node.sync.synchronizer import DEFAULT_LIMITS, SyncLimits
from facechain.node.wire.messages import GetBody, GetStatements, Message
from support.catch_up import US, CatchUp
from support.chain import SUBMITTER, ChainBuilder, make_genesis

GENESIS = make_genesis()
SLOW = (8.0, 15.0)
PROMPT = (0.0, 0.25)
ALL_DAY = 86_400.0


@lru_cache(maxsize=1)
def busy(count: int, statements: int) -> tuple[Block, ...]:
    builder = ChainBuilder(GENESIS)
    notes = [Cancel(note=f"{item}".ljust(100, "x")) for item in range(statements)]
    return tuple(builder.mine([builder.statement(SUBMITTER, note) for note in notes]) for _ in range(count))


@pytest.mark.slow
@pytest.mark.parametrize("chunk_bytes", [1_200, 2_400, 1_000_000])
@pytest.mark.parametrize("seed", range(3))
def test_a_slow_peer_brings_bodies_of_any_number_of_chunks(
    monkeypatch: pytest.MonkeyPatch, chunk_bytes: int, seed: int
) -> None:
    monkeypatch.setattr("facechain.node.wire.reply_packing.CHUNK_BYTES", chunk_bytes)
    node = CatchUp(GENESIS, busy(12, 12), [SLOW], seed=seed)
    node.run(ALL_DAY)
    assert node.is_done
    assert not node.ended


@pytest.mark.slow
def test_a_slow_peer_may_take_longer_over_a_large_body_and_others_bring_the_rest(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr("facechain.node.wire.reply_packing.CHUNK_BYTES", 1_200)
    limits = SyncLimits(body_bytes_per_second=10, in_flight_bytes=1)
    blocks = busy(4, 60)
    alone = CatchUp(GENESIS, blocks, [SLOW], limits=limits)
    alone.run(ALL_DAY)
    assert alone.is_done
    assert not alone.ended
    assert alone.now > len(blocks) * limits.body_timeout_max
    node = CatchUp(GENESIS, blocks, [SLOW, PROMPT], limits=limits)
    node.run(limits.body_timeout_max + 30.0)
    assert node.is_done


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(3))
def test_a_slow_peer_brings_headers_and_waiting_statements_between_bodies(
    monkeypatch: pytest.MonkeyPatch, seed: int
) -> None:
    monkeypatch.setattr("facechain.node.wire.reply_packing.CHUNK_BYTES", 1_200)
    monkeypatch.setattr("facechain.node.sync.header_sync.MAX_HEADERS", 6)
    blocks = busy(20, 6)
    builder = ChainBuilder(GENESIS)
    waiting = [builder.statement(SUBMITTER, Cancel(note=f"{item}"), sequence=item) for item in range(200)]
    limits = RelayLimits(request_size=8)
    node = CatchUp(GENESIS, blocks, [SLOW], seed=seed, relay_limits=limits, waiting=waiting)
    node.run(ALL_DAY)
    assert node.is_done
    assert not node.ended


@pytest.mark.slow
@pytest.mark.parametrize("window", [12, 256])
@pytest.mark.parametrize("seed", range(3))
def test_slow_peers_beside_a_prompt_one_are_kept_and_hold_nobody_up(window: int, seed: int) -> None:
    limits = SyncLimits(window_blocks=window)
    blocks = busy(100, 1)
    alone = CatchUp(GENESIS, blocks, [PROMPT], seed=seed, limits=limits)
    node = CatchUp(GENESIS, blocks, [SLOW, PROMPT, SLOW], seed=seed, limits=limits)
    for item in (alone, node):
        item.run(ALL_DAY)
        assert item.is_done
    assert not node.ended
    assert node.now < alone.now + 2 * limits.body_timeout


@pytest.mark.slow
def test_a_peer_that_brings_no_body_is_dropped_and_holds_nobody_up() -> None:
    limits = SyncLimits(window_blocks=12)
    node = CatchUp(GENESIS, busy(1_000, 1), [PROMPT, PROMPT], limits=limits)
    node.peers[1].is_answered = lambda question: not isinstance(question, GetBody)
    node.run(ALL_DAY)
    assert node.is_done
    assert list(node.ended) == [1]


@pytest.mark.slow
def test_a_body_that_is_left_out_gains_no_time_from_the_answers_for_others() -> None:
    blocks = busy(200, 1)

    def is_answered(question: Message) -> bool:
        return not (isinstance(question, GetBody) and question.block_hash == blocks[0].hash)

    node = CatchUp(GENESIS, blocks, [SLOW])
    node.peers[1].is_answered = is_answered
    node.run(1.0)
    owed = node.sync._peers[1].in_flight
    first = owed[blocks[0].hash]
    node.run(DEFAULT_LIMITS.body_timeout_max - 1.0)
    assert owed[blocks[0].hash] is first
    node.run(2.0)
    assert owed[blocks[0].hash] is not first, "it is asked for again"


def on_a_slow_line(node, peer=1):
    node.sync.clocks[peer].is_transferring = lambda: True
    return node


@pytest.mark.parametrize("is_arriving", [True, False])
def test_replies_may_take_minutes_only_while_their_bytes_arrive(monkeypatch, is_arriving):
    monkeypatch.setattr("facechain.node.sync.header_sync.MAX_HEADERS", 2)
    waiting = [ChainBuilder(GENESIS).statement(SUBMITTER, Cancel(note="waits"))]
    node = CatchUp(GENESIS, busy(3, 12), [(200.0, 200.0)], waiting=waiting)
    node.sync.clocks[1].is_transferring = lambda: is_arriving
    node.run(ALL_DAY)
    assert (node.is_done, not node.ended) == (is_arriving, is_arriving)


def test_an_endless_transfer_does_not_excuse_a_peer_for_ever():
    node = on_a_slow_line(CatchUp(GENESIS, busy(3, 12), [PROMPT]))
    node.peers[1].is_answered = lambda question: not isinstance(question, GetBody)
    node.run(3_600.0)
    assert list(node.ended) == [1]


def test_a_slow_transfer_holds_back_no_block_that_another_peer_has():
    node = on_a_slow_line(CatchUp(GENESIS, busy(3, 12), [(500.0, 500.0), PROMPT]))
    node.run(DEFAULT_LIMITS.body_timeout + 5.0)
    assert node.is_done
    assert not node.ended


def test_a_slow_transfer_holds_back_no_statement_that_another_peer_has():
    waiting = ChainBuilder(GENESIS).statement(SUBMITTER, Cancel(note="waits"))
    node = on_a_slow_line(CatchUp(GENESIS, busy(3, 12), [SLOW, PROMPT], waiting=[waiting]))
    assert node.relay.on_tick(RelayLimits().request_timeout) == [
        Send(2, GetStatements(leaves=(waiting.leaf,)))
    ]


@pytest.mark.parametrize("away_seconds, continues", [(60.0, True), (700.0, False)])
def test_a_body_continues_after_a_dropped_connection(monkeypatch, away_seconds, continues):
    monkeypatch.setattr("facechain.node.wire.reply_packing.CHUNK_BYTES", 1_200)
    node = CatchUp(GENESIS, busy(3, 12)[:1], [(1.0, 1.0)])
    node.run(3.0)
    theirs = node.peers[1]
    node.take(node.sync.on_disconnected(1, node.now))
    theirs.questions.clear()
    node.now += away_seconds
    node.take([*node.sync.on_tick(node.now), *node.sync.on_connected(1, node.now)])
    node.deliver(1, [Send(US, theirs.sync.status())])
    assert (theirs.questions[-1].start > 0) == continues
    node.run(ALL_DAY)
    assert node.is_done


def test_two_slow_peers_do_not_both_send_a_whole_body(monkeypatch):
    monkeypatch.setattr("facechain.node.wire.reply_packing.CHUNK_BYTES", 1_200)
    node = CatchUp(GENESIS, busy(1, 36), [(45.0, 45.0)] * 2)
    on_a_slow_line(on_a_slow_line(node), 2).run(ALL_DAY)
    assert node.is_done
    assert node.sync.counts.statements_fetched < 36 * 1.25
