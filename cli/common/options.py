"""Defines the click options that several commands share.

An option's definition may name an environment variable, such as FACECHAIN_DATA_DIR. Each option also reads
the variable that click derives from the command's name, such as FACECHAIN_KEY_NEW_DATA_DIR.
"""

import inspect
import os
import re
from annotationlib import Format
from collections import Counter
from collections.abc import Callable, Sequence
from enum import IntEnum
from functools import wraps
from pathlib import Path
from typing import Any, Final, cast

import click

from facechain.cli.errors import UsageError
from facechain.client.base.node_url import DEFAULT_API
from facechain.client.submitting.wait_argument import FINAL_WAIT_SECONDS, DefaultTimeout
from facechain.system.data_dir import DataDir, default_data_dir

from .path_types import PATH_OR_TEXT, PathType

DEFAULT_WAIT_SECONDS: Final = 300.0
_WRITTEN_PATHS: Final = ("--out", "--data-dir", "--dir")
_OWN_API: Final = "facechain.own_api"
_SECONDS: Final = {"s": 1, "m": 60, "h": 3_600, "d": 86_400}
_DURATION: Final = re.compile(r"([1-9][0-9]{0,9})([smhd])")


class LongNameOption(click.Option):
    """An option that also reads an environment variable derived from its long flag.

    By default, click derives the variable from the Python parameter's name, which may differ from the flag.
    """

    def resolve_envvar_value(self, ctx: click.Context) -> str | None:
        """Return the value of click's usual variables for this option, else of FACECHAIN_<COMMAND>_<LONG NAME>."""
        long_name = max(self.opts, key=len).lstrip("-").replace("-", "_").upper()
        return super().resolve_envvar_value(ctx) or os.environ.get(f"{ctx.auto_envvar_prefix}_{long_name}")


class ListOption(LongNameOption):
    """An option that takes a list, and may be repeated. The command receives a tuple of the values as given.

    Its environment variable counts as one value. click would split it, even within a path.
    """

    def __init__(self, *arguments: Any, **settings: Any) -> None:
        """Take the arguments of `click.Option`, without `multiple`."""
        settings["multiple"] = True
        super().__init__(*arguments, **settings)

    def value_from_envvar(self, ctx: click.Context) -> list[str] | None:
        """Return the whole variable as the only value, or None if it is not set."""
        value = self.resolve_envvar_value(ctx)
        return None if value is None else [value]


def list_option[Command: Callable[..., Any]](
    *names: str, separator: str, **settings: Any
) -> Callable[[Command], Command]:
    """Return a repeatable option for a list in a text. The command receives all texts joined by `separator`, or None."""

    def join(_context: click.Context, _parameter: click.Parameter, values: tuple[str, ...]) -> str | None:
        return separator.join(values) if values else None

    return click.option(*names, cls=ListOption, callback=join, **settings)


def repeated_inputs(parent: click.Context, command: click.Command, arguments: Sequence[str]) -> list[str]:
    """Return the options in `arguments` that name one input file or folder, but are given more than once.

    click uses the last value. That suits overriding a setting or an output, but here an input is left out.
    """
    while isinstance(command, click.Group) and arguments and (inner := command.commands.get(arguments[0])):
        command, arguments = inner, arguments[1:]
    parser = command.make_parser(click.Context(command, parent, resilient_parsing=True))
    return [
        option.opts[0]
        for option, count in Counter(parser.parse_args(list(arguments))[2]).items()
        if count > 1
        and isinstance(option.type, click.Path)
        and not option.multiple
        and option.opts[0] not in _WRITTEN_PATHS
    ]


def is_typed(parameter: str) -> bool:
    """Return whether a parameter of the running command is from the command line, and no variable or default."""
    context = click.get_current_context(silent=True)
    source = None if context is None else context.get_parameter_source(parameter)
    return source is click.core.ParameterSource.COMMANDLINE


def is_default(parameter: str) -> bool:
    """Return whether a parameter of the running command has its default value.

    A value from the command line or from an environment variable never counts as the default.
    """
    context = click.get_current_context(silent=True)
    source = None if context is None else context.get_parameter_source(parameter)
    return source is click.core.ParameterSource.DEFAULT


def bundle_options(
    name: str, kind: Callable[..., object], *options: str
) -> Callable[[Callable[..., object]], Callable[..., object]]:
    """Return a decorator that passes several click options to a command as one object.

    The values of `options` become keyword arguments of `kind`, and the command gets the result as its
    argument `name`. By default, `options` are all parameters of `kind`. Put the decorator below the click
    options, directly above the command's function.
    """
    # The annotations may name classes that are too slow to import here.
    options = options or tuple(inspect.signature(kind, annotation_format=Format.FORWARDREF).parameters)

    def gather(command: Callable[..., object]) -> Callable[..., object]:
        @wraps(command)
        def run(**given: object) -> object:
            value = kind(**{option: given.pop(option) for option in options})
            return command(**given, **{name: value})

        return run

    return gather


def add_options[Command: Callable[..., Any]](command: Command, *options: Callable[[Any], Any]) -> Command:
    """Apply the option decorators `options` to a command. Its help page lists them in the given order."""
    for option in reversed(options):
        command = option(command)
    return command


def examples(*lines: str) -> str:
    """Return an "Examples:" section for a help page. The leading backspace stops click from rewrapping it."""
    return "\n".join(("\b", "Examples:", *(f"  {line}" for line in lines)))


def path_option[Command: Callable[..., Any]](
    *names: str, exists: bool = False, **settings: Any
) -> Callable[[Command], Command]:
    """Return a `click.option` whose value is the `Path` of a file or folder. With `exists`, it must exist."""
    return click.option(*names, type=PathType(exists=exists), **settings)


def file_option[Command: Callable[..., Any]](
    *names: str, exists: bool = False, **settings: Any
) -> Callable[[Command], Command]:
    """Return a `click.option` whose value is the `Path` of a file. With `exists`, the file must exist."""
    return click.option(*names, type=PathType(exists=exists, dir_okay=False), **settings)


def folder_option[Command: Callable[..., Any]](
    *names: str, exists: bool = False, **settings: Any
) -> Callable[[Command], Command]:
    """Return a `click.option` whose value is the `Path` of a folder. With `exists`, the folder must exist."""
    return click.option(*names, type=PathType(exists=exists, file_okay=False), **settings)


def _to_data_dir(_context: click.Context, _parameter: click.Parameter, value: Path | None) -> DataDir:
    return DataDir(root=default_data_dir() if value is None else value)


def data_dir_option[Command: Callable[..., Any]](command: Command) -> Command:
    """Add `--data-dir`, passed to the command as `data_dir: DataDir`.

    If root runs the command on another user's directory, the new files in it go to that user.
    """
    return _data_dir_option(command, switch=False)


def maintained_data_dir_option[Command: Callable[..., Any]](command: Command) -> Command:
    """Add the option `--data-dir` to a maintenance command. If root runs it, it runs as the directory's owner instead."""
    return _data_dir_option(command, switch=True)


def _data_dir_option[Command: Callable[..., Any]](command: Command, *, switch: bool) -> Command:
    @wraps(command)
    def run(*arguments: object, data_dir: DataDir, **given: object) -> object:
        from facechain.node.settings.run_as_data_dir_owner import acting_for_owner

        with acting_for_owner(data_dir.root, switch=switch, everywhere=switch):
            return command(*arguments, data_dir=data_dir, **given)

    return folder_option(
        "--data-dir",
        envvar="FACECHAIN_DATA_DIR",
        callback=_to_data_dir,
        show_envvar=True,
        help="Data directory, which holds your keys and the node's files.  [default: the platform's user data folder]",
    )(cast("Command", run))


def node_settings_options[Command: Callable[..., Any]](command: Command) -> Command:
    """Add `--data-dir` and `--config`, which locate a node's settings. Both are passed as `Path | None`."""
    command = file_option("--config", help="Settings file (TOML).")(command)
    return folder_option(
        "--data-dir",
        envvar="FACECHAIN_DATA_DIR",
        show_envvar=True,
        help="Data directory, which holds the store, keys and settings.  [default: the platform's user data folder]",
    )(command)


def passphrase_file_option[Command: Callable[..., Any]](command: Command) -> Command:
    """Add `--passphrase-file`, passed to the command as `passphrase_file: Path | None`."""
    return file_option(
        "--passphrase-file",
        exists=True,
        envvar="FACECHAIN_PASSPHRASE_FILE",
        show_envvar=True,
        help="File containing the key's passphrase. By default, it is read from FACECHAIN_PASSPHRASE or you are "
        "prompted.",
    )(command)


def key_option[Command: Callable[..., Any]](command: Command) -> Command:
    """Add `--key`, the name or file of the key to sign with. The command receives it as `key: str`.

    The command can load that key with `key_files_and_passphrases.open_key`.
    """
    return click.option(
        "--key",
        required=True,
        metavar="NAME",
        type=PATH_OR_TEXT,
        envvar="FACECHAIN_KEY",
        show_envvar=True,
        help="Key to sign with: its name, or the path of a key file.",
    )(command)


usual_key_option = click.option(
    "--key",
    metavar="NAME",
    type=PATH_OR_TEXT,
    envvar="FACECHAIN_KEY",
    show_envvar=True,
    help="Key to sign with: its name, or the path of a key file.  [default: your publishing key, or your only key]",
)


def api_option[Command: Callable[..., Any]](command: Command) -> Command:
    """Add the option `--api`, the node's URL, which the command receives as `api: str`.

    If neither the option nor its environment variable is set, and the command's data directory has a node,
    the command receives that node's URL.
    """

    @wraps(command)
    def run(*arguments: object, **given: object) -> object:
        from facechain.node.settings.last_start import own_api

        context = click.get_current_context(silent=True)
        data_dir = None if context is None else context.params.get("data_dir")
        if context is not None and isinstance(data_dir, DataDir) and not is_typed("api"):
            context.meta[_OWN_API] = own_api(data_dir)
            if is_default("api"):
                given["api"] = unnamed_api()
        return command(*arguments, **given)

    return click.option(
        "--api",
        default=DEFAULT_API,
        metavar="URL",
        envvar="FACECHAIN_API",
        show_envvar=True,
        show_default="your own node",
        help="URL of the node to use.",
    )(cast("Command", run))


def unnamed_api() -> str:
    """Return the node URL to use when neither `--api` nor its environment variable is set."""
    context = click.get_current_context(silent=True)
    own: str | None = None if context is None else context.meta.get(_OWN_API)
    return own or DEFAULT_API


class Wait(IntEnum):
    """The value of `--wait final`. It counts as one confirmation, and `await_checkpoint` waits for the rest."""

    FINAL = 1


class _ConfirmationsOrFinal(click.IntRange):
    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> Any:
        if value is Wait.FINAL or str(value).strip().lower() == "final":
            return Wait.FINAL
        try:
            return super().convert(value, param, ctx)
        except click.BadParameter:
            self.fail(f"{value!r} is neither a number of confirmations nor 'final'", param, ctx)


def _timeout(context: click.Context, _: click.Parameter, seconds: float) -> float:
    is_unset = context.get_parameter_source("timeout") is click.core.ParameterSource.DEFAULT
    return (
        DefaultTimeout(FINAL_WAIT_SECONDS)
        if is_unset and context.params.get("wait") is Wait.FINAL
        else seconds
    )


def wait_options[Command: Callable[..., Any]](command: Command) -> Command:
    """Add `--wait` and `--timeout`. The command receives `wait: int`, which may be `Wait.FINAL`, and `timeout: float`."""
    return add_options(
        command,
        click.option(
            "--wait",
            type=_ConfirmationsOrFinal(min=0),
            default=0,
            is_eager=True,  # the default of --timeout depends on it
            metavar="N|final",
            help="Wait for N confirmations (0: until the node accepts the request), or with `final`, until "
            "proofs verify on other machines.",
        ),
        click.option(
            "--timeout",
            type=click.FloatRange(min=0, min_open=True),
            default=DEFAULT_WAIT_SECONDS,
            callback=_timeout,
            metavar="SECONDS",
            help=f"Time limit for --wait. With `final`, the default is {FINAL_WAIT_SECONDS:g} s from when a vote "
            "is due.",
        ),
    )


def network_option[Command: Callable[..., Any]](*names: str, **settings: Any) -> Callable[[Command], Command]:
    """Return a `click.option` with which the user names the network to trust, by its genesis file or its id."""
    return click.option(
        *names,
        metavar="ID|FILE",
        type=PATH_OR_TEXT,
        help="Network to trust: its genesis file, its id, or a link that contains the id.  [default: genesis.json "
        "in the data directory]",
        **settings,
    )


def trust_network_option[Command: Callable[..., Any]](command: Command) -> Command:
    """Add `--trust-network`, the genesis file or id of the network that the user trusts.

    The command receives it as `trust_network: str | None`.
    """
    return network_option("--trust-network")(command)


def json_option[Command: Callable[..., Any]](command: Command) -> Command:
    """Add `--json`, passed to the command as `as_json: bool`."""
    return click.option("--json", "as_json", cls=LongNameOption, is_flag=True, help="Print JSON.")(command)


def verbose_option[Command: Callable[..., Any]](command: Command) -> Command:
    """Add `--verbose` to a command that checks evidence, passed to it as `verbose: bool`."""
    return click.option(
        "--verbose",
        "-v",
        is_flag=True,
        help="Show the full registration, every check and every image.",
    )(command)


def signing_options[Command: Callable[..., Any]](
    command: Command, *, key: Callable[[Any], Any] = key_option
) -> Command:
    """Add the options that every command needs to sign a statement and submit it to a node."""
    return add_options(
        command, key, passphrase_file_option, api_option, wait_options, data_dir_option, json_option
    )


def duration_seconds(text: str, option: str) -> int:
    """Return the seconds of a duration. Raises UsageError, which names `option`, if `text` is none."""
    match = _DURATION.fullmatch(text.strip())
    if match is None:
        raise UsageError(
            f"{option} {text[:80]!r} is not a duration",
            advice="use a number followed by s, m, h or d, such as 30m or 7d",
        )
    return int(match[1]) * _SECONDS[match[2]]
