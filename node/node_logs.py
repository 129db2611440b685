"""Sets up a node's logging: text or JSON lines, written to standard error and to a rotating file.

Repeated warnings are rate-limited, and the file can be reopened for tools such as logrotate. Standard output
is reserved for a command's data.
"""

import contextlib
import json
import logging
import os
import sys
import threading
import time
from collections import deque
from collections.abc import Callable
from datetime import datetime
from logging.handlers import RotatingFileHandler
from pathlib import Path

from aiohttp.http_exceptions import HttpProcessingError

from facechain.system.systemd import Priority, with_priority

LOG_FILE_BYTES_MAX = 16 * 2**20
LOG_FILES_KEPT = 4
REPEAT_SECONDS = 60.0
IS_NEWS = "facechain_is_news"
REPEATS_KEPT = 256
"""Maximum number of distinct messages that the filter for repeated warnings remembers."""
QUEUED_LINES_MAX = 4_096
"""Most lines that wait for a slow reader of standard error. Beyond that, the oldest are dropped."""
FLUSH_SECONDS = 1.0
"""How long a node that stops waits for that reader."""

_LINE = "%(asctime)s %(levelname)-7s %(name)s: %(message)s"
_PRIORITIES = {
    logging.CRITICAL: Priority.CRITICAL,
    logging.ERROR: Priority.ERROR,
    logging.WARNING: Priority.WARNING,
    logging.DEBUG: Priority.DEBUG,
}


class LineFormatter(logging.Formatter):
    """Formats log records as text, with timestamps such as `2026-12-18T17:20:33.123+01:00`."""

    def formatTime(self, record: logging.LogRecord, datefmt: str | None = None) -> str:  # noqa: N802 - the name is logging's
        """Return the local time with its offset, so that lines of several machines can be put in order."""
        return datetime.fromtimestamp(record.created).astimezone().isoformat(timespec="milliseconds")


class JsonFormatter(LineFormatter):
    """One JSON object per line: time, level, logger, message, and the exception when there is one."""

    def format(self, record: logging.LogRecord) -> str:
        row = {
            "time": self.formatTime(record),
            "level": record.levelname.lower(),
            "logger": record.name,
            "message": record.getMessage(),
        }
        if record.exc_info:
            row["exception"] = self.formatException(record.exc_info)
        return json.dumps(row, ensure_ascii=False)


class TolerantFileHandler(RotatingFileHandler):
    """Writes a rotating log file, silently skipping lines that cannot be written."""

    def handleError(self, record: logging.LogRecord) -> None:  # noqa: N802 - the name is logging's
        """Ignore disk errors, instead of printing a traceback for each lost line."""
        if not isinstance(sys.exc_info()[1], OSError):
            super().handleError(record)

    def reopen(self) -> None:
        """Close the log file so that the next line reopens it, after a tool such as logrotate has moved it."""
        with self.lock or contextlib.nullcontext():
            if self.stream is not None:
                self.stream.close()
                self.stream = None  # the next line opens the new file


class NonBlockingHandler(logging.Handler):
    """Writes lines to a file descriptor from its own thread, so that a stalled reader cannot stall the node.

    `QueueListener` with a `StreamHandler` would not do: its blocked thread holds the locks of the handler and
    of the stream, which the interpreter needs to exit.
    """

    def __init__(self, descriptor: int, *, encoding: str = "utf-8") -> None:
        super().__init__()
        self._descriptor, self._encoding = descriptor, encoding
        self._lines: deque[str] = deque(maxlen=QUEUED_LINES_MAX)
        self._dropped = 0
        self._is_writing = False
        self._changed = threading.Condition()
        threading.Thread(target=self._write_lines, name="log writer", daemon=True).start()

    def format(self, record: logging.LogRecord) -> str:
        """Return the record's lines, with their priority if standard error is systemd's journal."""
        return with_priority(super().format(record), _PRIORITIES.get(record.levelno, Priority.INFO))

    def emit(self, record: logging.LogRecord) -> None:
        try:
            line = self.format(record)
        except Exception:  # noqa: BLE001 - as in every handler, a bad message must not fail its caller
            self.handleError(record)
            return
        with self._changed:
            self._dropped += len(self._lines) == self._lines.maxlen
            self._lines.append(line)
            self._changed.notify_all()

    def flush(self) -> None:
        """Wait until all lines are written, but for at most `FLUSH_SECONDS`."""
        with self._changed:
            self._changed.wait_for(lambda: not self._lines and not self._is_writing, FLUSH_SECONDS)

    def _write_lines(self) -> None:
        while True:
            data = "".join(f"{line}\n" for line in self._take_lines()).encode(
                self._encoding, "backslashreplace"
            )
            with contextlib.suppress(OSError):  # the reader is gone, and the log file has the lines
                while data:
                    data = data[os.write(self._descriptor, data) :]

    def _take_lines(self) -> list[str]:
        """Wait for lines and return them, after a warning if older ones were dropped."""
        with self._changed:
            self._is_writing = False
            self._changed.notify_all()
            self._changed.wait_for(lambda: self._lines)
            lines, dropped = list(self._lines), self._dropped
            self._lines.clear()
            self._is_writing, self._dropped = True, 0
        if dropped:
            text = (
                f"{dropped} lines were dropped because nothing was reading standard error; you can find them "
                "in node.log"
            )
            lines.insert(
                0, self.format(logging.LogRecord(__name__, logging.WARNING, "", 0, text, None, None))
            )
        return lines


def _standard_error_handler() -> logging.Handler:
    try:
        return NonBlockingHandler(sys.stderr.fileno(), encoding=sys.stderr.encoding)
    except AttributeError, OSError, ValueError:  # it is closed, or a program replaced it with a buffer
        return logging.StreamHandler(sys.stderr)


def drop_malformed_requests(record: logging.LogRecord) -> bool:
    """A log filter that drops aiohttp's reports of malformed HTTP requests.

    aiohttp logs a traceback for each one, which would let anyone fill the log.
    """
    info = record.exc_info
    return not (isinstance(info, tuple) and isinstance(info[1], HttpProcessingError))


class RepeatFilter(logging.Filter):
    """A log filter that passes each distinct warning or error at most once a minute, and counts the repeats."""

    def __init__(self, clock: Callable[[], float] = time.monotonic) -> None:
        super().__init__()
        self._clock = clock
        self._seen: dict[tuple[str, str], tuple[float, int]] = {}

    def filter(self, record: logging.LogRecord) -> bool:
        """Return whether to log the record, and add the number of suppressed repeats to its message.

        All handlers share this filter, so the first decision is cached on the record.
        """
        if record.levelno < logging.WARNING:
            return True
        known = vars(record)
        if IS_NEWS not in known:
            known[IS_NEWS] = self._is_first_in_interval(record)
        return bool(known[IS_NEWS])

    def _is_first_in_interval(self, record: logging.LogRecord) -> bool:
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
    """Reopen the node's log file. This is the handler for SIGHUP."""
    for handler in logging.getLogger("facechain").handlers:
        if isinstance(handler, TolerantFileHandler):
            handler.reopen()


def flush_log() -> None:
    """Write the queued lines, so that they come before a command's last message."""
    for handler in logging.getLogger("facechain").handlers:
        if isinstance(handler, NonBlockingHandler):
            handler.flush()


def _formatter(*, as_json: bool) -> LineFormatter:
    return JsonFormatter() if as_json else LineFormatter(_LINE)


def _file_handler(path: Path) -> TolerantFileHandler:
    return TolerantFileHandler(
        path, maxBytes=LOG_FILE_BYTES_MAX, backupCount=LOG_FILES_KEPT, encoding="utf-8"
    )


def log_failure(path: Path, cause: str, *, as_json: bool) -> None:
    """Write why the node is exiting to the log file `path` alone, whether or not logging has started.

    The command prints the same on standard error. Raises OSError if the file cannot be opened.
    """
    record = logging.LogRecord(
        "facechain.node", logging.ERROR, "", 0, "the node cannot run: %s", (cause,), None
    )
    for handler in logging.getLogger("facechain").handlers:
        # Opening the path again could follow a link that was made while the node ran.
        if isinstance(handler, TolerantFileHandler) and handler.baseFilename == os.path.abspath(path):  # noqa: PTH100 - as logging does
            handler.handle(record)
            return
    with contextlib.closing(_file_handler(path)) as own:
        own.setFormatter(_formatter(as_json=as_json))
        own.handle(record)


def start_logging(path: Path, *, level: str, as_json: bool) -> None:
    """Send this process's log to the file `path` and to standard error."""
    formatter = _formatter(as_json=as_json)
    handlers: tuple[logging.Handler, ...] = (_file_handler(path), _standard_error_handler())
    logging.getLogger("aiohttp.server").addFilter(drop_malformed_requests)
    root = logging.getLogger("facechain")
    root.setLevel(level.upper())
    repeats = RepeatFilter()
    for handler in handlers:
        handler.setFormatter(formatter)
        handler.addFilter(repeats)
        root.addHandler(handler)
        for library in ("asyncio", "aiohttp", "py.warnings"):
            logging.getLogger(library).addHandler(handler)
    # Warnings and the logs of other libraries would otherwise be written directly, and could block.
    logging.captureWarnings(capture=True)
    logging.lastResort = handlers[-1]
