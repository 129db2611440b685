"""Asks the person at a terminal a yes/no question before a step that cannot be undone.

Where nobody can be asked, the answer is no. Only an option such as `--yes` gives the answer in advance.
"""

import sys

import click

from facechain.cli.errors import RefusedError, changed_command
from facechain.cli.terminal_text import for_stderr
from facechain.client.submitting.gate.refusal import NotConfirmedError
from facechain.consensus.base.steps import Step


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


def require_yes(question: str, *, is_waived: bool, undone: str = "changed") -> None:
    """Ask before a step that cannot be undone, unless `is_waived`. Print the reason for the question first.

    `undone` completes the error's "nothing was ...".

    Raises:
        RefusedError: the answer is no, or nobody can be asked.
    """
    if is_waived or confirm(question):
        return
    if can_ask():
        raise RefusedError(f"not confirmed; nothing was {undone}")
    raise NotConfirmedError(
        f"this needs confirmation, but there is no terminal; nothing was {undone}",
        advice=Step("to go on anyway, ", changed_command({"--yes": None})),
    )
