"""Real witnesses and paced miners through a partition; `make simulate` runs more, and longer ones."""

from facechain.client.base.checkpoint_status import Checkpoints
from simulation.finality import Plan
from simulation.simulate import simulate

PLAN = Plan(administrators=2, depth=1, partitions=1, splits=(1,))


def test_checkpoints_go_on_after_a_vote_for_a_stale_block():
    outcome = simulate(1, is_witnessed=True, plan=PLAN)
    assert not outcome.violation
    assert outcome.counts["stale_votes"]


def test_a_thief_outgrows_a_revocation_only_if_witnesses_ignore_it(monkeypatch):
    plan = Plan(administrators=3, depth=1, has_theft=True)
    outcome = simulate(1, is_witnessed=True, plan=plan)
    assert not outcome.violation
    assert outcome.counts["forks_below_revocation"]
    monkeypatch.setattr(Checkpoints, "removal_heights", lambda _: [])
    assert "outgrown" in simulate(1, is_witnessed=True, plan=plan).violation
