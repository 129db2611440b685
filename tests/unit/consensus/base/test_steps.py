"""Advice keeps its commands and its kind when it is joined, raised and sent to another process."""

import pickle

from facechain.consensus.base.exit_codes import ReportedError, advice_of
from facechain.consensus.base.steps import (
    Command,
    Plan,
    Step,
    StepKind,
    joined,
    kind_of,
    step_lines,
    steps_of,
)

START = Step("run ", Command("facechain node start"), kind=StepKind.STARTS_NODE)
AGAIN = Step("repeat the command", kind=StepKind.REPEATS)


def test_step_shows_its_command_in_backticks():
    assert START == "run `facechain node start`"
    assert (START.command, AGAIN.command) == ("facechain node start", None)


def test_backticks_in_a_file_name_are_no_command():
    assert Step("rename ", "`reboot`.png").commands == ()


def test_joined_step_has_the_commands_and_kinds_of_its_parts():
    both = joined(", and ", START, None, "", AGAIN)
    assert both == "run `facechain node start`, and repeat the command"
    assert (both.commands, both.kind) == (("facechain node start",), StepKind.STARTS_NODE | StepKind.REPEATS)


def test_plain_text_is_one_step_and_nothing_is_none():
    assert [(step, step.command) for step in steps_of("wait")] == [("wait", None)]
    assert steps_of(None) == steps_of("") == ()
    assert kind_of("wait") is kind_of(None) is StepKind.PLAIN


def test_only_several_steps_are_numbered():
    assert step_lines(Plan(START, None)) == ["run `facechain node start`"]
    assert step_lines(Plan(Plan("wait", START), AGAIN)) == [
        "1. wait",
        "2. run `facechain node start`",
        "3. repeat the command",
    ]


def test_error_keeps_its_steps_through_pickle():
    error = pickle.loads(pickle.dumps(ReportedError("no node; none at all", advice=Plan(START, AGAIN))))
    assert str(error) == "no node; none at all; run `facechain node start`; repeat the command"
    assert error.without_advice() == "no node; none at all"
    assert [(step.command, step.kind) for step in error.steps] == [
        ("facechain node start", StepKind.STARTS_NODE),
        (None, StepKind.REPEATS),
    ]


def test_advice_is_a_plain_string_however_it_was_given():
    class NodeDownError(ReportedError):
        advice = START

    assigned = ReportedError("no node")
    assigned.advice = Plan(START)
    for error in (ReportedError("no node", advice=START), assigned, NodeDownError("no node")):
        assert type(error.advice) is str
        assert error.advice == START
        passed_on = ReportedError("cannot submit", advice=advice_of(error))
        for (step,) in (error.steps, passed_on.steps):
            assert (step.command, step.kind) == ("facechain node start", StepKind.STARTS_NODE)


def test_advice_that_is_only_a_command_is_a_plain_string_too():
    error = ReportedError("no node", advice=Command("facechain doctor"))
    assert (type(error.advice), error.steps[0].command) == (str, "facechain doctor")


def test_new_advice_replaces_the_steps_of_the_old():
    error = ReportedError("no node", advice=START)
    error.advice = "wait"
    assert [(step, step.command, step.kind) for step in error.steps] == [("wait", None, StepKind.PLAIN)]
    error.advice = None
    assert error.steps == ()


def test_subclass_may_use_the_name_advice_for_its_own_value():
    error = ReportedError("too long")
    error.advice = ["wait"]
    assert str(error) == "too long"
    assert error.without_advice() == "too long"
