"""What a node's log says, what it leaves out, and where it goes on."""

import json
import logging
import os
import subprocess
import sys
import time
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
from aiohttp.http_exceptions import BadHttpMessage, LineTooLong

from facechain.node.node_logs import (
    QUEUED_LINES_MAX,
    JsonFormatter,
    LineFormatter,
    NonBlockingHandler,
    RepeatFilter,
    TolerantFileHandler,
    drop_malformed_requests,
)


def record_of(error: Exception) -> logging.LogRecord:
    try:
        raise error
    except type(error):
        return logging.LogRecord("aiohttp.server", logging.ERROR, "", 1, "failed", None, sys.exc_info())


@pytest.mark.parametrize("error", [BadHttpMessage("no HTTP"), LineTooLong(b"x" * 5_000, 4_096)])
def test_bytes_that_are_no_http_do_not_fill_the_log(error: Exception) -> None:
    assert not drop_malformed_requests(record_of(error))


def test_faults_of_this_node_are_logged() -> None:
    assert drop_malformed_requests(record_of(KeyError("tip")))
    assert drop_malformed_requests(
        logging.LogRecord("aiohttp.server", logging.ERROR, "", 1, "failed", None, None)
    )


@pytest.mark.parametrize("zone", ["UTC", "America/New_York"])
def test_times_carry_their_offset(zone, monkeypatch) -> None:
    monkeypatch.setenv("TZ", zone)
    time.tzset()
    try:
        record = logging.LogRecord("facechain", logging.INFO, "", 1, "tip", None, None)
        told = datetime.fromisoformat(json.loads(JsonFormatter().format(record))["time"])
        assert abs(told - datetime.fromtimestamp(record.created, UTC)) < timedelta(milliseconds=2)
        assert LineFormatter("%(asctime)s").format(record) == told.isoformat(timespec="milliseconds")
    finally:
        monkeypatch.undo()
        time.tzset()


def test_a_log_that_was_moved_away_goes_on_in_a_new_file(tmp_path: Path) -> None:
    handler = TolerantFileHandler(tmp_path / "node.log")
    record = logging.LogRecord("facechain", logging.INFO, "", 1, "before", None, None)
    handler.emit(record)
    (tmp_path / "node.log").rename(tmp_path / "node.log.1")
    handler.reopen()
    handler.emit(logging.LogRecord("facechain", logging.INFO, "", 1, "after", None, None))
    handler.close()
    assert (tmp_path / "node.log.1").read_text() == "before\n"
    assert (tmp_path / "node.log").read_text() == "after\n"


def test_a_repeated_warning_is_written_once_a_minute_with_a_count() -> None:
    now = [0.0]
    repeats = RepeatFilter(lambda: now[0])

    def said(text: str, level: int = logging.WARNING) -> str | None:
        record = logging.LogRecord("asyncio", level, "", 1, text, None, None)
        passes = {repeats.filter(record), repeats.filter(record)}  # as two handlers ask
        return record.getMessage() if passes == {True} else None

    assert said("accept failed") == "accept failed"
    assert [said("accept failed") for _ in range(3)] == [None] * 3
    assert said("disk full") == "disk full"
    assert [said("tip 1", logging.INFO) for _ in range(2)] == ["tip 1"] * 2
    now[0] = 61.0
    assert said("accept failed") == "accept failed (repeated 3 more times since it was last logged)"
    assert said("accept failed") is None


def test_lines_that_nobody_reads_are_dropped_and_counted() -> None:
    reading, writing = os.pipe()
    handler, count = NonBlockingHandler(writing), 3 * QUEUED_LINES_MAX
    for number in range(count):
        handler.handle(logging.LogRecord("facechain", logging.INFO, "", 1, f"{number:0100}", None, None))
    written = dropped = 0
    with os.fdopen(reading) as pipe, os.fdopen(writing, "w"):
        while (line := pipe.readline()) != f"{count - 1:0100}\n":
            if "were dropped" in line:
                dropped += int(line.split()[0])
            else:
                written += 1
    assert dropped
    assert written + dropped == count - 1


def test_a_process_whose_standard_error_is_not_read_still_exits(tmp_path: Path) -> None:
    program = """
import logging, sys, warnings
from facechain.node.node_logs import start_logging
start_logging(sys.argv[1], level="info", as_json=False)
for name in ("facechain.node", "aiohttp.server", "botocore"):
    logging.getLogger(name).error("x" * 2**20)
warnings.warn("the last line")
"""
    reading, writing = os.pipe()
    with os.fdopen(reading), os.fdopen(writing, "w") as unread:
        subprocess.run(
            [sys.executable, "-c", program, tmp_path / "log"], stderr=unread, timeout=60, check=True
        )
    assert "the last line" in (tmp_path / "log").read_text()


def test_each_line_has_its_priority_in_the_journal_but_not_in_the_file(tmp_path: Path) -> None:
    program = """
import logging, sys
from facechain.node.node_logs import start_logging
start_logging(sys.argv[1], level="debug", as_json=False)
for level in (10, 20, 30, 40, 50):
    logging.getLogger("facechain.node").log(level, "level %s\\n<0>second line", level)
"""
    with (tmp_path / "journal").open("w") as journal:
        found = os.fstat(journal.fileno())
        variables = os.environ | {"JOURNAL_STREAM": f"{found.st_dev}:{found.st_ino}"}
        subprocess.run(
            [sys.executable, "-c", program, tmp_path / "log"], stderr=journal, env=variables, check=True
        )
    logged = zip("7766443322", (tmp_path / "log").read_text().splitlines(), strict=True)
    assert (tmp_path / "journal").read_text() == "".join(f"<{priority}>{line}\n" for priority, line in logged)
