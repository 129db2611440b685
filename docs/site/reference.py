"""Sphinx extension that writes the reference of commands and settings from the code.

A page asks for a part with a comment line, such as `<!-- generated: commands -->`.
"""

import re
from collections.abc import Callable, Iterator
from typing import Any, Final

import click

from facechain.cli.main import COMMANDS, facechain, load
from facechain.node.settings.config import SETTINGS, NodeConfig, render_config

HELP_COLUMNS: Final = 96
PLACEHOLDER: Final = re.compile(r"^<!-- generated: (\w+) -->$", re.MULTILINE)


def commands() -> Iterator[str]:
    """Yield a table of all commands, then the help of each, by the sections of `facechain -h`."""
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
    context = click.Context(command, info_name=name, parent=parent)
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
        about = _as_text(setting.metadata["about"])
        yield f"\n## `{key}`\n\n{about[0].upper()}{about[1:].rstrip('.')}.\n"
        yield f"- Value: {_as_text(setting.metadata['kind'].expected)}"
        if key in defaults:
            yield f"- Default: `{defaults[key]}`"


def _as_text(text: str) -> str:
    return re.sub(r"([*<])", r"\\\1", text)


PARTS: Final[dict[str, Callable[[], Iterator[str]]]] = {"commands": commands, "settings": settings}


def fill_in(_application: Any, _page: str, source: list[str]) -> None:
    """Replace the placeholders of a page before Sphinx parses it."""
    source[0] = PLACEHOLDER.sub(lambda found: "\n".join(PARTS[found[1]]()), source[0])


def drop_module_docstring(_application: Any, what: str, _name: str, *rest: Any) -> None:
    """Leave out the docstrings of packages, which describe their parts to contributors."""
    if what == "module":
        *_, lines = rest
        lines.clear()


def setup(application: Any) -> dict[str, bool]:
    """Register the extension with Sphinx."""
    application.connect("source-read", fill_in)
    application.connect("autodoc-process-docstring", drop_module_docstring)
    return {"parallel_read_safe": True}
