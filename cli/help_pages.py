"""Lays out the help pages of the subcommands.

click prints all options of a command as one list, and describes a number in its own notation, as in
`--count INTEGER RANGE … [x>=1]`. A command with many options is therefore a `SectionedCommand`, and
`use_plain_help` makes every command describe its numbers in words. Neither changes how a command line is read.

`--help` shows a whole page. Where that is longer than one screen, `-h` shows only what is usually needed.
"""

import inspect
import re
import sys
from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Final

import click

USUAL: Final = "Common options"
"""The title of a command's first section."""
OTHER: Final = "Other options"
"""The title of the last section, which has the options that no other section names, such as `--json`."""

SCREEN_LINES: Final = 50
"""The length of the longest page that `-h` prints on a terminal of 80 columns."""
IS_BRIEF: Final = "facechain.help.is_brief"
"""The key in click's `Context.meta` that says whether one screen of help was asked for."""

LARGEST_SHOWN_LIMIT: Final = 100_000
"""A larger upper limit only says what fits into an integer, so the help leaves it out."""

_NUMBER_TYPE: Final = re.compile(r" (INTEGER|FLOAT)( RANGE)?$")
_RANGE: Final = re.compile(
    r"(?:(?<=\[)|(?<=; ))(?=[^;\]]*[<>])"
    r"(?:(?P<low>[-\d.e]+)(?P<above><=?))?x(?:(?P<below><=?)(?P<high>[-+\d.e]+)|(?P<over>>=?)(?P<least>[-\d.e]+))"
    r"(?=[;\]])"
)
"""Matches a range among click's notes on an option, such as `x>=1` or `0<x<=0.9`."""


class SectionedCommand(click.Command):
    """A click command whose help lists the options in sections.

    `sections` maps each title to the flags of its options, in the order in which the help shows them.
    """

    def __init__(self, *arguments: Any, sections: Mapping[str, Sequence[str]], **settings: Any) -> None:
        """Take the arguments of `click.Command`, and the sections."""
        super().__init__(*arguments, **settings)
        self.sections = sections

    def get_help(self, ctx: click.Context) -> str:
        """Return the whole page or, for `-h`, the usual options with as much of the description as fits a screen."""
        page, paragraphs = super().get_help(ctx), inspect.cleandoc(self.help or "").split("\n\n")
        while ctx.meta.get(IS_BRIEF) and paragraphs and len(page.splitlines()) > SCREEN_LINES:
            page = self._brief_page(ctx, "\n\n".join(paragraphs))
            paragraphs.pop()
        return page

    def _brief_page(self, ctx: click.Context, description: str) -> str:
        formatter, rows = ctx.make_formatter(), self._rows(ctx)
        self.format_usage(ctx, formatter)
        formatter.write_paragraph()
        with formatter.indentation():
            formatter.write_text(description)
        with formatter.section(USUAL):
            formatter.write_dl([rows[flag] for flag in self.sections[USUAL]])
        self.format_epilog(ctx, formatter)
        formatter.write_paragraph()
        formatter.write_text(f"`{ctx.command_path} --help` shows all options.")
        return formatter.getvalue().rstrip("\n")

    def _rows(self, ctx: click.Context) -> dict[str, tuple[str, str]]:
        return {
            option.opts[0]: row
            for option in self.get_params(ctx)
            if isinstance(option, click.Option) and (row := option.get_help_record(ctx))
        }

    def format_options(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """Write each section, and then the options that are in none."""
        rows = self._rows(ctx)
        for title, flags in self.sections.items():
            with formatter.section(title):
                formatter.write_dl([rows.pop(flag) for flag in flags])
        with formatter.section(OTHER):
            formatter.write_dl(list(rows.values()))


def use_plain_help(command: click.Command) -> None:
    """Make the help of `command` and of its subcommands describe numbers in words, and show summaries in full."""
    command.context_class = _PlainContext
    if isinstance(command, click.Group):
        for subcommand in command.commands.values():
            # Without a `short_help`, click cuts the first sentence to one line instead of wrapping it.
            subcommand.short_help = subcommand.get_short_help_str(limit=sys.maxsize)
            use_plain_help(subcommand)


class _PlainFormatter(click.HelpFormatter):
    """Rewrites the rows that click has made for options. click has no setting for their wording."""

    def write_dl(self, rows: Iterable[tuple[str, str]], col_max: int = 30, col_spacing: int = 2) -> None:
        plain = [(_plain_placeholder(term), _plain_notes(text)) for term, text in rows]
        super().write_dl(plain, col_max, col_spacing)


class _PlainContext(click.Context):
    formatter_class = _PlainFormatter


def _plain_placeholder(term: str) -> str:
    return _NUMBER_TYPE.sub(lambda match: " N" if match[1] == "INTEGER" else " NUMBER", term)


def _plain_notes(text: str) -> str:
    """Put the range in an option's help into words, and join the notes after the help in one pair of brackets."""
    text = _RANGE.sub(_range_in_words, text).replace("]  [", "; ")
    text = text.replace("; ; ", "; ").replace("[; ", "[").replace("; ]", "]")
    return text.removesuffix("  []")


def _range_in_words(match: re.Match[str]) -> str:
    """Describe a range, without the limits that a user would not think of passing."""
    low, high = match["low"] or match["least"], match["high"]
    is_low_allowed = "=" in (match["above"] or match["over"] or "")
    if high is None or float(high) > LARGEST_SHOWN_LIMIT:
        if low is None or float(low) in {0, 1}:
            return ""
        return f"{'at least' if is_low_allowed else 'above'} {low}"
    upper = f"{'at most' if match['below'] == '<=' else 'below'} {high}"
    if low is None:
        return upper
    if is_low_allowed and match["below"] == "<=":
        return f"{low} to {high}"
    return f"{'at least' if is_low_allowed else 'above'} {low}, {upper}"
