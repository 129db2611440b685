"""Where a node's log lines go and what they look like.

Owns the two formats (lines for people, JSON objects for machines), the rotating file in the data directory, and
its opening anew for a program such as logrotate. Nothing is printed to standard output: that is for a command's data.
"""

from __future__ import annotations

import contextlib
import json
import logging
import sys
import time
from collections.abc import Callable
from datetime import datetime
from logging.handlers import RotatingFileHandler
from pathlib import Path

from aiohttp.http_exceptions import HttpProcessingError

LOG_FILE_BYTES_MAX = 16 * 2**20
LOG_FILES_KEPT = 4
REPEAT_SECONDS = 60.0
IS_NEWS = "facechain_is_news"
REPEATS_KEPT = 256
"""Kinds of lines whose repetition is noticed."""

_LINE = "%(asctime)s %(levelname)-7s %(name)s: %(message)s"


class LineFormatter(logging.Formatter):
    """Lines for people, each with its time as `2026-12-18T17:20:33.123+01:00`."""

    def formatTime(self, record: logging.LogRecord, datefmt: str | None = None) -> str:  # noqa: N802 - the name is logging's
        """Return the local time with its offset, so that lines of several machines can be put in order."""
        return datetime.fromtimestamp(record.created).astimezone().isoformat(timespec="milliseconds")


class JsonFormatter(LineFormatter):
    """One JSON object per line: time, level, logger, message, and the exception when there is one."""

    def format(self, record: logging.LogRecord) -> str:
        """Return the line."""
        row = {
            "time": self.formatTime(record),
            "level": record.levelname.lower(),
            "logger": record.name,
            "message": record.getMessage(),
        }
        if record.exc_info:
            row["exception"] = self.formatException(record.exc_info)
        return json.dumps(row, ensure_ascii=False)


class PatientFileHandler(RotatingFileHandler):
    """Leaves lines out while the disk takes none; they go to standard error all the same."""

    def handleError(self, record: logging.LogRecord) -> None:  # noqa: N802 - the name is logging's
        """Pass over what the disk refuses, without a traceback for each line."""
        if not isinstance(sys.exc_info()[1], OSError):
            super().handleError(record)

    def reopen(self) -> None:
        """Go on in a new file of the same name, after somebody moved the old one away."""
        with self.lock or contextlib.nullcontext():
            if self.stream is not None:
                self.stream.close()
                self.stream = None  # the next line opens the new file


def tells_of_this_node(record: logging.LogRecord) -> bool:
    """Tell whether a line of the HTTP servers is worth a place: bytes of a stranger that are no HTTP are not.

    aiohttp writes a traceback for each such request, so that anybody could fill the log.
    """
    told = record.exc_info
    return not (isinstance(told, tuple) and isinstance(told[1], HttpProcessingError))


class Repeats(logging.Filter):
    """Lets a warning or an error pass once a minute; the next one of its kind says how many were left out."""

    def __init__(self, clock: Callable[[], float] = time.monotonic) -> None:
        super().__init__()
        self._clock = clock
        self._seen: dict[tuple[str, str], tuple[float, int]] = {}

    def filter(self, record: logging.LogRecord) -> bool:
        """Tell whether a line is written; its text then names those that were not.

        Every handler asks; the first one's answer holds for all.
        """
        if record.levelno < logging.WARNING:
            return True
        known = vars(record)
        if IS_NEWS not in known:
            known[IS_NEWS] = self._is_news(record)
        return bool(known[IS_NEWS])

    def _is_news(self, record: logging.LogRecord) -> bool:
        kind, now = (record.name, record.getMessage()), self._clock()
        since, left_out = self._seen.get(kind, (now - REPEAT_SECONDS, 0))
        if now - since < REPEAT_SECONDS:
            self._seen[kind] = since, left_out + 1
            return False
        if len(self._seen) >= REPEATS_KEPT:
            del self._seen[min(self._seen, key=lambda item: self._seen[item][0])]
        self._seen[kind] = now, 0
        if left_out:
            record.msg, record.args = (
                f"{kind[1]} (repeated {left_out} more times since it was last logged)",
                (),
            )
        return True


def reopen_log_files() -> None:
    """Write the lines that come next to a new file: what SIGHUP asks of a node."""
    for handler in logging.getLogger("facechain").handlers:
        if isinstance(handler, PatientFileHandler):
            handler.reopen()


def start_logging(path: Path, *, level: str, as_json: bool) -> None:
    """Send this process's log to the file and to standard error."""
    formatter = JsonFormatter() if as_json else LineFormatter(_LINE)
    handlers: tuple[logging.Handler, ...] = (
        PatientFileHandler(path, maxBytes=LOG_FILE_BYTES_MAX, backupCount=LOG_FILES_KEPT, encoding="utf-8"),
        logging.StreamHandler(sys.stderr),
    )
    logging.getLogger("aiohttp.server").addFilter(tells_of_this_node)
    root = logging.getLogger("facechain")
    root.setLevel(level.upper())
    repeats = Repeats()
    for handler in handlers:
        handler.setFormatter(formatter)
        handler.addFilter(repeats)
        root.addHandler(handler)
        logging.getLogger("asyncio").addHandler(handler)
