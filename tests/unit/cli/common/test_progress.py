"""The progress display stays out of pipes, and out of the way of messages and results."""

import os
import pty
import subprocess
import sys
from contextlib import suppress

from facechain.cli.common.progress import bars, progress_bar

PROGRAM = """
from facechain.cli.common.output import say, show
from facechain.cli.common.progress import bars, progress_bar
with bars() as report:
    report("read [1]", 1000, 2000)
    say("a [red]message")
    show("data")
    report("read [1]", 2000, 2000)
    report("wait", 0, 1)
with progress_bar(None, "decode"), progress_bar(5, "hidden", quiet=True):
    pass
"""
ERASE_LINE, HIDE_CURSOR, SHOW_CURSOR = "\x1b[2K", "\x1b[?25l", "\x1b[?25h"


def test_nothing_is_drawn_without_a_terminal(capsys):
    with bars() as report, progress_bar(2, "train") as advance:
        report("read", 1, 2)
        advance(1)
    assert tuple(capsys.readouterr()) == ("", "")


def test_a_terminal_gets_bars_below_the_messages():
    controller, terminal = pty.openpty()
    environment = {**os.environ, "TERM": "xterm", "COLUMNS": "80"}
    with subprocess.Popen(
        [sys.executable, "-c", PROGRAM], stdout=subprocess.PIPE, stderr=terminal, env=environment
    ) as process:
        os.close(terminal)
        written = b""
        with suppress(OSError):  # Linux reports the end of a terminal as EIO
            while chunk := os.read(controller, 4096):
                written += chunk
        os.close(controller)
        assert process.communicate()[0] == b"data\n"
    screen = written.decode()
    assert all(text in screen for text in ("read [1] 1,000 of 2,000", "wait 0 of 1", "decode 0"))
    assert "hidden" not in screen
    assert f"{ERASE_LINE}a [red]message\r\n" in screen
    assert screen.index(HIDE_CURSOR) < screen.index(SHOW_CURSOR) < screen.index("message")
    assert screen.endswith(ERASE_LINE)
