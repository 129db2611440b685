"""The command line in this process: what a command printed, or how it failed."""

import json
import re
from typing import Any

import pytest

from facechain.cli.main import run

Capture = pytest.CaptureFixture[str]


def output(capsys: Capture, *arguments: str, code: int = 0) -> Any:
    """Run a command with `--json`; return what it printed, when it ended with `code`."""
    found = run([*arguments, "--json"])
    out, err = capsys.readouterr()
    assert found == code, err
    return json.loads(out)


def failure(capsys: Capture, *arguments: str) -> tuple[int, str]:
    """Run a command that fails; return its exit code, and its cause and next step as one line."""
    code = run(list(arguments))
    out, err = capsys.readouterr()
    assert out == ""
    assert re.fullmatch(r"error: .*\n(next: .*\n(      \d\. .*\n)*)?", err), err
    return code, joined(err)


def joined(err: str) -> str:
    """Return what a command printed on stderr, with an error's next step after its cause."""
    return re.sub(r"\n(next: (1\. )?|      \d\. )", "; ", err)


def report(capsys: Capture) -> str:
    """Return the report that a command printed for people, with its wrapped lines joined again."""
    return re.sub(r"\n {2,}", " ", capsys.readouterr().out)
