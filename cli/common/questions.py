"""Asks the person at a terminal a yes/no question before a step that cannot be undone.

Where nobody can be asked, the answer is no. Only an option such as `--yes` gives the answer in advance.
"""

import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from functools import partial

import click

from facechain.cli.errors import ARGUMENTS, RefusedError, changed_command
from facechain.cli.terminal_text import for_stderr
from facechain.client.submitting.gate.refusal import NotConfirmedError
from facechain.consensus.base.steps import Plan, Step
from facechain.media.disclosure import PrivacyRefusedError
from facechain.media.option_advice import LEAVE_OUT, Options

from .output import say


def can_ask() -> bool:
    """Return whether a person can see a question and answer it, which needs a terminal on stdin and on stderr."""
    return all(stream is not None and stream.isatty() for stream in (sys.stdin, sys.stderr))


def confirm(question: str) -> bool:
    """Ask a yes/no question on stderr, and return whether the answer is yes.

    An empty answer means no. Without a terminal, nothing is asked or read, and the result is false.
    """
    return can_ask() and click.confirm(
        for_stderr(f"{question} [y/N]:"), show_default=False, prompt_suffix=" ", err=True
    )


yes_option = click.option("--yes", "-y", is_flag=True, help="Answer yes to all questions.")


def require_yes(question: str, *, is_waived: bool, undone: str = "changed", safer: str | None = None) -> None:
    """Ask before a step that cannot be undone, unless `is_waived`. Print the reason for the question first.

    `undone` completes the error's "nothing was ...". `safer` is a step that avoids the risk, and is shown first.

    Raises:
        RefusedError: the answer is no, or nobody can be asked.
    """
    if is_waived:
        return
    if safer and can_ask():
        say(safer)
    if confirm(question):
        return
    if can_ask():
        raise RefusedError(f"not confirmed; nothing was {undone}")
    raise NotConfirmedError(
        f"this needs confirmation, but there is no terminal; nothing was {undone}",
        advice=Plan(safer, Step("to go on anyway, ", changed_command({"--yes": None}))),
    )


@contextmanager
def advising_commands(arguments: Sequence[str] | None = None, *, can_withhold: bool = True) -> Iterator[None]:
    """Give a refusal its ways forward as commands. `arguments` default to those of the running one.

    `can_withhold` says whether that command accepts options such as --private.
    """
    try:
        yield
    except PrivacyRefusedError as error:
        spell = partial(spell_options, arguments=arguments, can_withhold=can_withhold)
        error.advice = error.ways_forward(spell)
        raise


def spell_options(
    options: Options, arguments: Sequence[str] | None = None, *, can_withhold: bool = True
) -> str | None:
    """Return the advice to run a command with other options, or None if it lacks one that is to be left out."""
    context = click.get_current_context(silent=True)
    words = list(
        (() if context is None else context.meta.get(ARGUMENTS, ())) if arguments is None else arguments
    )
    flags = (
        {name for each in context.command.params if getattr(each, "is_flag", False) for name in each.opts}
        if context
        else ()
    )
    unwanted = {name for name, value in options.items() if value is LEAVE_OUT}
    kept = [
        word
        for before, word in zip(("", *words), words, strict=False)
        if word.partition("=")[0] not in unwanted and (before not in unwanted or before in flags)
    ]
    if (unwanted and kept == words) or not (can_withhold or "--disclose" in options):
        return None
    return changed_command({name: value for name, value in options.items() if value is not LEAVE_OUT}, kept)
