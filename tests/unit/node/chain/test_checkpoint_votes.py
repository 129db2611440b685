"""Where administrators call a node that is on another chain than the one that a quorum vouched for."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass

import pytest

from facechain.consensus.base.signing import LedgerKey
from facechain.consensus.block import Block
from facechain.consensus.payloads import Checkpoint
from facechain.consensus.statement import Statement
from facechain.node.chain.active_chain import ActiveChain, ChainPolicy
from facechain.node.chain.checkpoint_votes import VOTES_EACH
from facechain.node.maintenance.rollback import roll_back_store
from facechain.node.store.memory import MemoryStore
from facechain.node.store.meta_keys import CHECKPOINT_VOTES_KEY
from facechain.node.store.schema import Table
from support.chain import PRODUCER, STRANGER, ChainBuilder, keys, make_genesis
from support.whole_steps import accept_block

ADMINISTRATORS = keys(3, start=50)
(OTHER_PRODUCER,) = keys(1, start=90)
GENESIS = make_genesis(
    administrators=ADMINISTRATORS, producers=(PRODUCER, OTHER_PRODUCER), quorum=2, heartbeat_ms=0
)
NOW_MS = 2 * GENESIS.time_ms


@dataclass(frozen=True, slots=True, kw_only=True)
class Parted:
    """A chain that went two ways: the light one has votes for its first block, the heavy one is twice as long."""

    trunk: Sequence[Block]
    light: Sequence[Block]
    heavy: Sequence[Block]
    votes: Sequence[Statement]


def take(chain: ActiveChain, votes: Iterable[Statement]) -> list[Statement]:
    """Give a chain votes that peers brought; return those that it took."""
    fresh = chain.votes.select(votes)
    chain.take_votes(fresh)
    return fresh


def called_to(chain: ActiveChain) -> bytes | None:
    return None if chain.pending_checkpoint is None else chain.pending_checkpoint.block_hash


def part(signers: Sequence[LedgerKey], *, sealed: bool = True) -> Parted:
    builder = ChainBuilder(GENESIS)
    trunk = builder.mine_many(3)
    fork = trunk[-1]
    light = [builder.mine(parent=fork)]
    place = Checkpoint(height=light[0].header.height, block_hash=light[0].hash)
    votes = [builder.statement(key, place, parent=light[0], sequence=0) for key in signers]
    light.append(builder.mine(votes if sealed else [], parent=light[0]))
    light.append(builder.mine(parent=light[-1]))
    heavy = [builder.mine(parent=fork, key=OTHER_PRODUCER)]
    while len(heavy) < 2 * len(light):
        heavy.append(builder.mine(parent=heavy[-1], key=OTHER_PRODUCER))
    return Parted(trunk=trunk, light=light, heavy=heavy, votes=votes)


def chain_with(*blocks: Sequence[Block], store: MemoryStore | None = None, **policy: int) -> ActiveChain:
    chain = ActiveChain.open(store or MemoryStore.open(), GENESIS, ChainPolicy(**policy))
    for part_of_it in blocks:
        for block in part_of_it:
            accept_block(chain, block, now_ms=NOW_MS)
    return chain


@pytest.mark.parametrize("heavy_first", [True, False])
def test_a_quorum_calls_a_node_to_the_lighter_chain(heavy_first: bool) -> None:
    parted = part(ADMINISTRATORS[:2])
    branches = (parted.heavy, parted.light) if heavy_first else (parted.light, parted.heavy)
    chain = chain_with(parted.trunk, *branches)
    if heavy_first:
        assert chain.tree.tip.hash == parted.heavy[-1].hash
        assert take(chain, parted.votes) == list(parted.votes)
        assert called_to(chain) == parted.light[0].hash
        chain.advance()
    assert chain.tree.tip.hash == parted.light[-1].hash
    assert called_to(chain) is None
    assert chain.checkpoint_height == parted.light[0].header.height


@pytest.mark.slow
def test_it_goes_there_once_the_blocks_are_here() -> None:
    parted = part(ADMINISTRATORS[:2])
    chain = chain_with(parted.trunk, parted.heavy)
    take(chain, parted.votes)
    assert not chain.advance().changed
    assert called_to(chain) == parted.light[0].hash
    accept_block(chain, parted.light[0], now_ms=NOW_MS)
    assert chain.tree.tip.hash == parted.light[0].hash
    # The votes are in no block yet, and hold it all the same.
    assert chain.checkpoint_height == parted.light[0].header.height
    assert not chain.advance().changed


@pytest.mark.parametrize("signers", [ADMINISTRATORS[:1], (ADMINISTRATORS[0], STRANGER)])
def test_fewer_than_a_quorum_call_nobody(signers: Sequence[LedgerKey]) -> None:
    parted = part(signers, sealed=False)
    chain = chain_with(parted.trunk, parted.heavy, parted.light)
    take(chain, parted.votes)
    assert called_to(chain) is None
    assert not chain.advance().changed


def test_a_restarted_node_still_shows_the_votes_that_no_block_has():
    parted, store = part(ADMINISTRATORS[:2], sealed=False), MemoryStore.open()
    chain = chain_with(parted.trunk, parted.light[:1], store=store)
    take(chain, parted.votes)
    unknown, builder = Checkpoint(height=99, block_hash=bytes(32)), ChainBuilder(GENESIS)
    take(chain, [builder.statement(key, unknown, sequence=1) for key in ADMINISTRATORS[:2]])
    accept_block(chain, parted.light[1], now_ms=NOW_MS)
    restarted = chain_with(store=store)
    assert restarted.checkpoint_height == parted.light[0].header.height
    assert set(restarted.votes.told()) == {vote.leaf for vote in parted.votes}


def test_votes_are_stored_apart_only_until_a_block_has_them():
    builder, store = ChainBuilder(GENESIS), MemoryStore.open()
    first, second = builder.mine_many(2)
    votes = [
        builder.statement(key, Checkpoint(height=1, block_hash=first.hash)) for key in ADMINISTRATORS[:2]
    ]
    chain = chain_with([first], store=store)
    take(chain, votes)
    for block, is_apart in ((second, True), (builder.mine(votes), False)):
        accept_block(chain, block, now_ms=NOW_MS)
        with store.read() as reader:
            assert (reader.get(Table.META, CHECKPOINT_VOTES_KEY) is not None) is is_apart


def test_forced_rollback_forgets_the_votes_that_would_call_the_node_back():
    parted, store = part(ADMINISTRATORS[:2], sealed=False), MemoryStore.open()
    chain = chain_with(parted.trunk, parted.light[:1], store=store)
    take(chain, parted.votes)
    accept_block(chain, parted.light[1], now_ms=NOW_MS)
    roll_back_store(store, len(parted.trunk), force=True)
    restarted = chain_with(parted.heavy, parted.light, store=store)
    assert (restarted.tree.tip.hash, restarted.votes.told()) == (parted.heavy[-1].hash, ())


def test_node_starts_after_a_forced_rollback_was_interrupted():
    def interrupt(*_):
        raise KeyboardInterrupt

    parted, store = part(ADMINISTRATORS[:2]), MemoryStore.open()
    chain_with(parted.trunk, parted.light, store=store)
    with pytest.raises(KeyboardInterrupt):
        roll_back_store(store, len(parted.trunk), force=True, progress=interrupt)
    assert chain_with(store=store).checkpoint_height == 0


def test_a_node_goes_no_deeper_than_its_operator_allows() -> None:
    parted = part(ADMINISTRATORS[:2])
    chain = chain_with(parted.trunk, parted.heavy, parted.light, max_reorg=2)
    assert chain.refused_candidates() == ()
    take(chain, parted.votes)
    assert not chain.advance().changed
    # The operator is told, and no peer is asked for that chain.
    assert [node.hash for node in chain.refused_candidates()] == [parted.light[0].hash]
    assert called_to(chain) is None


def test_a_node_stays_with_the_checkpoint_that_it_accepted() -> None:
    parted = part(ADMINISTRATORS[:2])
    builder = ChainBuilder(GENESIS)
    own = [builder.mine(key=OTHER_PRODUCER) for _ in range(4)]
    place = Checkpoint(height=4, block_hash=own[-1].hash)
    own.append(builder.mine([builder.statement(key, place) for key in ADMINISTRATORS[1:]]))
    held = chain_with(own)
    take(held, parted.votes)
    assert held.checkpoint_height == 4
    for block in (*parted.trunk, *parted.light):
        accept_block(held, block, now_ms=NOW_MS)
    assert held.tree.tip.hash == own[-1].hash


def test_forged_votes_are_not_taken() -> None:
    parted = part(ADMINISTRATORS[:2])
    chain = chain_with(parted.trunk, parted.heavy)
    first, second = parted.votes
    forged = Statement(first.header_bytes, second.signature, first.payload)
    assert take(chain, [forged, *parted.heavy[0].body.statements]) == []
    assert take(chain, [first]) == [first]
    assert take(chain, [first]) == []


def test_a_node_that_starts_again_has_the_votes_to_tell() -> None:
    parted, store = part(ADMINISTRATORS[:2]), MemoryStore.open()
    before = chain_with(parted.trunk, parted.light, store=store)
    told = {item.leaf for item in parted.votes}
    assert set(before.votes.told()) == told
    again = chain_with(store=store)
    assert set(again.votes.told()) == told
    assert {again.votes.get(leaf) for leaf in told} == set(parted.votes)


def test_a_node_that_starts_between_two_votes_tells_both():
    """Others may be on another chain and have neither, so they are called only if this node has both."""
    builder, store = ChainBuilder(GENESIS), MemoryStore.open()
    first = builder.mine()
    place = Checkpoint(height=1, block_hash=first.hash)
    votes = [builder.statement(key, place, sequence=0) for key in ADMINISTRATORS[:2]]
    assert chain_with([first, builder.mine(votes[:1])], store=store).votes.told() == ()
    again = chain_with([builder.mine(votes[1:])], store=store)
    assert set(again.votes.told()) == {item.leaf for item in votes}


def test_a_crash_before_the_votes_are_in_a_block_changes_nothing() -> None:
    parted, store = part(ADMINISTRATORS[:2], sealed=False), MemoryStore.open()
    chain = chain_with(parted.trunk, parted.heavy, parted.light, store=store)
    take(chain, parted.votes)
    chain.advance()
    assert chain.tree.tip.hash == parted.light[-1].hash
    again = chain_with(store=store)
    assert again.tree.tip.hash == parted.light[-1].hash
    assert again.votes.final == chain.votes.final


def test_a_second_quorum_on_another_chain_moves_nobody_again() -> None:
    """One administrator said yes to both: nodes stay where they went first, and their operators are told."""
    parted = part(ADMINISTRATORS[:2], sealed=False)
    chain = chain_with(parted.trunk, parted.heavy, parted.light)
    take(chain, parted.votes)
    chain.advance()
    top = parted.heavy[-1]
    place = Checkpoint(height=top.header.height, block_hash=top.hash)
    again = [ChainBuilder(GENESIS).statement(key, place, sequence=1) for key in ADMINISTRATORS[1:]]
    assert take(chain, again) == again
    assert chain.votes.final == (top.header.height, top.hash)
    assert not chain.advance().changed
    assert top.hash in {node.hash for node in chain.refused_candidates()}


def vote(key: LedgerKey, height: int) -> Statement:
    return ChainBuilder(GENESIS).statement(
        key, Checkpoint(height=height, block_hash=height.to_bytes(32, "big")), sequence=height
    )


def test_the_newest_votes_of_each_administrator_are_kept() -> None:
    chain = chain_with()
    votes = [vote(ADMINISTRATORS[0], height) for height in range(1, VOTES_EACH + 5)]
    assert take(chain, votes) == votes
    assert [chain.votes.get(item.leaf) is not None for item in votes] == [False] * 4 + [True] * VOTES_EACH
    # An old one is no news, however often a peer brings it.
    assert take(chain, votes) == []


def test_who_is_no_administrator_any_more_hides_nobody_s_vote() -> None:
    chain, (first, second, third) = chain_with(), ADMINISTRATORS
    take(chain, [vote(first, 2**40), vote(second, 2**40), vote(second, 7), vote(third, 7)])
    assert chain.votes.final == (2**40, (2**40).to_bytes(32, "big"))
    chain.votes.on_connected((), [second.public, third.public])
    assert chain.votes.final == (7, (7).to_bytes(32, "big"))


def test_a_block_further_up_is_waited_for() -> None:
    parted = part(ADMINISTRATORS[:2])
    chain = chain_with(parted.trunk[:1])
    take(chain, parted.votes)
    assert chain.pending_checkpoint is None
    for block in (*parted.trunk[1:], *parted.light):
        chain.accept_header(block.sealed, now_ms=NOW_MS)
    assert chain.pending_checkpoint is not None
    assert not chain.pending_checkpoint.is_away
