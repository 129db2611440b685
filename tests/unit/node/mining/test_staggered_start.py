"""The order in which idle producers start: everybody's own place, another one for each tip, nobody waited for long."""

import asyncio

from facechain.consensus.header_tree_node import HeaderNode
from facechain.node.mining.controller import mining_situation
from facechain.node.mining.staggered_start import (
    PLACES_MAX,
    RECENT_BLOCKS,
    SLOT_MS_MAX,
    has_mined_recent_blocks,
    mines_alone,
    recent_producer_keys,
    turn_ms,
)
from support.chain import PRODUCER, STRANGER, ChainBuilder, keys, make_genesis, seed
from support.deadline import eventually
from support.ledger import EASY, Ledger, ledger_key
from support.ledger import PRODUCER as MINER
from support.mining import InlineSearch, LedgerChain, ManualClock, miner

KEYS = [key.public for key in keys(3, start=800)]


def turns(tip: bytes, spacing_ms: int = 10_000) -> list[int]:
    return [turn_ms(tip, key, KEYS, spacing_ms=spacing_ms) for key in KEYS]


def test_each_producer_has_a_place_of_its_own() -> None:
    orders = [turns(seed(f"tip {number}")) for number in range(200)]
    assert all(sorted(order) == [0, SLOT_MS_MAX, 2 * SLOT_MS_MAX] for order in orders)
    first = [order.index(0) for order in orders]
    assert all(40 < first.count(number) < 95 for number in range(3))


def test_a_key_has_mined_the_recent_blocks_unless_another_producer_signed_one():
    own, other, reserve = KEYS

    def tip_after(*signers):
        tip = None
        for height, signer in enumerate((bytes(32), *signers)):
            tip = HeaderNode(
                block_hash=b"", height=height, time_ms=0, producer=signer, chainwork=0, parent=tip
            )
        return tip

    assert has_mined_recent_blocks(tip_after(own), own, {own, reserve})
    assert has_mined_recent_blocks(tip_after(other, *[own] * RECENT_BLOCKS), own, KEYS)
    assert not has_mined_recent_blocks(tip_after(other, *[own] * (RECENT_BLOCKS - 1)), own, KEYS)
    assert has_mined_recent_blocks(tip_after(other, own), own, {own}), "the other key was revoked or rotated"
    assert not has_mined_recent_blocks(tip_after(own), own, {other})


def test_slots_are_short_in_a_quick_network_and_few_in_a_large_one() -> None:
    assert sorted(turns(seed("tip"), spacing_ms=1_000)) == [0, 200, 400]
    many = [key.public for key in keys(20, start=800)]
    places = [turn_ms(seed("tip"), key, many, spacing_ms=10_000) // SLOT_MS_MAX for key in many]
    assert max(places) == PLACES_MAX


def test_who_sealed_nothing_lately_is_not_waited_for() -> None:
    first, second = keys(2, start=800)
    chain = ChainBuilder(make_genesis(producers=(PRODUCER, first, second), heartbeat_ms=0))
    granted = {key.public for key in (PRODUCER, first, second)}
    assert recent_producer_keys(chain.tree.tip, granted) == granted
    chain.mine(key=first)
    chain.mine_many(RECENT_BLOCKS - 1)
    assert recent_producer_keys(chain.tree.tip, granted) == {first.public, PRODUCER.public}
    chain.mine()
    assert recent_producer_keys(chain.tree.tip, granted) == {PRODUCER.public}


async def test_the_miner_starts_when_it_is_its_turn() -> None:
    author, other = ledger_key(11), ledger_key(12)
    ledger = Ledger(authors=(author,), producers=(MINER, other))
    ledger.mine(ledger.note(author, 0), producer=other)
    while not (wait := turn_of_miner(ledger)):
        ledger.mine(ledger.note(author, ledger.height), producer=other)
    chain, clock = LedgerChain(ledger), ManualClock(ledger.tree.tip.time_ms + 1)
    task = asyncio.create_task(miner(chain, InlineSearch(), clock).run())
    try:
        await eventually(lambda: bool(clock.sleeping_ms()), seconds=10, what="the miner sleeps")
        assert clock.sleeping_ms() == [EASY.heartbeat_ms + wait - 1]
        chain.receive(ledger.note(author, ledger.height))
        await eventually(lambda: clock.sleeping_ms() == [wait], seconds=10, what="the miner waits its turn")
        clock.advance(wait)
        await eventually(lambda: bool(chain.submitted), seconds=10, what="a block")
    finally:
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)
    assert chain.submitted[0].header.time_ms == clock.now_ms()


def turn_of_miner(ledger: Ledger) -> int:
    tip = ledger.tree.tip
    return turn_ms(tip.hash, MINER.public, recent_producer_keys(tip, ()), spacing_ms=ledger.params.spacing_ms)


def test_hard_blocks_are_searched_by_all_at_once() -> None:
    chain = ChainBuilder(make_genesis(producers=(PRODUCER, *keys(2, start=800)), heartbeat_ms=0))
    found = set()
    for hashes_per_second in (0.0, 0.1, 10.0):
        for has_statements in (True, False):
            situation = mining_situation(
                chain.tree,
                chain.view(),
                chain.params,
                producer=PRODUCER.public,
                has_statements=has_statements,
                first_producers=KEYS,
                hashes_per_second=hashes_per_second,
            )
            found.add((hashes_per_second, has_statements, situation.turn_ms > 0))
    late = turn_ms(chain.tip.hash, PRODUCER.public, KEYS, spacing_ms=10_000) > 0
    assert found == {(speed, has, late and not (speed == 0.1 and has)) for speed, has, _ in found}


def test_whoever_has_stale_blocks_seals_too() -> None:
    builder = ChainBuilder(make_genesis(producers=(PRODUCER, STRANGER)))
    builder.mine_many(RECENT_BLOCKS + 2)
    assert mines_alone(builder.tree.tip, PRODUCER.public, ())
    assert not mines_alone(builder.tree.tip, STRANGER.public, ())
    builder.mine(parent=builder.blocks[builder.tree.active[-3].hash], key=STRANGER)
    assert not mines_alone(builder.tree.tip, PRODUCER.public, ())
    builder.mine_many(RECENT_BLOCKS)
    assert mines_alone(builder.tree.tip, PRODUCER.public, ())
