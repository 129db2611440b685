"""Defines the errors raised while reading image files or marking them as AI-generated.

Their base class, `ExplainedError`, is also used by the package that trains generators (`gan`).
"""

from __future__ import annotations

from facechain.consensus.base.exit_codes import GOT_CHARACTERS_MAX as GOT_CHARACTERS_MAX  # noqa: PLC0414 - a released name
from facechain.consensus.base.exit_codes import ErrorWithValues, ExitCode, format_error, truncate

from .option_advice import WITHOUT_WATERMARK

USAGE = ExitCode.USAGE
REFUSED = ExitCode.REFUSED


class ExplainedError(ErrorWithValues):
    """Base class for errors that are shown to the user as a one-line message instead of a traceback.

    Args:
        message: what went wrong.
        expected: the value that would have been accepted.
        got: the value that was found instead.
        advice: what the user can do about it.
        hint: the name that `advice` had up to release 0.9.0.
    """

    exit_code = USAGE
    advice: str
    expected: str
    got: str

    def __init__(
        self, message: str, *, expected: str = "", got: str = "", advice: str = "", hint: str = ""
    ) -> None:
        super().__init__(message)
        self.message = message
        self.expected = expected
        self.got = truncate(got, GOT_CHARACTERS_MAX)
        self.advice = advice or hint

    @property
    def hint(self) -> str:
        """The former name of `advice`, used up to release 0.9.0."""
        return self.advice or ""

    @hint.setter
    def hint(self, advice: str) -> None:
        self.advice = advice

    def __str__(self) -> str:
        if self._is_sentence:
            return self._format(self.message, self.advice)
        return format_error(self.message, self.expected or None, self.got or None, self.advice)


class ConfigError(ExplainedError):
    """A configuration value is unknown or out of range."""


class MissingPackageError(ConfigError):
    """An optional Python package is not installed. The error's `advice` says how to install it."""

    exit_code = REFUSED


class FileRejected(ExplainedError):
    """A folder, an archive or a file inside either cannot be read."""

    def __init__(
        self, what: str, *, expected: str | None = None, got: str | None = None, advice: str | None = None
    ) -> None:
        """Create the error. `what` names the folder, archive or file, and `advice` tells the user what to do."""
        super().__init__(what, expected=expected or "", got=got or "", advice=advice or "")


class OutOfMemoryError(ExplainedError):
    """There is not enough memory to work on an image."""

    exit_code = REFUSED


class MarkError(ExplainedError):
    """A mark of an image's origin, such as a C2PA manifest or a watermark, cannot be added or read."""


class WatermarkImpossibleError(MarkError):
    """An image cannot carry a watermark: it is too small, too elongated, too transparent or too noisy."""

    def __init__(self, message: str, *, advice: str = WITHOUT_WATERMARK, hint: str = "") -> None:
        super().__init__(message, advice=hint or advice)


class WatermarkSizeError(WatermarkImpossibleError):
    """An image is too small or too elongated to carry a watermark."""


class AlreadyWatermarkedError(MarkError):
    """An image already has a watermark, which a new one must not replace. `code` is the 8 bytes that it carries."""

    code: bytes = b""


class SigningError(MarkError):
    """Signing a manifest failed in the signing command, the time stamp authority or the C2PA library."""


class CertificateError(MarkError):
    """A certificate or its private key cannot be used to sign C2PA manifests."""


class TargetExistsError(MarkError):
    """An output file or folder is already in use, and will not be overwritten."""

    exit_code = REFUSED


def check_range(name: str, value: int, least: int, most: int) -> None:
    """Raise `ConfigError` unless `least` <= `value` <= `most`. The message calls the setting `name`."""
    if not least <= value <= most:
        raise ConfigError(f"{name} must be from {least} to {most}, not {value}").with_values(
            expected=f"{least}..{most}", got=str(value)
        )
