"""The client's exceptions: `ClientError` and its subclasses, each with the exit code that a command ends with."""

from typing import Final

from ....consensus.base.exit_codes import ExitCode as ExitCode  # noqa: PLC0414 - exported

GOT_CHARACTERS_MAX: Final = 1_000


class ClientError(Exception):
    """Base class of the errors that the client raises. `advice` says what the user can do about one."""

    exit_code = ExitCode.FAILED
    """The exit code of a command that ends with this error."""

    def __init__(
        self, message: str, *, expected: object = None, got: object = None, advice: str | None = None
    ) -> None:
        """Store the parts of the message. Those that are None are omitted from it."""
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
    """Truncate a long string, since it may be the content of an arbitrary file. Other values pass unchanged."""
    if isinstance(got, str) and len(got) > GOT_CHARACTERS_MAX:
        return got[:GOT_CHARACTERS_MAX] + "…"
    return got


class NotFoundError(ClientError):
    """The requested image, statement, key or file does not exist."""

    exit_code = ExitCode.NOT_FOUND


class CheckFailedError(ClientError):
    """A check failed: for example, data was altered, a signature is invalid or a proof is missing."""

    exit_code = ExitCode.FAILED


class UsageError(ClientError):
    """An argument, an input file or a setting is invalid."""

    exit_code = ExitCode.USAGE


class UnreachableError(ClientError):
    """No node answers at the address."""

    exit_code = ExitCode.UNREACHABLE


class RefusedError(ClientError):
    """The request was understood but refused."""

    exit_code = ExitCode.REFUSED
