"""Real witnesses and paced miners through a partition; `make simulate` runs more, and longer ones."""

from simulation.finality import Plan
from simulation.simulate import simulate

PLAN = Plan(administrators=2, depth=1, partitions=1, splits=(1,))


def test_checkpoints_go_on_after_a_vote_for_a_stale_block():
    outcome = simulate(1, is_witnessed=True, plan=PLAN)
    assert not outcome.violation
    assert outcome.counts["stale_votes"]
