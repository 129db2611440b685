"""Two nodes with conflicting final blocks both report it, and nothing but a quorum's signatures makes them do so."""

import shlex
from dataclasses import replace

import pytest

from facechain.cli.main import run
from facechain.consensus.enums_and_permissions import Role, RoleAction
from facechain.consensus.payloads import Checkpoint, ProtocolUpgrade, RoleProposal
from facechain.node.api.views.node_status import peer_view
from facechain.node.chain.active_chain import ActiveChain
from facechain.node.chain.checkpoint_votes import VOTES_EACH
from facechain.node.maintenance.doctor_quorum_checks import examine_splits
from facechain.node.peers.split_watch import Split, SplitWatch
from facechain.node.store.memory import MemoryStore
from support.chain import STRANGER, ChainBuilder, keys, make_genesis, seed
from support.live import live_node
from support.submitting import PAST_MS
from support.whole_steps import accept_block

ALICE, BOB, CAROL, *MINERS = keys(5, start=50)


def network(*administrators, quorum=1):
    genesis = make_genesis(
        administrators=administrators, producers=MINERS, quorum=quorum, heartbeat_ms=0, time_ms=PAST_MS
    )
    return genesis, ChainBuilder(genesis)


def vote(builder, key, block, sequence=0):
    place = Checkpoint(height=block.header.height, block_hash=block.hash)
    return builder.statement(key, place, parent=block, sequence=sequence)


def branch(builder, trunk, miner, voters, checkpoints=1):
    blocks = [trunk, builder.mine(parent=trunk, key=miner)]
    for number in range(checkpoints):
        votes = [vote(builder, key, blocks[-1], number) for key in voters]
        blocks.append(builder.mine(votes, parent=blocks[-1], key=miner))
    return blocks


def chain_with(genesis, blocks):
    chain = ActiveChain.open(MemoryStore.open(), genesis)
    for block in blocks:
        accept_block(chain, block, now_ms=2 * PAST_MS)
    return chain


def findings(live, data_dir=None):
    return list(examine_splits(map(peer_view, live.node.peers()), data_dir))


def has_conflict(live):
    return any("conflicting final blocks" in item.found for item in findings(live))


@pytest.mark.parametrize(
    "administrators, checkpoints",
    [((ALICE, BOB), 2), ((ALICE,), VOTES_EACH + 2)],
    ids=["1-of-2", "abandoned"],
)
async def test_both_nodes_report_the_conflict_until_one_is_rolled_back(tmp_path, administrators, checkpoints):
    genesis, builder = network(*administrators)
    trunk = builder.mine(key=MINERS[0])
    ours = branch(builder, trunk, MINERS[0], [ALICE], checkpoints)
    async with live_node(tmp_path / "second", genesis) as second:
        await second.node.submit_blocks(branch(builder, trunk, MINERS[1], administrators[-1:]))
    async with live_node(tmp_path / "server", genesis) as server:
        await server.node.submit_blocks(ours)
        async with live_node(tmp_path / "second", genesis, peers=[server]) as second:
            await server.until(lambda: has_conflict(server) and has_conflict(second))
            advised = findings(second, tmp_path / "second")[0].advice.command
        assert advised.startswith("facechain db rollback --to 1 --refuse --force --data-dir ")
        assert run(shlex.split(advised)[1:]) == 0
        async with live_node(tmp_path / "second", genesis, peers=[server]) as second:
            await second.until(lambda: second.tip == server.tip)
            assert (findings(server), findings(second)) == ([], [])


async def test_only_the_signatures_of_a_quorum_prove_a_conflict():
    genesis, builder = network(ALICE, BOB, CAROL, quorum=2)
    trunk = builder.mine(key=MINERS[0])
    ours, other = branch(builder, trunk, MINERS[0], [ALICE, BOB]), builder.mine(parent=trunk, key=MINERS[1])
    watch, unknown = SplitWatch(chain_with(genesis, [*ours, other])), seed("a tip without headers")
    carols, bobs = vote(builder, CAROL, other), vote(builder, BOB, other)
    forged = replace(bobs, signature=carols.signature)
    await watch.on_refused([carols, vote(builder, CAROL, other, 1), forged, vote(builder, STRANGER, other)])
    assert (watch.split_from(other.hash, None), watch.split_from(unknown, None)) == (None, None)
    await watch.on_refused([bobs])
    assert watch.split_from(other.hash, None) == Split(fork_height=1, final_height=2)
    assert watch.split_from(unknown, None) == Split(fork_height=None, final_height=2)
    assert watch.split_from(trunk.hash, None) is None


def test_a_refused_branch_without_votes_is_no_conflict_of_final_blocks():
    genesis, builder = network(ALICE)
    trunk = builder.mine(key=MINERS[0])
    ours, longer = branch(builder, trunk, MINERS[0], [ALICE]), branch(builder, trunk, MINERS[1], [], 4)
    watch = SplitWatch(chain_with(genesis, [*ours, *longer[1:]]))
    assert watch.split_from(longer[-1].hash, None) == Split(fork_height=1, final_height=None)


def test_votes_for_a_higher_branch_do_not_displace_those_for_the_own_final_block():
    genesis, builder = network(ALICE)
    trunk = builder.mine(key=MINERS[0])
    ours = branch(builder, trunk, MINERS[0], [ALICE])
    chain, (own,) = chain_with(genesis, ours), ours[-1].body.statements
    for block in branch(builder, trunk, MINERS[1], [ALICE], VOTES_EACH + 2):
        chain.take_votes(block.body.statements)
    assert (own.leaf in chain.votes.told(), chain.votes.get(own.leaf)) == (True, own)


async def test_conflict_is_still_reported_after_the_quorum_was_raised():
    genesis, builder = network(ALICE, BOB)
    upgrade = builder.statement(BOB, ProtocolUpgrade(version=2, activation_height=2))
    trunk = builder.mine([upgrade], key=MINERS[0])
    ours, other = branch(builder, trunk, MINERS[0], [ALICE]), builder.mine(parent=trunk, key=MINERS[1])
    change = RoleProposal(
        action=RoleAction.QUORUM,
        role=Role.ADMIN,
        subject=bytes(32),
        encryption_key=None,
        suspect_since=None,
        note="",
        quorum=2,
    )
    ours.append(builder.mine([builder.statement(ALICE, change, sequence=1)], parent=ours[-1], key=MINERS[0]))
    watch = SplitWatch(chain_with(genesis, [*ours, other]))
    await watch.on_refused([vote(builder, BOB, other, 1)])
    assert watch.split_from(other.hash, None) == Split(fork_height=1, final_height=2)
