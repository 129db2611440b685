"""The yes/no question is asked only at a terminal, and its default is no."""

import io
import os
import pty
import sys

import pytest

from facechain.cli.common.questions import can_ask, confirm, require_yes
from facechain.cli.errors import RefusedError


@pytest.fixture
def keyboard(monkeypatch):
    """Return a function that puts the named streams on a terminal, and types an answer there."""
    keys, terminal = pty.openpty()
    with open(terminal, closefd=False) as reading, open(terminal, "w", closefd=False) as writing:

        def type_answer(answer, streams=("stdin", "stderr")):
            monkeypatch.setattr(sys, "stdin", reading if "stdin" in streams else io.StringIO(answer))
            monkeypatch.setattr(sys, "stderr", writing if "stderr" in streams else io.StringIO())
            os.write(keys, answer.encode())

        yield type_answer
        monkeypatch.undo()
    os.close(keys)
    os.close(terminal)


@pytest.mark.parametrize(
    "answer, expected",
    [("y\n", True), ("YES\n", True), ("\n", False), ("n\n", False), ("what\ny\n", True)],
)
def test_only_yes_confirms(keyboard, answer, expected):
    keyboard(answer)
    assert can_ask()
    assert confirm("Go on?") is expected


@pytest.mark.parametrize("streams", [(), ("stdin",), ("stderr",)])
def test_nothing_is_read_without_a_terminal(keyboard, streams):
    keyboard("y\n", streams)
    assert not can_ask()
    assert not confirm("Go on?")
    assert sys.stdin.readline() == "y\n"


def test_no_terminal_means_no_unless_the_answer_was_given(keyboard):
    keyboard("y\n", ())
    require_yes("Go on?", is_waived=True)
    with pytest.raises(RefusedError, match="no terminal") as refusal:
        require_yes("Go on?", is_waived=False)
    assert "--yes" in refusal.value.advice
