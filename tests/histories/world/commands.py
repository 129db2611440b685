"""Runs `facechain` in this process, and finds the commands in its advice."""

import io
import json
import os
import re
import shlex
from contextlib import redirect_stderr, redirect_stdout
from dataclasses import dataclass

from facechain.cli.main import run
from support.live import TOKEN


@dataclass(frozen=True)
class Answer:
    code: int
    out: str
    err: str

    @property
    def json(self):
        return json.loads(self.out or "{}")

    @property
    def result(self):
        return self.json.get("result", f"exit code {self.code}")

    @property
    def text(self):
        return f"{self.err}{self.out}"

    def __str__(self):
        return f"exit code {self.code}: {' '.join(self.text.split())[:900]}"


def facechain(line, data_dir, api):
    os.environ.update(
        FACECHAIN_DATA_DIR=str(data_dir.absolute()), FACECHAIN_API=api, FACECHAIN_API_TOKEN=TOKEN
    )
    with redirect_stdout(io.StringIO()) as out, redirect_stderr(io.StringIO()) as err:
        code = run(shlex.split(line))
    return Answer(int(code), out.getvalue(), err.getvalue())


def advised(text, start):
    """Return the commands in `text` that begin with `facechain` and then `start`, without the program's name."""
    return re.findall(rf"[`']facechain ({start}[^`']*)[`']", text)
