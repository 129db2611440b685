"""What facechain prints, logs or serves cites neither the manual nor a file that only the repository has."""

import ast
import re
from collections.abc import Iterator
from pathlib import Path

import click
import pytest

from facechain.cli.main import COMMANDS, facechain, load

ROOT = Path(__file__).parents[2]
PACKAGES = ("cli", "client", "consensus", "gan", "media", "node", "system")
CITATION = re.compile(
    r"(?<![\w/.-])(docs|tests|docker)/|(?<!README)(?<!LICENSE-IMAGES)\.md\b|\b[Tt]he manual\b(?! peer)|CHANGELOG|CONTRIBUTING|Makefile"
    r"|constraints\.txt|pyproject\.toml|`make \w+`"
)
"""`README.md` and `LICENSE-IMAGES.md` are allowed, because facechain writes them beside its images."""


def citations(source: str) -> list[str]:
    """Return the strings of a module that cite such a file. Docstrings are for readers of the source."""
    if not CITATION.search(source):
        return []
    nodes = list(ast.walk(ast.parse(source)))
    docstrings = {node.value for node in nodes if isinstance(node, ast.Expr)}
    texts = (node.value for node in nodes if isinstance(node, ast.Constant) and node not in docstrings)
    return [text for text in texts if isinstance(text, str) and CITATION.search(text)]


def files(*suffixes: str) -> list[Path]:
    return [path for name in PACKAGES for suffix in suffixes for path in (ROOT / name).rglob(f"*{suffix}")]


def descriptions(command: click.Command) -> Iterator[str]:
    yield command.help or ""
    for subcommand in getattr(command, "commands", {}).values():
        yield from descriptions(subcommand)


def test_no_message_cites_one() -> None:
    sources = files(".py")
    assert len(sources) > 100
    assert [(path.name, text) for path in sources for text in citations(path.read_text("utf-8"))] == []


def test_no_description_of_a_command_cites_one() -> None:
    """These are docstrings, which click prints."""
    commands = [facechain, *map(load, COMMANDS.values())]
    assert [text for command in commands for text in descriptions(command) if CITATION.search(text)] == []


def test_no_page_cites_one() -> None:
    pages = files(".html", ".js")
    assert pages
    lines = (line.strip() for path in pages for line in path.read_text("utf-8").splitlines())
    assert [line for line in lines if CITATION.search(line) and not line.startswith("//")] == []


@pytest.mark.parametrize(
    "text", ["see docs/gpu.md", "see producer.md", "see 'Install' in the manual", "as constraints.txt says"]
)
def test_a_citation_would_be_noticed(text: str) -> None:
    assert citations(f'raise Error(f"{{path}} failed; {text}")')
    assert not citations(f'"""A module; {text}."""')
