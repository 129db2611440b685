"""The README and the hand-written reference pages agree with the product."""

import re
from pathlib import Path

from facechain.cli.errors import ExitCode

ROOT = Path(__file__).parents[2]
README = (ROOT / "README.md").read_text(encoding="utf-8")


def test_the_name_is_told_apart() -> None:
    assert "portrait generator" in README
    assert "`facechain-node`" in README


def test_every_exit_code_is_documented() -> None:
    page = (ROOT / "docs" / "exit-codes.md").read_text(encoding="utf-8")
    assert [int(code) for code in re.findall(r"^\| (\d+) \| ", page, re.MULTILINE)] == list(ExitCode)


def test_the_readme_is_short() -> None:
    assert len(README.split()) <= 900
