"""The README and the hand-written reference pages agree with the product."""

import re
import tomllib
from pathlib import Path

import click
import pytest

from facechain.cli.errors import ExitCode
from facechain.cli.main import COMMANDS, load

ROOT = Path(__file__).parents[2]
README = (ROOT / "README.md").read_text(encoding="utf-8")


def test_the_name_is_told_apart() -> None:
    assert "portrait generator" in README
    assert "`facechain-node`" in README


def test_one_sentence_says_what_facechain_is() -> None:
    sentence = tomllib.loads((ROOT / "pyproject.toml").read_text("utf-8"))["project"]["description"]
    assert README.splitlines()[2] == sentence
    assert sentence in (ROOT / "node/explorer/templates/index.html").read_text("utf-8")


def test_every_exit_code_is_documented() -> None:
    page = (ROOT / "docs" / "scripts.md").read_text(encoding="utf-8").partition("\n## Exit codes\n")[2]
    assert [int(code) for code in re.findall(r"^\| (\d+) \| ", page, re.MULTILINE)] == list(ExitCode)


@pytest.mark.slow
def test_the_commands_in_the_readme_have_the_options_that_it_shows() -> None:
    lines = re.findall(r"(?:^(?=.* --)|`)facechain ([^`\n]+)", README, re.MULTILINE)
    assert lines
    for line in lines:
        first, *words = line.split()
        command = load(COMMANDS[first])
        while isinstance(command, click.Group):
            command = command.commands[words.pop(0)]
        known = {name for option in command.params for name in (*option.opts, *option.secondary_opts)}
        assert {word for word in words if word.startswith("--")} <= known, line


def test_no_example_is_hidden_from_the_test_that_runs_them() -> None:
    """`tests/functional/manual/test_tutorials.py` runs the fenced blocks, and not the indented ones."""
    assert re.findall(r"^    facechain .*", README, re.MULTILINE) == []


def test_the_readme_is_short() -> None:
    assert len(README.split()) <= 1_000
    assert len(README.splitlines()) <= 170
