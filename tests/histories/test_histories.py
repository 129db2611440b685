"""A few seeds, the shortest history of each fault that seeds have found, and the harness itself."""

from pathlib import Path
from random import Random

import pytest

from histories.drawing import SEQUELS, Seed
from histories.history import NO_EFFECT, History
from histories.plots import PLOTS
from histories.running import run, shrink
from histories.steps.table import STEPS
from histories.targets import RATINGS
from histories.undone_fixes import UNDONE

FOUND = sorted((Path(__file__).parent / "found").glob("*.txt"))


@pytest.mark.parametrize("seed", [1, 2, 3])
def test_a_random_history_keeps_all_promises(seed):
    outcome = run(Seed(seed), print)
    assert outcome.violation is None
    assert outcome.effects.total() > outcome.steps / 2


@pytest.mark.parametrize("path", FOUND, ids=lambda path: path.stem)
def test_a_fault_that_was_found_stays_fixed(path):
    assert run(History.parse(path.read_text()), print, is_saved=True).violation is None


def test_each_seed_has_a_subset_of_the_steps_and_twenty_have_all():
    subsets = [set(Seed(seed).weights()) for seed in range(20)]
    assert all(subset < set(STEPS) for subset in subsets)
    assert set().union(*subsets) == set(STEPS)


def test_the_drawing_names_only_steps_that_exist():
    in_plots = {name for plot in PLOTS for seed in range(20) for name, _ in plot(Random(seed), 1)}
    assert in_plots.union(RATINGS, SEQUELS, *SEQUELS.values()) <= set(STEPS)


def test_a_saved_history_fails_if_a_step_has_no_effect():
    steps = "publish at=lab new=1 author=ann kind=plain mined=1", "erase_set at=lab data=1 signer=other"
    outcome = run(History("single", steps), is_saved=True)
    assert outcome.violation.promise == "effect-as-saved"
    assert outcome.history.steps == (steps[0], steps[1] + NO_EFFECT)
    assert run(History.parse(str(outcome.history)), is_saved=True).violation is None


def test_a_failing_history_shrinks_to_the_steps_that_matter():
    needed = (
        "publish at=lab new=1 author=ann kind=model mined=1",
        "withdraw_model at=lab data=1 signer=author",
    )
    history = History("single", (needed[0], "vote at=lab", needed[1], "restart at=lab"))
    with UNDONE["withdrawn-model-is-served"]():
        outcome = shrink(run(history))
    assert (outcome.history.steps, outcome.violation.promise) == (needed, "removed-not-served")


def test_every_fix_can_still_be_undone():
    assert len(UNDONE) == 10
    for undo in UNDONE.values():
        with undo():  # raises if the code that it replaces is gone
            pass
