"""The end of a command that handles many files, some of which have failed."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from ..errors import UsageError
from .output import say


def raise_failures(failures: Iterable[tuple[str, Any]]) -> None:
    """Report each file with its error, and raise that of the first, so that it gives the exit code."""
    problems = [_named(source, error) for source, error in failures]
    for problem in problems[1:]:
        say(f"error: {problem}")
    if problems:
        raise problems[0]


def _named(source: str, error: Any) -> Exception:
    """Return an error that says which file it is about, with the exit code that it had."""
    line = error.diagnostics()
    named = UsageError(line if line.startswith(f"{source}: ") else f"{source}: {line}")
    named.exit_code = getattr(error, "exit_code", named.exit_code)
    return named
