"""The client's exceptions: `ClientError` and its subclasses, each with the exit code that a command ends with.

An input file that cannot be read is reported as a `UsageError` that is still the built-in error too. A program can
therefore catch it with `except ClientError`, or with `except FileNotFoundError`.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any, Final, Self

from facechain.consensus.base.exit_codes import ErrorWithValues, truncate
from facechain.consensus.base.exit_codes import ExitCode as ExitCode  # noqa: PLC0414 - exported

GOT_CHARACTERS_MAX: Final = 1_000
"""Maximum length of the offending value (`got`) quoted in an error, which may come from an arbitrary file."""
_REASON_CHARACTERS_MAX: Final = 300


class ClientError(ErrorWithValues):
    """Base class of the errors that the client raises. `advice` says what the user can do about the error."""

    exit_code = ExitCode.FAILED
    code: str | None = None
    """A machine-readable reason, such as `object-quota` or `no-connection`. Every failed request has one."""
    is_batch_kept = False
    """Whether the batch that could not be submitted is still waiting in the outbox."""
    names_node = False
    """Whether the message already gives the address of the node, so that a report need not add it."""

    def __init__(
        self, message: str, *, expected: object = None, got: object = None, advice: str | None = None
    ) -> None:
        """Store the error's message and its optional details. Details that are None are not printed."""
        super().__init__(message)
        self.message = message
        self.expected = expected
        self.got = truncate(got, GOT_CHARACTERS_MAX) if isinstance(got, str) else got
        self.advice = advice

    def because(self, cause: Any) -> Self:
        """Append the reason why an image or archive was rejected to this error's message, and return this error.

        `cause` is the original exception. The expected and the actual value that it reports (`expected`,
        `got`) are copied to this error, but are not printed.
        """
        self.message += f": {truncate(cause.message, _REASON_CHARACTERS_MAX)}"
        return self.with_values(expected=cause.expected, got=cause.got)

    def __str__(self) -> str:
        return self._format(self.message, self.advice)


class NotFoundError(ClientError):
    """The requested image, statement, key or file does not exist."""

    exit_code = ExitCode.NOT_FOUND


class CheckFailedError(ClientError):
    """A check failed: for example, data was altered, a signature is invalid or a proof is missing."""

    exit_code = ExitCode.FAILED


class UsageError(ClientError):
    """An argument, an input file or a setting is invalid."""

    exit_code = ExitCode.USAGE


class NoWatermarkError(UsageError):
    """An image cannot carry a watermark. With `MarkOptions(watermark_optional=True)`, it is marked without one."""


class UnreachableError(ClientError):
    """No node responds at the address."""

    exit_code = ExitCode.UNREACHABLE


class RefusedError(ClientError):
    """The request was understood but refused."""

    exit_code = ExitCode.REFUSED


class _InputError(UsageError, OSError):
    """An input file cannot be opened."""


class MissingFileError(_InputError, FileNotFoundError):
    """An input file does not exist."""


class FolderInsteadOfFileError(_InputError, IsADirectoryError):
    """A folder was given where a file is needed."""


class FileInsteadOfFolderError(_InputError, NotADirectoryError):
    """A part of a path is a file and not a folder."""


class ForbiddenFileError(_InputError, PermissionError):
    """This user may not read an input file."""


_REPLACEMENTS: Final[dict[type[OSError], tuple[type[_InputError], str]]] = {
    FileNotFoundError: (MissingFileError, "check the path"),
    IsADirectoryError: (FolderInsteadOfFileError, "specify a file, not a folder"),
    NotADirectoryError: (FileInsteadOfFolderError, "check the path"),
    PermissionError: (ForbiddenFileError, "check the file's owner and permissions"),
}


@contextmanager
def reading_input() -> Iterator[None]:
    """Convert the errors of opening a path that the caller gave. They keep `errno`, `strerror` and `filename`."""
    try:
        yield
    except OSError as error:
        if type(error) not in _REPLACEMENTS:
            raise
        kind, advice = _REPLACEMENTS[type(error)]
        converted = kind(f"cannot read {error.filename}: {error.strerror}", advice=advice)
        converted.errno, converted.strerror, converted.filename = error.errno, error.strerror, error.filename
        raise converted from error
