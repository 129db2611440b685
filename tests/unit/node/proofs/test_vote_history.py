"""The summary of checkpoint votes: it plans the same links as all votes, and does not grow with the chain."""

import random

import pytest

from facechain.consensus.audit.checkpoint_chain import MAX_LINKS
from facechain.consensus.state import OPEN_END, RoleEntry
from facechain.node.index.checkpoint_votes import voted_blocks
from facechain.node.proofs import vote_history
from facechain.node.proofs.checkpoint_chain import plan_links
from facechain.node.proofs.vote_history import Terms, VoteHistory
from support.chain import ChainBuilder, keys, make_genesis
from support.links import vouch
from support.registry import follow, open_chain
from support.statements import rotation

KEYS = keys(45, start=940)
GENESIS = make_genesis(administrators=KEYS[:3], quorum=2)


def replaced_one_by_one(replacements, checkpoints_each):
    """Return the votes and roles of a chain whose oldest administrator is replaced again and again."""
    publics, roles = [key.public for key in KEYS], {}
    for number in range(replacements + 3):
        until = (number + 1) * checkpoints_each + 1 if number < replacements else OPEN_END
        roles[publics[number]] = RoleEntry(intervals=((max(number - 2, 0) * checkpoints_each + 1, until),))
    heights = range(1, (replacements + 1) * checkpoints_each)
    return [(at, at.to_bytes(32), frozenset(publics[at // checkpoints_each :][:3])) for at in heights], roles


def test_summary_has_two_checkpoints_for_each_term_whatever_its_length():
    for length in (10, 1_000):
        votes, roles = replaced_one_by_one(5, length)
        assert len(Terms(roles, {}).useful(votes)) == 12


def test_after_too_many_replacements_links_still_reach_older_checkpoints():
    plan = plan_links(GENESIS, *replaced_one_by_one(40, 10))
    assert (len(plan), plan[-1].height) == (MAX_LINKS, 10 * MAX_LINKS + 9)


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(3))
def test_summary_updated_from_new_blocks_plans_like_all_votes(seed, monkeypatch):
    draw, builder, chain = random.Random(seed), ChainBuilder(GENESIS), open_chain(GENESIS)
    board, spare, blocks = list(KEYS[:3]), list(KEYS[3:]), [follow(chain, builder.mine())]
    with chain.snapshot() as reader:
        history = VoteHistory.read(reader)
    monkeypatch.delattr(vote_history, "voted_blocks")
    for step in range(60):
        block = draw.choice(blocks[-draw.choice((1, 1, 20)) :])
        voted = builder.view().endorsers(block.header.height, block.hash)
        said = vouch(
            builder, block, [key for key in board if key.public not in voted and draw.random() < 0.7]
        )
        if step % 15 == 14:
            old = board.pop(0)
            board.append(spare.pop())
            said.append(builder.statement(old, rotation(old, board[-1], builder.network_id)))
        blocks.append(follow(chain, builder.mine(said)))
        with chain.snapshot() as reader:
            history, votes = VoteHistory.read(reader, history), list(voted_blocks(reader))
        for flag in (False, True):
            plan = plan_links(GENESIS, history.endorsed, history.administrators, for_every_auditor=flag)
            with monkeypatch.context() as patch:
                patch.setattr(Terms, "useful", lambda _, endorsed: endorsed)
                assert plan == plan_links(GENESIS, votes, history.administrators, for_every_auditor=flag)
    assert len(plan) > 1
