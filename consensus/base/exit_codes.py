"""The exit codes of all commands, and the base classes of the errors that end a command with one of them."""

from enum import IntEnum
from typing import TYPE_CHECKING, Final, Self

from .steps import AdviceText, Step, steps_of

GOT_CHARACTERS_MAX: Final = 300
"""Maximum length of an error's `got`, the offending value, which may quote an untrusted file."""
_OS_FIELDS: Final = ("errno", "strerror", "filename", "filename2")


class ExitCode(IntEnum):
    """The exit status of a facechain command."""

    OK = 0
    """The command succeeded. In an audit, the image was verified."""
    NOT_FOUND = 1
    """The requested image or other object was not found."""
    FAILED = 2
    """A check failed. For an audit, this means that the image or its evidence was altered."""
    USAGE = 3
    """The command line, an input file or the configuration is invalid."""
    UNREACHABLE = 4
    """No node could be reached."""
    REFUSED = 5
    """The request was valid but refused: a permission, storage space or an optional component is missing."""
    OUTDATED = 6
    """The network has upgraded to a protocol version that this release does not support."""
    WITHDRAWN = 7
    """The audited image is registered, but the registration no longer stands.

    The image, its model or its training data was withdrawn, or its author's key was reported as compromised.
    """
    UNVOUCHED = 8
    """The audit is inconclusive, or a stolen key is not revoked yet.

    Either the proof could not be confirmed to come from the real chain, or the node that was asked may not
    know all registrations.
    """
    INTERNAL = 70
    """An internal error, which is a bug in facechain."""
    INTERRUPTED = 130
    """The user pressed Ctrl-C."""
    BROKEN_PIPE = 141
    """The program that was reading the output closed the pipe."""


class ReportedError(Exception):
    """Base class of the errors that are shown to the user as one line instead of a traceback.

    The class of an error, and its `code` if it has one, say what kind of error it is. Its words are only for people.
    """

    exit_code = ExitCode.REFUSED
    """The exit code of a command that ends with this error."""
    advice: str | None = None
    """What the user can do about the error. `steps` holds the same advice in structured form."""
    _advice_step: AdviceText | None = None
    """The `Step` that was assigned to `advice`. That attribute keeps only its words, as a plain string, because
    serialisers such as `yaml.safe_dump` refuse a subclass of `str`."""

    def __init__(self, *args: object, advice: str | None = None) -> None:
        super().__init__(*args)
        if advice is not None:
            self.advice = advice

    def __init_subclass__(cls, **options: object) -> None:
        super().__init_subclass__(**options)
        if isinstance(step := vars(cls).get("advice"), AdviceText):
            cls.advice, cls._advice_step = str(step), step

    # With a __setattr__, type checkers would accept any misspelt attribute.
    if not TYPE_CHECKING:  # pragma: no branch

        def __setattr__(self, name: str, value: object) -> None:
            if name == "advice" and isinstance(value, AdviceText):
                self._advice_step, value = value, str(value)
            super().__setattr__(name, value)

    def __reduce__(self) -> tuple[object, ...]:
        """Let `pickle` and `copy` restore the fields directly.

        By default they call the constructor with `args`, which fails or garbles the message for most subclasses.
        """
        state = object.__getstate__(self)  # a pair if a subclass has slots
        parts = state if isinstance(state, tuple) else (state,)
        fields = {name: value for part in parts if isinstance(part, dict) for name, value in part.items()}
        if isinstance(self, OSError):
            fields |= {name: value for name in _OS_FIELDS if (value := getattr(self, name)) is not None}
        return _without_fields, (type(self), self.args), fields

    def __str__(self) -> str:
        text, advice = super().__str__(), advice_of(self)
        return text if advice is None or advice in text else f"{text}; {advice}"

    @property
    def steps(self) -> tuple[Step, ...]:
        """The suggested next steps, each with a description, a kind and, where there is one, a command."""
        return steps_of(advice_of(self))

    def diagnostics(self) -> str:
        """Return the line to show to the user: what went wrong, followed by the advice."""
        return str(self)

    def without_advice(self) -> str:
        """Return only the part of `diagnostics` that says what went wrong."""
        return cause_of(self)


def _without_fields(kind: type[ReportedError], args: tuple[object, ...]) -> ReportedError:
    error = kind.__new__(kind)
    error.args = args
    return error


class CodedError(ReportedError):
    """An error whose message to the user starts with the machine-readable `code` of its class."""

    code: str

    def diagnostics(self) -> str:
        return f"{self.code}: {self}"


class ErrorWithValues(ReportedError):
    """An error from which a program can read the value that was `expected` and the one that it `got`.

    A message either names only the subject, and the values are printed after it, or it is a whole sentence,
    and `with_values` records the values without printing them.
    """

    expected: object
    got: object
    _is_sentence = False

    def with_values(self, *, expected: object = None, got: object = None) -> Self:
        """Attach the expected and actual values without adding them to the message, and return this error."""
        if expected is not None:
            self.expected = expected
        if got is not None:
            self.got = truncate(got, GOT_CHARACTERS_MAX) if isinstance(got, str) else got
        self._is_sentence = True
        return self

    def with_values_of(self, cause: ErrorWithValues) -> Self:
        """Copy the expected and actual values from `cause`, whose message this error repeats. Return this error."""
        self.expected, self.got = (None if value == "" else value for value in (cause.expected, cause.got))
        self._is_sentence = cause._is_sentence
        return self

    def _format(self, message: str, advice: str | None) -> str:
        if self._is_sentence:
            return format_error(message, None, None, advice)
        return format_error(message, self.expected, self.got, advice)


def advice_of(error: BaseException) -> str | None:
    """Return the advice of any exception that has some, with its commands and kinds.

    Use this to pass advice on to another error or a finding, because the attribute `advice` has only the words.
    """
    advice = getattr(error, "advice", None)
    if not isinstance(advice, str) or not advice:
        return None
    step: AdviceText | None = getattr(error, "_advice_step", None)
    return step if step == advice else advice


def cause_of(error: BaseException) -> str:
    """Return in one line what went wrong, without the advice that ends the error's text."""
    diagnostics = getattr(error, "diagnostics", None)
    text = str(diagnostics() if callable(diagnostics) else error)
    line, advice = (" ".join(each.split()) for each in (text, advice_of(error) or ""))
    return line.removesuffix(f"; {advice}")


def format_error(message: str, expected: object, got: object, advice: str | None) -> str:
    """Return `message: expected …, got …; advice`, without the parts that are None."""
    pairs = (("expected", expected), ("got", got))
    comparison = ", ".join(f"{word} {value}" for word, value in pairs if value is not None)
    return "; ".join(filter(None, (": ".join(filter(None, (message, comparison))), advice)))


def truncate(text: str, limit: int) -> str:
    return text if len(text) <= limit else f"{text[:limit]}…"
