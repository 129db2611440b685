"""Every row of the command table leads to a command that describes itself as the table says."""

import re
import subprocess
import sys
from collections.abc import Iterator

import click
import pytest

from facechain.cli.main import COMMANDS, facechain, load, run
from facechain.node.settings.config import SETTINGS

HEAVY = ("PIL", "aiohttp", "cryptography", "lmdb", "msgpack", "numpy", "sklearn", "torch")
SUMMARY_CHARACTERS = 200
SEVERAL = re.compile(
    r"(?i)\b(several|separated|commas?|lists? of|one or more|repeat(able|ed| it| for))\b|^(?!as |needs )[a-z]+[^s']s(,| to| that| of) "
)
"""Matches help that speaks of several values, or begins with a plural."""
ONE_VALUE = {"--certificate", "--terms", "--inception-weights"}
"""Options whose help begins with a plural, but that name one thing, such as one chain of certificates."""


def every_command(command: click.Command, *path: str) -> Iterator[tuple[str, click.Command]]:
    """Yield the command and all below it, by their full names."""
    yield " ".join(path), command
    if isinstance(command, click.Group):
        for name in command.commands:
            yield from every_command(command.commands[name], *path, name)


@pytest.mark.parametrize("name", COMMANDS)
def test_row_leads_to_a_command_with_the_same_summary(name: str) -> None:
    command = load(COMMANDS[name])
    assert command.name == name
    assert command.get_short_help_str(SUMMARY_CHARACTERS) == COMMANDS[name].summary


@pytest.mark.parametrize("name", COMMANDS)
def test_every_option_and_command_has_help(name: str) -> None:
    for path, command in every_command(load(COMMANDS[name]), name):
        assert command.help, path
        undescribed = [
            option.name
            for option in command.params
            if isinstance(option, click.Option) and not (option.help or option.hidden)
        ]
        assert undescribed == [], path


@pytest.mark.parametrize("name", COMMANDS)
def test_every_command_shows_examples_of_itself(name: str) -> None:
    for path, command in every_command(load(COMMANDS[name]), name):
        if not isinstance(command, click.Group):
            assert f"Examples:\n  facechain {path}" in (command.epilog or ""), path


@pytest.mark.parametrize("name", COMMANDS)
def test_every_option_has_the_variable_that_the_help_promises(
    name: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    root = facechain.context_class(facechain, info_name="facechain", auto_envvar_prefix="FACECHAIN")
    for path, command in every_command(load(COMMANDS[name]), name):
        context = root
        for word in path.split():
            context = click.Context(command, info_name=word, parent=context)
        for option in command.params:
            if isinstance(option, click.Option):
                words = (*path.split(), max(option.opts, key=len).lstrip("-"))
                variable = "_".join(("facechain", *words)).replace("-", "_").upper()
                monkeypatch.setenv(variable, "given")
                assert option.resolve_envvar_value(context) == "given", variable


def takes_a_list(path: str, command: click.Command, option: click.Option) -> bool:
    """Judge by the option's placeholder, help and examples, and by the setting behind it."""
    if (
        option.is_flag
        or option.type.name.startswith(("integer", "float", "choice"))
        or option.opts[0] in ONE_VALUE
    ):
        return False
    setting = SETTINGS.get(option.name) if path == "node start" else None
    return bool(
        re.search(r",|…|\.\.\.", option.metavar or "")
        or SEVERAL.search(option.help or "")
        or re.search(rf"{option.opts[0]} [^\s'\"]+,\S", command.epilog or "")
        or (setting and setting.metadata["kind"].item)
    )


@pytest.mark.parametrize("name", COMMANDS)
def test_every_option_that_takes_a_list_may_be_repeated(name: str) -> None:
    """Otherwise click keeps only the last value. Use `list_option`, `ListOption` or `multiple=True`."""
    dropping = [
        f"{path} {option.opts[0]}"
        for path, command in every_command(load(COMMANDS[name]), name)
        for option in command.params
        if isinstance(option, click.Option) and not option.multiple and takes_a_list(path, command, option)
    ]
    assert dropping == []


@pytest.mark.parametrize(
    "name, settings",
    [
        ("--hosts", {"metavar": "HOST,…"}),
        ("--hosts", {"help": "Hosts to ask."}),
        ("--host", {"help": "Host to ask, or several."}),
        ("--tag", {}),
        ("--deny", {}),
    ],
)
def test_a_new_list_option_would_be_noticed(name: str, settings: dict) -> None:
    command = click.Command("start", epilog="facechain node start --tag a,b")
    assert takes_a_list("node start", command, click.Option([name], **settings))


@pytest.mark.parametrize(
    "options, variable",
    [
        (["--peers", "a:1", "--peers", "b:2,c:3"], "unused:1"),
        (["--peers", "a:1 b:2\r\nc:3\n"], ""),
        ([], "a:1, b:2,c:3"),
    ],
)
def test_all_peers_are_kept(options, variable, tmp_path, capsys, monkeypatch) -> None:
    monkeypatch.setenv("FACECHAIN_NODE_START_PEERS", variable)
    assert run(["node", "start", "--print-config", "--data-dir", str(tmp_path), *options]) == 0
    assert '\npeers = ["a:1", "b:2", "c:3"]\n' in capsys.readouterr().out


def test_all_time_stamp_authorities_are_kept() -> None:
    options = ["--time-stamp", "http://a.example http://b.example", "--time-stamp", "http://c.example"]
    context = load(COMMANDS["mark"]).make_context("mark", [".", "--out", "out", *options])
    assert context.params["time_stamp"] == "http://a.example http://b.example http://c.example"


def test_an_input_that_is_left_out_is_reported(tmp_path, capsys) -> None:
    files = [tmp_path / "a.toml", tmp_path / "b.toml"]
    for file in files:
        file.touch()
    assert run(["node", "start", "--print-config", *(f"--config={file}" for file in files)]) == 0
    assert capsys.readouterr().err == "warning: --config takes one path, so only the last one is used\n"


def test_command_modules_import_nothing_heavy() -> None:
    code = (
        "import sys; from facechain.cli.main import COMMANDS, load; "
        "[load(entry) for entry in COMMANDS.values()]; "
        f"print([name for name in {HEAVY!r} if name in sys.modules])"
    )
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=False)
    assert (done.stderr, done.stdout) == ("", "[]\n")


def test_the_group_finds_what_the_table_lists() -> None:
    context = click.Context(facechain)
    for name in facechain.list_commands(context):
        assert facechain.get_command(context, name) is not None
    assert facechain.get_command(context, "nonsense") is None
