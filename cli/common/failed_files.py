"""Reports the failed files at the end of a command that processes many files."""

from collections.abc import Iterable
from typing import Any

from facechain.cli.errors import UsageError
from facechain.client.base.errors import ClientError
from facechain.consensus.base.exit_codes import advice_of
from facechain.system.errors import ExplainedError

from .output import say_error


def raise_failures(failures: Iterable[tuple[str, Any]]) -> None:
    """Report the files that a command could not process. `failures` has each file's name and error.

    The first error is raised, so that it sets the exit code. The others are printed before that.
    """
    problems = [with_file_name(source, error) for source, error in failures]
    for problem in problems[1:]:
        say_error(f"{problem}")
    if problems:
        raise problems[0]


def with_file_name(source: str, error: Any) -> Exception:
    """Return an error whose message starts with the file name `source`, with the exit code of `error`."""
    line = error.without_advice()
    named = UsageError(
        line if line.startswith(f"{source}: ") else f"{source}: {line}", advice=advice_of(error)
    )
    if isinstance(error, ClientError | ExplainedError):  # any other error means that the file is invalid
        named.exit_code = error.exit_code
    return named
