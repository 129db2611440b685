"""What the pool makes of the rules that came with protocol version 2."""

import pytest

from facechain.consensus.base.errors import RuleViolation
from facechain.consensus.base.signing import LedgerKey
from facechain.consensus.enums_and_permissions import Role
from facechain.node.mempool import Drop, Mempool
from facechain.node.mempool.limits import MempoolRefusal
from facechain.node.mempool.pending_state import ALONE_BLOCKS, ALONE_SPACINGS, TipState, lone_sealer
from support.chain import ADMIN, PRODUCER, SUBMITTER, ChainBuilder, keys, make_genesis
from support.statements import grant, revoke, wanted_quorum

DAY_MS = 86_400_000


def tip_of(chain: ChainBuilder) -> TipState:
    alone = lone_sealer(chain.tree.tip, chain.params.spacing_ms)
    return TipState(height=chain.height, hash=chain.tip.hash, state=chain.view(), lone_sealer=alone)


def test_a_peer_that_is_ahead_is_not_to_blame_for_what_a_later_version_knows() -> None:
    chain = ChainBuilder(make_genesis())
    pool = Mempool(chain.params, chain.network_id)
    with pytest.raises(MempoolRefusal, match=r"bad-payload: .* the network is at version 1") as refused:
        pool.add(chain.statement(ADMIN, wanted_quorum(1)), tip_of(chain))
    assert not isinstance(refused.value, RuleViolation), "which would be punished"


def test_pool_and_miner_keep_to_the_daily_quota() -> None:
    """Three of four batches are a day's; the fourth has to wait for the next day."""
    chain = ChainBuilder(
        make_genesis(
            version=2,
            max_author_day_bytes=11_000,
            max_statement_bytes=4_096,
            max_author_bytes=4_096,
            spacing_ms=DAY_MS // 4,
            half_life_ms=30 * DAY_MS,
        )
    )
    pool = Mempool(chain.params, chain.network_id)
    batches = [chain.batch(SUBMITTER, 30, name=str(number)) for number in range(4)]
    for batch in batches[:3]:
        pool.add(batch, tip_of(chain))
    with pytest.raises(RuleViolation, match=r"author-quota: .*the quota resets at block 5,"):
        pool.add(batches[3], tip_of(chain))
    for batch in batches[:3]:
        chosen = pool.select(tip_of(chain))
        assert chosen == (batch,)
        pool.on_update(connected=[chain.mine(chosen)], disconnected=(), tip=tip_of(chain))
    with pytest.raises(RuleViolation, match="author-quota"):
        pool.add(batches[3], tip_of(chain))
    pool.on_update(connected=[chain.mine()], disconnected=(), tip=tip_of(chain))
    pool.add(batches[3], tip_of(chain))
    assert pool.select(tip_of(chain)) == (batches[3],)


def test_a_revocation_waits_for_another_producer_only_while_one_is_at_work() -> None:
    """Nobody but that producer seals any more: the administrator is told, and what he says next gets in."""
    other, third = keys(2, start=90)
    chain = ChainBuilder(make_genesis(producers=(PRODUCER, other), version=2, heartbeat_ms=0))
    pool = Mempool(chain.params, chain.network_id)
    long_ms = ALONE_SPACINGS * chain.params.spacing_ms
    gone = chain.statement(ADMIN, revoke(Role.PRODUCER, PRODUCER))

    def follow(key: LedgerKey, after_ms: int) -> tuple[Drop, ...]:
        block = chain.mine(key=key, time_ms=chain.tip.header.time_ms + after_ms)
        return pool.on_update(connected=[block], disconnected=(), tip=tip_of(chain))

    follow(other, 1)
    follow(PRODUCER, 1)
    pool.add(gone, tip_of(chain))
    assert follow(PRODUCER, long_ms - 1) == ()
    (drop,) = follow(PRODUCER, 1)
    assert drop.code == "own-sealer"
    with pytest.raises(RuleViolation, match=r"own-sealer: .*let another key mine"):
        pool.add(gone, tip_of(chain))
    pool.add(chain.statement(ADMIN, grant(Role.PRODUCER, third)), tip_of(chain))
    pool.on_update(connected=[chain.mine(pool.select(tip_of(chain)))], disconnected=(), tip=tip_of(chain))
    follow(third, 1)
    pool.add(chain.statement(ADMIN, revoke(Role.PRODUCER, PRODUCER)), tip_of(chain))
    assert len(pool.select(tip_of(chain))) == 1


def test_many_quick_blocks_in_a_row_show_a_lone_producer_too() -> None:
    chain = ChainBuilder(make_genesis(heartbeat_ms=0))
    found = []
    for _ in range(ALONE_BLOCKS):
        chain.mine(time_ms=chain.tip.header.time_ms + 1)
        found.append(tip_of(chain).lone_sealer)
    assert found == [None] * (ALONE_BLOCKS - 1) + [PRODUCER.public]
