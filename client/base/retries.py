"""Keeps a transfer going over an unreliable connection.

This module decides when to retry a request, how large a request may be, and where a download resumes.
"""

import asyncio
import math
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from http import HTTPStatus
from typing import Final

from .errors import ClientError
from .failures import Failure, failure_of, is_line_failure

OUTAGE_SECONDS: Final = 60.0
"""How long requests that time out are retried, counted from the first failure since the last progress."""
QUICK_RETRIES: Final = 4
"""The maximum number of retries if the node has not answered yet, since its address may simply be wrong."""
SILENCE_SECONDS_MIN: Final = 10.0
"""How long a node may be silent even if the caller's timeout is shorter, since a loaded machine can answer late."""
LAST_STALL_SECONDS: Final = 1.0
"""How long a request may stall after the node has been silent for the caller's whole timeout."""
PROGRESS_BYTES: Final = 2**14
"""The number of new bytes that an interrupted download must receive to count as progress."""
TARGET_SECONDS: Final = 5.0
"""How long a request should take.

This is long enough to span many round trips, and short enough that a dropped connection loses little.
"""

pause = asyncio.sleep
"""The function that sleeps before a retry. Tests replace it."""


class LineState:
    """The connection state that all requests of one session share."""

    def __init__(self, upload_size: RequestSize) -> None:
        self.upload_size = upload_size
        self.was_reached = False
        """Whether any server has answered at the address, be it the node or a proxy in front of it."""
        self.has_answered = False
        """Whether the node itself, not a proxy, has answered. It is reset when a transfer stops retrying."""
        self.is_supported = False
        """Whether the node has reported a version that this client supports."""


class SilenceLimit:
    """Limits how long a series of requests waits for a node that has stopped answering.

    A submission goes on after many of its requests fail, so a limit on each would add up. The time runs from the start
    of the first stall, and any answer resets it. Time in the queue and a transfer that makes progress do not start it.
    """

    def __init__(self, seconds: float) -> None:
        self._seconds = max(seconds, SILENCE_SECONDS_MIN)
        self._answered_at = -math.inf
        self._silent_since: float | None = None

    def on_answer(self) -> None:
        self._answered_at, self._silent_since = time.monotonic(), None

    def on_stall(self, seconds: float) -> None:
        """Record that a request has failed after it stalled for `seconds`."""
        if self._silent_since is None:
            self._silent_since = max(time.monotonic() - seconds, self._answered_at)

    def stall_seconds(self) -> float:
        """Return how long the next request may stall."""
        silent_seconds = 0.0 if self._silent_since is None else time.monotonic() - self._silent_since
        return max(self._seconds - silent_seconds, LAST_STALL_SECONDS)

    def is_reached(self) -> bool:
        return self.stall_seconds() <= LAST_STALL_SECONDS


class Retries:
    """The retry budget of one transfer."""

    def __init__(
        self, line: LineState, delays_seconds: Sequence[float], silence: SilenceLimit | None = None
    ) -> None:
        self._line, self.delays_seconds, self._silence = line, delays_seconds, silence
        self._failures, self._first_failure_at = 0, 0.0

    def reset(self) -> None:
        """Record progress, after which all repetitions are available again."""
        self._failures = 0

    async def pause_or_raise(self, error: ClientError) -> None:
        """Sleep until a failed request may be retried.

        Raise `error` if a retry cannot help with this kind of error, or if the retries are used up.
        """
        if not self.delays_seconds or not is_line_failure(error):
            raise error
        if not self._failures:
            self._first_failure_at = time.monotonic()
        if not self._is_worth_repeating(error):
            self._line.has_answered = False
            raise error
        self._failures += 1
        await pause(self.delays_seconds[self._failures - 1])

    def _is_worth_repeating(self, error: ClientError) -> bool:
        if self._failures >= len(self.delays_seconds):
            return False
        if self._silence is not None and self._silence.is_reached():
            return False
        if failure_of(error) is Failure.DROPPED:
            return self._line.has_answered or self._failures < QUICK_RETRIES
        return self._line.has_answered and time.monotonic() - self._first_failure_at < OUTAGE_SECONDS


class RequestSize:
    """An adaptive request size, in bytes or files, that makes a request take about `TARGET_SECONDS`."""

    def __init__(self, first: int, *, least: int, most: int) -> None:
        self.value = min(first, most)
        self._least, self.most = least, most
        self._growth = 8.0

    @contextmanager
    def measuring(self, amount: int) -> Iterator[None]:
        """Time the request in the `with` block, and adapt the size to its speed or failure.

        `amount` is the number of bytes or files that the request carries.
        """
        began = time.monotonic()
        try:
            yield
        except ClientError as error:
            if is_line_failure(error):
                self._set(min(self.value, amount) / 2)
                self._growth = 1.25
            raise
        fitting = amount * TARGET_SECONDS / max(time.monotonic() - began, 1e-3)
        if fitting < amount:
            self._set(max(fitting, amount / 4))
        else:  # a short request says little about the line, so it never lowers the size
            self._set(max(self.value, min(fitting, amount * self._growth + 1)))

    def shrinks_after(self, error: ClientError, amount: int) -> bool:
        """If a proxy has refused a request of this `amount` as too large, stay below that from now on.

        Return whether a smaller request is worth trying.
        """
        if error.code != "proxy-oversized" or amount <= self._least:
            return False
        self.most = max(min(self.most, amount // 2), self._least)
        self._set(self.value)
        return True

    def _set(self, value: float) -> None:
        self.value = min(max(int(value), self._least), self.most)


class Download:
    """The bytes of a response that were received so far.

    The response's ETag is kept, so that a range request can fetch the rest (RFC 9110, 14).
    """

    def __init__(self, start: bytes = b"", tag: str = "") -> None:
        self.content, self._tag = bytearray(start), tag
        self._furthest_bytes = 0

    def range_headers(self) -> dict[str, str]:
        if not self.content or not self._tag.startswith('"'):
            return {}
        return {"Range": f"bytes={len(self.content)}-", "If-Range": self._tag}

    def on_response(self, status: int, headers: Mapping[str, str]) -> None:
        """Prepare to receive the body of a successful response.

        The bytes received earlier are discarded if the server sends the whole body again. That happens if a
        proxy ignores ranges, or if the resource has changed.
        """
        if status != HTTPStatus.PARTIAL_CONTENT:
            self.content.clear()
            self._tag = headers.get("Etag", "")
        elif not headers.get("Content-Range", "").startswith(f"bytes {len(self.content)}-"):
            self.content.clear()
            raise ConnectionAbortedError("the server sent a different range from the one requested")

    def has_advanced(self) -> bool:
        """Return whether the download has grown by `PROGRESS_BYTES` since this method last returned True."""
        if len(self.content) < self._furthest_bytes + PROGRESS_BYTES:
            return False
        self._furthest_bytes = len(self.content)
        return True
