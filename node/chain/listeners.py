"""Delivers chain events to subscribed callbacks.

An exception in a callback is logged, and does not affect the change that caused the event.
"""

import logging
from collections.abc import Callable
from functools import partial

_log = logging.getLogger(__name__)


class Listeners[**P]:
    """The callbacks for one kind of event. They are called on the event loop, in order of subscription."""

    def __init__(self, what: str) -> None:
        """Start with no callbacks. `what` says what they do, such as "relaying statements", for logging their errors."""
        self._what = what
        self._subscribed: list[Callable[P, None]] = []

    def subscribe(self, listener: Callable[P, None]) -> None:
        """Call `listener` at every event from now on."""
        self._subscribed.append(listener)

    def notify(self, *event: P.args, **more: P.kwargs) -> None:
        """Call every listener with the event's arguments."""
        for listener in tuple(self._subscribed):
            call_logging_errors(partial(listener, *event, **more), self._what)


def call_logging_errors(callback: Callable[[], None], what: str) -> None:
    """Call `callback`. If it raises an exception, log that `what` failed, and carry on."""
    try:
        callback()
    except Exception:  # noqa: BLE001 - a failing listener must not fail the change
        _log.exception("%s failed", what)
