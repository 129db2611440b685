"""Errors of marking, and the base that they share with the producer's: each says what is wrong and what to do."""

from __future__ import annotations

USAGE = 3
REFUSED = 5

GOT_CHARACTERS_MAX = 300
"""What was got is shown up to here: a file may hold anything."""


class ExplainedError(Exception):
    """Base of the errors that marking and the producer raise on purpose.

    Args:
        message: what went wrong, in one line.
        expected: what would have been right.
        got: what was there instead.
        hint: what to do about it.
    """

    exit_code = USAGE
    """What a command that ends with this error tells the shell."""

    def __init__(self, message: str, *, expected: str = "", got: str = "", hint: str = "") -> None:
        super().__init__(message)
        self.message = message
        self.expected = expected
        self.got = got if len(got) <= GOT_CHARACTERS_MAX else got[:GOT_CHARACTERS_MAX] + "…"
        self.hint = hint

    def __str__(self) -> str:
        return self.diagnostics()

    def diagnostics(self) -> str:
        """One line for people: `message: expected …, got …; hint`."""
        pairs = (("expected", self.expected), ("got", self.got))
        comparison = ", ".join(f"{word} {value}" for word, value in pairs if value)
        line = ": ".join(part for part in (self.message, comparison) if part)
        return "; ".join(part for part in (line, self.hint) if part)


class ConfigError(ExplainedError):
    """A configuration value is unknown or out of range."""


class MissingPackageError(ConfigError):
    """An optional package is not installed; the hint says which extra installs it."""

    exit_code = REFUSED


class FileRejected(ExplainedError):
    """A folder, an archive or a file in one cannot be read."""

    def __init__(
        self, what: str, *, expected: str | None = None, got: str | None = None, advice: str | None = None
    ) -> None:
        """`what` names the folder, archive or file."""
        super().__init__(what, expected=expected or "", got=got or "", hint=advice or "")


class MarkError(ExplainedError):
    """A picture cannot be marked, or what it says of itself cannot be read."""


class SigningError(MarkError):
    """The signing command or the time stamp authority failed, or the library refused to sign."""


class CertificateError(MarkError):
    """A certificate, or its key, cannot sign marks."""


class TargetExistsError(MarkError):
    """A marked copy would replace another file."""

    exit_code = REFUSED
