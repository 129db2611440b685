"""Checks the arguments with which a program says how long to wait, before anything is saved or signed."""

from typing import Final, Literal

from facechain.client.base.errors import UsageError

type WaitFor = int | Literal["final"]
"""A number of confirmations, or `"final"` to wait until a checkpoint covers the statement."""

FINAL: Final = "final"
FINAL_WAIT_SECONDS: Final = 1_200.0
"""The default time limit for finality. Under load, a standard network needs up to 15 minutes."""


class DefaultTimeout(float):
    """A timeout that the caller did not choose. A wait for finality takes `FINAL_WAIT_SECONDS` in its place."""


def confirmations_of(wait: object, timeout_seconds: object) -> int:
    """Return how many confirmations `wait` asks for. Finality begins with one. Raise UsageError for a bad argument."""
    if not isinstance(timeout_seconds, int | float) or not timeout_seconds >= 0:
        raise UsageError(f"timeout_seconds must be a number that is not negative, not {timeout_seconds!r}")
    if wait == FINAL:
        return 1
    if type(wait) is not int or wait < 0:
        raise UsageError(f"cannot wait for {wait!r}", advice=f"pass a number of confirmations, or {FINAL!r}")
    return wait
