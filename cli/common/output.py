"""Prints the output of commands: data on stdout, as text or JSON, and messages on stderr.

Names from files and certificates are untrusted, so control characters are escaped in everything printed here.
"""

import codecs
import json
import sys
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING, Any, Final

import click

from facechain.cli.terminal_text import escaped, escaped_json, fitted, for_stderr, next_lines, wrapped
from facechain.system.systemd import Priority, with_priority

if TYPE_CHECKING:
    from facechain.media.files.image_finder import LeftOut
    from facechain.node.settings.quorum_advice import Concern

_GAP: Final = "  "


def emit(content: Any, *, as_json: bool, lines: Iterable[str]) -> None:
    """Print `content` as JSON if `as_json` is set, otherwise print `lines`.

    On a terminal, the lines are wrapped only at its edge, so that a table can use its whole width.
    """
    if as_json:
        show_json(content, indent=2)
        return
    for line in lines:
        click.echo(fitted(line, sys.stdout, is_limited=False))


def emit_report(content: Any, *, as_json: bool, lines: Iterable[str], step: str | None = None) -> None:
    """Print `content` as JSON if `as_json` is set. Otherwise print `lines` with long ones wrapped, and the next `step`."""
    emit(content, as_json=as_json, lines=(part for line in lines for part in wrapped(line)))
    for line in () if as_json else next_lines(step):
        show_fitted(line)


def show_fitted(line: str) -> None:
    """Print text on stdout: wrapped on a terminal, and as one line for scripts."""
    click.echo(fitted(line, sys.stdout))


def show(line: str) -> None:
    """Print one line on stdout, with control characters escaped."""
    click.echo(escaped(line))


def show_json(content: Any, *, indent: int | None = None) -> None:
    """Print `content` as JSON on stdout, escaping the characters that could control a terminal."""
    is_unicode = codecs.lookup(sys.stdout.encoding or "ascii").name == "utf-8"
    click.echo(escaped_json(json.dumps(content, indent=indent, ensure_ascii=not is_unicode)))


def say(line: str, *, is_warning: bool = False) -> None:
    """Print a message on stderr: wrapped on a terminal, and as one line for logs and scripts.

    With `is_warning`, it has the priority of a warning in the systemd journal.
    """
    _say(line, Priority.WARNING if is_warning else Priority.INFO)


def say_note(text: str) -> None:
    """Print a note on stderr."""
    say(f"note: {text}")


def say_warning(text: str) -> None:
    """Print a warning on stderr, with its label and its priority in the systemd journal."""
    _say(f"warning: {text}", Priority.WARNING)


def say_error(text: str) -> None:
    """Print an error that does not end the command, as `say_warning` prints a warning."""
    _say(f"error: {text}", Priority.ERROR)


def warn_of(concerns: Iterable[Concern]) -> None:
    """Print each distinct warning, with its advice."""
    for text, advice in dict.fromkeys(concerns):
        say_warning(text)
        advise(advice)


def advise(advice: str) -> None:
    """Print the next steps."""
    for line in next_lines(advice):
        say(line)


def _say(line: str, priority: Priority) -> None:
    # A progress bar replaces sys.stderr to keep messages above it. Without `file`, click would bypass that.
    with suppress(OSError):  # a closed terminal or a full log is no reason to give up the command's work
        click.echo(with_priority(for_stderr(line), priority), file=sys.stderr, err=True)


def say_detail(line: str) -> None:
    """Print a message on stderr that a command with the option --verbose shows only if that is given."""
    context = click.get_current_context(silent=True)
    if context is None or context.params.get("verbose", True):
        say(line)


def notes_at_end() -> Callable[[str], None]:
    """Return a function that prints a note on stderr when the command ends, after its result. Any thread may call it."""
    context = click.get_current_context()

    def note(line: str) -> None:
        context.call_on_close(lambda: say_note(line))

    return note


def say_left_out(left_out: LeftOut) -> None:
    """Report on stderr which files of a folder or archive were skipped in the search for images."""
    from facechain.media.files.image_finder import join_names

    if left_out.others:
        say(f"{left_out.path}: left out: {join_names(left_out.others)}")
    if left_out.junk_files:
        say(f"{left_out.path}: left out hidden and system files: {join_names(left_out.junk_files)}")


def plain(value: object) -> object:
    """Format a list or tuple as comma-separated text ("none" if empty). Return other values unchanged."""
    return (", ".join(map(str, value)) or "none") if isinstance(value, list | tuple) else value


def columns(headings: Sequence[str], rows: Iterable[Sequence[str]]) -> list[str]:
    """Return the lines of a table, each column as wide as its widest cell."""
    table = [tuple(headings), *(tuple(row) for row in rows)]
    widths = [max(len(cell) for cell in column) for column in zip(*table, strict=True)]
    return [
        _GAP.join(cell.ljust(width) for cell, width in zip(row, widths, strict=True)).rstrip()
        for row in table
    ]


def facts(pairs: Iterable[tuple[str, object]]) -> list[str]:
    """Format (name, value) pairs as one line each, with the values aligned in a column."""
    rows = [(name, str(value)) for name, value in pairs]
    width = max((len(name) for name, _ in rows), default=0)
    return [f"{name.ljust(width)}{_GAP}{value}".rstrip() for name, value in rows]
