"""A few seeds, the shortest history of each fault that seeds have found, and the harness itself."""

from pathlib import Path

import pytest

from histories.history import History, draw
from histories.running import run, shrink
from histories.steps.table import STEPS
from histories.undone_fixes import UNDONE

FOUND = sorted((Path(__file__).parent / "found").glob("*.txt"))


@pytest.mark.parametrize("seed", [1, 2, 3])
def test_a_random_history_keeps_all_promises(seed):
    outcome = run(draw(seed), print)
    assert outcome.violation is None
    assert outcome.effects.total() > outcome.steps / 3


@pytest.mark.parametrize("path", FOUND, ids=lambda path: path.stem)
def test_a_fault_that_was_found_stays_fixed(path):
    assert run(History.parse(path.read_text()), print).violation is None


def test_seeds_draw_every_step_and_repeat_from_their_text():
    histories = [draw(seed) for seed in range(60)]
    assert [History.parse(str(draw(seed))) for seed in range(60)] == histories
    assert {line.split()[0] for history in histories for line in history.steps} == set(STEPS)


def test_a_failing_history_shrinks_to_the_steps_that_matter():
    needed = (
        "publish at=lab new=1 author=ann kind=model mined=1",
        "withdraw_model at=lab data=1 signer=author",
    )
    history = History("single", (needed[0], "vote at=lab", needed[1], "restart at=lab"))
    with UNDONE["withdrawn-model-is-served"]():
        shortest, outcome = shrink(history, run(history))
    assert (shortest.steps, outcome.violation.promise) == (needed, "removed-not-served")


def test_every_fix_can_still_be_undone():
    assert len(UNDONE) == 10
    for undo in UNDONE.values():
        with undo():  # raises if the code that it replaces is gone
            pass
