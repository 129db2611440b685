"""Prints the warnings and next steps of the administrators' commands, on stderr."""

from typing import TYPE_CHECKING

from facechain.cli.terminal_text import next_lines

from .output import say, say_warning

if TYPE_CHECKING:
    from collections.abc import Iterable

    from facechain.node.settings.quorum_advice import Concern


def warn_of(concerns: Iterable[Concern]) -> None:
    """Print each distinct warning, with its advice."""
    for text, advice in dict.fromkeys(concerns):
        say_warning(text)
        advise(advice)


def advise(advice: str) -> None:
    """Print the next steps."""
    for line in next_lines(advice):
        say(line)
