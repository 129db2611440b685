"""Defines the errors about settings, missing packages and unreadable files.

Their base class, `ExplainedError`, is also the base of the errors of `media` and `gan`.
"""

from facechain.consensus.base.exit_codes import (
    GOT_CHARACTERS_MAX,
    ErrorWithValues,
    ExitCode,
    format_error,
    truncate,
)


class ExplainedError(ErrorWithValues):
    """Base class for errors that are shown to the user as a one-line message instead of a traceback.

    Args:
        message: what went wrong.
        expected: the value that would have been accepted.
        got: the value that was found instead.
        advice: what the user can do about it.
    """

    exit_code = ExitCode.USAGE
    advice: str
    expected: str
    got: str

    def __init__(self, message: str, *, expected: str = "", got: str = "", advice: str = "") -> None:
        super().__init__(message)
        self.message = message
        self.expected = expected
        self.got = truncate(got, GOT_CHARACTERS_MAX)
        self.advice = advice

    def __str__(self) -> str:
        if self._is_sentence:
            return self._format(self.message, self.advice)
        return format_error(self.message, self.expected or None, self.got or None, self.advice)


class ConfigError(ExplainedError):
    """A configuration value is unknown or out of range."""


class MissingPackageError(ConfigError):
    """An optional Python package is not installed. The error's `advice` says how to install it."""

    exit_code = ExitCode.REFUSED


class FileRejected(ExplainedError):
    """A folder, an archive or a file inside either cannot be read."""

    def __init__(
        self, what: str, *, expected: str | None = None, got: str | None = None, advice: str | None = None
    ) -> None:
        """Create the error. `what` names the folder, archive or file, and `advice` tells the user what to do."""
        super().__init__(what, expected=expected or "", got=got or "", advice=advice or "")


def check_range(name: str, value: int, least: int, most: int) -> None:
    """Raise `ConfigError` unless `least` <= `value` <= `most`. The message calls the setting `name`."""
    if not least <= value <= most:
        raise ConfigError(f"{name} must be from {least} to {most}, not {value}")
