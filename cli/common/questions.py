"""Asks the person at a terminal a yes/no question before a step that cannot be undone.

A script is never asked. Each caller decides what happens when `can_ask` is false.
"""

import sys

import click

from facechain.cli.errors import RefusedError
from facechain.cli.terminal_text import for_stderr


def can_ask() -> bool:
    """Return whether a person can see a question and answer it, which needs a terminal on stdin and on stderr."""
    return all(stream is not None and stream.isatty() for stream in (sys.stdin, sys.stderr))


def is_script() -> bool:
    """Return whether the command's output goes to a file or a pipe. Nobody may be watching its terminal then."""
    return sys.stdout is None or not sys.stdout.isatty()


def confirm(question: str) -> bool:
    """Ask a yes/no question on stderr, and return whether the answer is yes.

    An empty answer means no. Without a terminal, nothing is asked or read, and the result is false.
    """
    return can_ask() and click.confirm(
        for_stderr(f"{question} [y/N]:"), show_default=False, prompt_suffix=" ", err=True
    )


yes_option = click.option("--yes", "-y", is_flag=True, help="Do not ask for confirmation after warnings.")


def confirm_loss(question: str, *, is_waived: bool) -> None:
    """Ask before data is dropped, after a warning has been printed. Raises RefusedError if the answer is no.

    A command whose output goes to a file or a pipe is part of a script, and is not asked.
    """
    if not is_waived and can_ask() and not is_script() and not confirm(question):
        raise RefusedError("not confirmed; nothing was changed")


def confirm_signing(question: str, *, is_waived: bool) -> None:
    """Ask the user to confirm signing, after a warning has been printed.

    The question is skipped if `is_waived` is true or there is no terminal.

    Raises:
        RefusedError: the answer is no.
    """
    if not is_waived and can_ask() and not confirm(question):
        raise RefusedError("not confirmed; nothing was signed")
