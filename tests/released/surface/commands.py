"""The command line: every command with its options, their defaults, choices and variables."""

import importlib
import os
from collections.abc import Iterator
from unittest.mock import patch

import click

from released.surface.losses import PACKAGE, Entries, Losses


def find_command(path: str) -> tuple[click.Command, click.Context]:
    """Return the command that words on a command line lead to, also a hidden one; LookupError when there is none."""
    command: click.Command = importlib.import_module(f"{PACKAGE}.cli.main").facechain
    context = click.Context(command, info_name=PACKAGE, **command.context_settings)
    for word in path.split()[1:]:
        inner = command.get_command(context, word) if isinstance(command, click.Group) else None
        if inner is None:
            raise LookupError(path)
        command, context = inner, click.Context(inner, info_name=word, parent=context)
    return command, context


def read_commands(path: str = PACKAGE) -> Entries:
    """Return a command and those below it, each with what can be given to it."""
    command, context = find_command(path)
    inner = command.list_commands(context) if isinstance(command, click.Group) else []
    below = [read_commands(f"{path} {name}") for name in inner]
    return {path: read_options(command, context)} | {
        name: item for part in below for name, item in part.items()
    }


def read_options(command: click.Command, context: click.Context) -> Entries:
    """Return every name of every option, and the arguments by their number."""
    given = command.get_params(context)
    arguments = [item for item in given if isinstance(item, click.Argument)]
    found = {f"argument {number}": read_option(item, context) for number, item in enumerate(arguments, 1)}
    for item in given:
        if isinstance(item, click.Option):
            found |= dict.fromkeys((*item.opts, *item.secondary_opts), read_option(item, context))
    return found


def read_option(item: click.Parameter, context: click.Context) -> Entries:
    """Return what an option or argument takes; `variables` are those of the environment that it is read from."""
    default = item.get_default(context, call=False)
    if isinstance(default, tuple | list):
        default = [str(value) for value in default]
    elif not isinstance(default, str | int | float):
        default = None
    names = [name.strip("-") for name in (item.name or "", *item.opts) if name[:1] != "_"]
    variables = {f"{context.auto_envvar_prefix}_{name.replace('-', '_').upper()}" for name in names}
    variables |= {item.envvar} if isinstance(item.envvar, str) else set(item.envvar or ())
    kind = "flag" if getattr(item, "is_flag", False) else item.type.name
    choices = item.type.choices if isinstance(item.type, click.Choice) else ()
    return {
        "name": item.name,
        "takes": f"{kind}, repeatable" if item.multiple or item.nargs != 1 else kind,
        "choices": [str(getattr(choice, "value", choice)) for choice in choices],
        "required": item.required,
        "default": default,
        "variables": sorted(name for name in variables if is_read(item, context, name)),
    }


def is_read(item: click.Parameter, context: click.Context, variable: str) -> bool:
    """Tell whether an option takes its value from a variable."""
    with patch.object(os, "environ", {variable: "1"}):  # `patch.dict` would set every variable again
        return isinstance(item, click.Option) and item.resolve_envvar_value(context) is not None


def compare_commands(recorded: Entries, losses: Losses) -> None:
    """Compare every recorded command with what its words lead to now."""
    for path, options in recorded.items():
        try:
            present = read_options(*find_command(path))
        except LookupError:
            losses["commands"].append(f"{path}: gone")
            continue
        for name, was in options.items():
            texts = narrower(was, present[name]) if name in present else ["gone"]
            losses["options"] += [f"{path}, {name}: {text}" for text in texts]
        known = {present[name]["name"] for name in options if name in present}
        new = [name for name, now in present.items() if now["required"] and now["name"] not in known]
        losses["options"] += [f"{path}, {name}: has to be given now" for name in new]


def narrower(was: Entries, now: Entries) -> Iterator[str]:
    """Yield what an option or argument no longer takes, and a default that changed."""
    if now["required"] and not was["required"]:
        yield "has to be given now"
    if now["default"] != was["default"]:
        yield f"default was {was['default']}, is {now['default']}"
    if now["takes"] not in (was["takes"], "text", "path"):
        yield f"took {was['takes']}, takes {now['takes']}"
    for lost in set(was["choices"]) - set(now["choices"] or was["choices"]):
        yield f"does not take {lost}"
    for lost in set(was["variables"]) - set(now["variables"]):
        yield f"does not read {lost}"
