"""Writes the manual's pages on commands, settings, routes and the Python API from the code. `make reference` runs it.

Each page begins with a part that is written by hand. Everything after the line `MARKER` is replaced.
"""

import re
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Final

import click
from python_reference import as_markdown, python_api
from route_reference import routes

from facechain.cli.main import COMMANDS, facechain, load
from facechain.node.settings.config import SETTINGS, NodeConfig, render_config

DOCS: Final = Path(__file__).parents[1]
HELP_COLUMNS: Final = 96
MARKER: Final = "<!-- `make reference` writes the rest of this page from the code. Do not edit it here. -->\n"


def commands() -> Iterator[str]:
    """Yield a table of all commands, then the help of each, by the sections of `facechain --help`."""
    root = click.Context(
        facechain, info_name="facechain", terminal_width=HELP_COLUMNS, **facechain.context_settings
    )
    yield from ("| command | what it does |", "|---|---|")
    for name, entry in COMMANDS.items():
        yield f"| [`{name}`](#facechain-{name}) | {entry.summary} |"
    for section in dict.fromkeys(entry.section for entry in COMMANDS.values()):
        yield f"\n## {section}"
        for name, entry in COMMANDS.items():
            if entry.section == section:
                yield from _help(load(entry), name, root, level=3)


def _help(command: click.Command, name: str, parent: click.Context, *, level: int) -> Iterator[str]:
    context = command.context_class(command, info_name=name, parent=parent)
    yield f"\n{'#' * level} {context.command_path}\n\n```text\n{command.get_help(context)}\n```"
    if isinstance(command, click.Group):
        for child_name, child in command.commands.items():
            if not child.hidden:
                yield from _help(child, child_name, context, level=min(level + 1, 4))


def settings() -> Iterator[str]:
    """Yield a definition of each node setting, with its values and its default."""
    defaults = dict(re.findall(r"^(\w+) = (.*)$", render_config(NodeConfig()), re.MULTILINE))
    del defaults["data_dir"]  # it depends on the user who builds the manual
    for key, setting in SETTINGS.items():
        about = as_markdown(setting.metadata["about"])
        yield f"\n## `{key}`\n\n{about[0].upper()}{about[1:].rstrip('.')}.\n"
        yield f"- Value: {as_markdown(setting.metadata['kind'].expected)}"
        if key in defaults:
            yield f"- Default: `{defaults[key]}`"


PAGES: Final[dict[str, Callable[[], Iterator[str]]]] = {
    "commands.md": commands,
    "settings.md": settings,
    "python.md": python_api,
    "routes.md": routes,
}


def renewed(name: str) -> str:
    """Return the text that a page must have for the current code."""
    introduction, _ = (DOCS / name).read_text("utf-8").split(MARKER)
    lines = "\n".join(PAGES[name]()).strip().splitlines()
    return f"{introduction}{MARKER}\n" + "".join(f"{line.rstrip()}\n" for line in lines)


if __name__ == "__main__":
    for page in PAGES:
        (DOCS / page).write_text(renewed(page), "utf-8")
