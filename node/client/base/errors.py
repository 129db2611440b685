"""What can go wrong for whoever talks to a node: one base, `ClientError`, and its kinds.

Owns the errors that the whole library raises on purpose, and the exit codes of processes that end with one. Every
error says in one line what was expected, what came and what to do.
"""

from typing import Final

from ....consensus.base.exit_codes import ExitCode as ExitCode  # noqa: PLC0414 - exported

GOT_CHARACTERS_MAX: Final = 1_000


class ClientError(Exception):
    """What was asked for cannot be done. `message` may be followed by expected, got and what to do."""

    exit_code = ExitCode.FAILED
    """What a process that ends with this error tells the shell."""

    def __init__(
        self, message: str, *, expected: object = None, got: object = None, advice: str | None = None
    ) -> None:
        """Keep the parts; each one that is None is left out of the line."""
        super().__init__(message)
        self.message = message
        self.expected = expected
        self.got = _shortened(got)
        self.advice = advice

    def diagnostics(self) -> str:
        """Return `message: expected …, got …; advice` on one line."""
        comparison = ", ".join(
            f"{word} {value}"
            for word, value in (("expected", self.expected), ("got", self.got))
            if value is not None
        )
        line = ": ".join(part for part in (self.message, comparison) if part)
        return "; ".join(part for part in (line, self.advice) if part)

    def __str__(self) -> str:
        return self.diagnostics()


def _shortened(got: object) -> object:
    """Return what was got as it is, or the beginning of a long text: a file may hold anything."""
    if isinstance(got, str) and len(got) > GOT_CHARACTERS_MAX:
        return got[:GOT_CHARACTERS_MAX] + "…"
    return got


class NotFoundError(ClientError):
    """What was asked for is not there."""

    exit_code = ExitCode.NOT_FOUND


class CheckFailedError(ClientError):
    """A check failed: altered, badly signed, not proven."""

    exit_code = ExitCode.FAILED


class UsageError(ClientError):
    """An argument, a file or a configuration is not as expected."""

    exit_code = ExitCode.USAGE


class UnreachableError(ClientError):
    """No node answers at the address."""

    exit_code = ExitCode.UNREACHABLE


class RefusedError(ClientError):
    """Understood, but not to be done."""

    exit_code = ExitCode.REFUSED
