"""Long help pages have sections and few examples, and no help page shows click's notation for numbers."""

import re
from collections.abc import Iterator

import click
import pytest

from facechain.cli.help_pages import OTHER, USUAL, SectionedCommand, use_plain_help
from facechain.cli.main import COMMANDS, facechain, load, run

LONGEST_LIST = 12
MOST_EXAMPLES = 3
WITHOUT_SECTION = {"--data-dir", "--json", "--expression"}


def contexts(command: click.Command, parent: click.Context | None = None) -> Iterator[click.Context]:
    parent = parent or click.Context(facechain, info_name="facechain", **facechain.context_settings)
    context = command.context_class(command, parent, info_name=command.name)
    yield context
    for subcommand in getattr(command, "commands", {}).values():
        yield from contexts(subcommand, context)


def flags(command: click.Command) -> list[str]:
    return [item.opts[0] for item in command.params if isinstance(item, click.Option) and not item.hidden]


@pytest.mark.parametrize("name", COMMANDS)
def test_a_command_with_many_options_has_sections_and_few_examples(name: str) -> None:
    for context in contexts(load(COMMANDS[name])):
        command, path = context.command, context.command_path
        if len(flags(command)) > LONGEST_LIST:
            assert isinstance(command, SectionedCommand), path
            assert next(iter(command.sections)) == USUAL, path
            assert all(0 < len(section) <= LONGEST_LIST for section in command.sections.values()), path
            assert set(flags(command)).difference(*command.sections.values()) <= WITHOUT_SECTION, path
            assert len(re.findall(r"^  \S", command.epilog, re.MULTILINE)) <= MOST_EXAMPLES, path


@pytest.mark.parametrize("name", COMMANDS)
def test_help_shows_each_option_once_and_in_plain_words(name: str) -> None:
    for context in contexts(load(COMMANDS[name])):
        page = context.get_help()
        shown = re.findall(
            r"^  (?:-\w, )?(--[\w-]+)", page[re.search(r"(?m)^.*ptions:$", page).end() :], re.MULTILINE
        )
        assert sorted(shown) == sorted([*flags(context.command), "--help"]), context.command_path
        assert not re.search(r"\b(INTEGER|FLOAT|RANGE)\b|\bx[<>]|\d{10}|\[\]|\[;|;\]", page), (
            context.command_path
        )


@pytest.mark.parametrize("name", COMMANDS)
def test_short_help_fits_one_screen_and_has_the_required_options(name, capsys, monkeypatch) -> None:
    monkeypatch.setenv("COLUMNS", "80")
    for context in contexts(load(COMMANDS[name])):
        # click caches this option, and other tests run a command without the group that adds -h.
        monkeypatch.setattr(context.command, "_help_option", None)
        assert run([name, *context.command_path.split()[2:], "-h"]) == 0
        page = capsys.readouterr().out
        assert len(page.splitlines()) <= 50, context.command_path
        assert "--help" in page
        options = [item for item in context.command.params if isinstance(item, click.Option)]
        assert all(f"  {item.opts[0]} " in page for item in options if item.required), context.command_path


@pytest.mark.parametrize("arguments", [[], ["-h"]])
def test_the_first_screen_has_the_main_commands(arguments, capsys, monkeypatch) -> None:
    monkeypatch.setenv("COLUMNS", "80")
    run(arguments)
    page = "".join(capsys.readouterr())
    assert len(page.splitlines()) <= 50
    shown = re.findall(r"(?m)^  (\w+)  ", page)
    assert shown[:6] == ["demo", "testnet", "node", "submit", "audit", "produce"]
    assert shown[6:10] == ["generate", "list", "fetch", "verify"]


def test_both_help_pages_put_a_command_under_the_same_heading(capsys) -> None:
    def headings(option):
        assert run([option]) == 0
        sections = re.findall(r"(?m)^(\w.*):\n((?:  .*\n)+)", capsys.readouterr().out)
        return {(name, title) for title, rows in sections for name in re.findall(r"(?m)^  (\w+)  ", rows)}

    assert set() < headings("-h") < headings("--help")


@pytest.mark.parametrize("name", ["node", "key", "role", "db", "network", "view", "checkpoint"])
def test_the_summaries_of_subcommands_are_not_cut_short(name, capsys, monkeypatch) -> None:
    monkeypatch.setenv("COLUMNS", "80")
    assert run([name, "--help"]) == 0
    summaries = capsys.readouterr().out.split("Commands:")[1]
    assert "..." not in summaries


def test_the_short_help_of_produce_says_how_to_choose_people(capsys, monkeypatch) -> None:
    monkeypatch.setenv("COLUMNS", "80")
    monkeypatch.setattr(load(COMMANDS["produce"]), "_help_option", None)
    assert run(["produce", "-h"]) == 0
    assert {"--with", "--per-person", "--variety"} <= set(
        re.findall(r"(?m)^  (--\S+)", capsys.readouterr().out)
    )


def test_the_program_prints_the_sections_in_order(capsys) -> None:
    assert run(["node", "start", "--help"]) == 0
    page = capsys.readouterr().out
    assert re.findall(r"(?m)^(\w.*):$", page) == [USUAL, "Addresses", "Mining", "Settings and log", OTHER]
    assert f"{USUAL}:\n  --genesis" in page


@pytest.mark.parametrize(
    "settings, row",
    [
        ({"type": int}, "N Size."),
        ({"type": click.IntRange(1)}, "N Size."),
        ({"type": click.IntRange(0, 2**64 - 1), "default": 3}, "N Size. [default: 3]"),
        ({"type": click.IntRange(1), "required": True}, "N Size. [required]"),
        ({"type": click.IntRange(1), "default": 3, "required": True}, "N Size. [default: 3; required]"),
        ({"type": click.IntRange(64), "metavar": "PIXELS"}, "PIXELS Size. [at least 64]"),
        ({"type": click.IntRange(1, 100), "help": "Size.  [default: 92]"}, "N Size. [default: 92; 1 to 100]"),
        ({"type": click.IntRange(1), "help": "Size.  [default: all]"}, "N Size. [default: all]"),
        ({"type": click.IntRange(max=5)}, "N Size. [at most 5]"),
        ({"type": click.FloatRange(0, 1, min_open=True)}, "NUMBER Size. [above 0, at most 1]"),
        ({"type": click.FloatRange(0, 1, max_open=True)}, "NUMBER Size. [at least 0, below 1]"),
    ],
)
def test_numbers_are_described_in_words(settings: dict, row: str) -> None:
    option = click.Option(["--size"], **{"help": "Size."} | settings)
    command = click.Command("draw", params=[option], add_help_option=False)
    use_plain_help(command)
    assert " ".join(next(contexts(command)).get_help().split()).endswith(f"--size {row}")
