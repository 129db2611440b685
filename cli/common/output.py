"""What commands print: data on stdout, as text for people or as JSON for programs; messages on stderr.

Names of files and certificates may hold anything, so everything printed here has its control characters written out.
"""

import json
from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING, Any, Final

import click

from ..escapes import escaped, escaped_json, for_stderr, wrapped

if TYPE_CHECKING:
    from ...media.files.finder import LeftOut

_GAP: Final = "  "


def emit(content: Any, *, as_json: bool, lines: Iterable[str]) -> None:
    """Print `content` as JSON, or else `lines`."""
    if as_json:
        show_json(content, indent=2)
        return
    for line in lines:
        show(line)


def emit_report(content: Any, *, as_json: bool, lines: Iterable[str]) -> None:
    """Print `content` as JSON, or else `lines` wrapped for reading."""
    emit(content, as_json=as_json, lines=(part for line in lines for part in wrapped(line)))


def show(line: str) -> None:
    """Print one line of data."""
    click.echo(escaped(line))


def show_json(content: Any, *, indent: int | None = None) -> None:
    """Print JSON. It has the same value as `content`; what could steer a terminal is in JSON's own escapes."""
    click.echo(escaped_json(json.dumps(content, indent=indent, ensure_ascii=False)))


def say(line: str) -> None:
    """Print a message on stderr: wrapped on a terminal, and as one line for logs and scripts."""
    click.echo(for_stderr(line), err=True)


def say_left_out(left_out: "LeftOut") -> None:
    """Name the files of a folder or archive that a command does not handle."""
    from ...media.files.finder import listed

    if left_out.others:
        say(f"{left_out.path}: left out: {listed(left_out.others)}")
    if left_out.litter:
        say(f"{left_out.path}: left out hidden and system files: {listed(left_out.litter)}")


def plain(value: object) -> object:
    """Return a list as its items with commas, for people; anything else as it is."""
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
    """Return one line for each name and value, values aligned."""
    rows = [(name, str(value)) for name, value in pairs]
    width = max((len(name) for name, _ in rows), default=0)
    return [f"{name.ljust(width)}{_GAP}{value}".rstrip() for name, value in rows]
