"""Words an error's advice for its caller, who may be a command line, a Python program or an HTTP client.

An error is raised with the options of the command. A Python function or an HTTP route describes its own arguments as
an `Interface`, and passes its errors through that before it raises them.
"""

import inspect
import re
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Final, Literal, Self

from facechain.consensus.base.exit_codes import ReportedError
from facechain.consensus.base.steps import AdviceText, Command, Plan, Step, steps_of

LEAVE_OUT: Final = False
type Options = Mapping[str, str | Literal[False] | None]
"""Options of a command with their values. A flag has None, and an option that is to be removed has `LEAVE_OUT`."""
type Language = Literal["python", "http"]

_OPTION_OR_QUOTE: Final = re.compile(r"`[^`]*`|(?<!\S)--[a-z-]+")


class OptionWords(AdviceText):
    """The part of a step that must be rephrased for other callers. `spellings` has their words."""

    spellings: dict[Language, str]


@dataclass(frozen=True, slots=True, kw_only=True)
class Interface:
    """The arguments of a Python function or an HTTP route that stand for options of a command."""

    language: Language = "python"
    arguments: Mapping[str, str] = field(default_factory=dict)
    """For each option, the name of the argument, or a whole setting such as `upload=False`."""

    @classmethod
    def of(cls, function: Callable[..., object], renamed: Mapping[str, str]) -> Self:
        """Describe a function whose keywords have the names of the options, apart from the `renamed` ones."""
        names = inspect.signature(function).parameters
        return cls(arguments={f"--{name.replace('_', '-')}": name for name in names} | dict(renamed))

    def spell(self, options: Options) -> str | None:
        """Return the advice to try again with these options, or None if this interface cannot."""
        if LEAVE_OUT in options.values() or not options.keys() <= self.arguments.keys():
            return None
        settings = []
        for option, value in options.items():
            is_list = option == "--disclose" and value
            in_python = repr(str(value).split(",") if is_list else value or True)
            name, text = self.arguments[option], in_python if self.language == "python" else value or "true"
            settings.append(name if "=" in name else f"{name}={text}")
        return f"{'pass' if self.language == 'python' else 'add'} {', '.join(settings)}"

    def translate(self, advice: str | None) -> Plan:
        """Return advice that names this interface's arguments in place of options. Its commands stay whole."""
        return Plan(*(Step(*map(self._words, step.parts), kind=step.kind) for step in steps_of(advice)))

    @contextmanager
    def errors(self) -> Iterator[None]:
        """Translate the message and the advice of an error that leaves a `with` block."""
        try:
            yield
        except ReportedError as error:
            if isinstance(message := vars(error).get("message"), str):
                vars(error)["message"] = self._words(message)
            if error.steps:
                error.advice = self.translate(Plan(*error.steps))
            raise

    def _words(self, text: str) -> str:
        if isinstance(text, OptionWords):
            return option_words(text.spellings.get(self.language, text), text.spellings)
        if isinstance(text, Command):
            return text
        return _OPTION_OR_QUOTE.sub(
            lambda found: f"`{self.arguments[found[0]]}`" if found[0] in self.arguments else found[0], text
        )


def option_words(words: str, spellings: dict[Language, str]) -> OptionWords:
    option = OptionWords(words)
    option.spellings = spellings
    return option


WITHOUT_WATERMARK: Final = option_words("mark it without a watermark", {"http": "add watermark=false"})
OPTIONAL_WATERMARK: Final = option_words(
    "pass options=MarkOptions(watermark_optional=True)", {"http": "watermark_optional=true"}
)
KEEP_OTHER_WATERMARK: Final = option_words(
    "add --keep-other-watermark",
    {
        "python": "pass options=MarkOptions(keep_other_watermark=True)",
        "http": "add keep_other_watermark=true",
    },
)
SAY_YES: Final = option_words("pass yes=True", {"http": "add yes=true"})
AS_COMPOSITE: Final = option_words("--source-type composite", {"http": "source_type=composite"})
AS_GENERATED: Final = option_words("--source-type generated", {"http": "source_type=generated"})
PUBLISH_FOLDER: Final = option_words("add --publish-folder --ask", {"python": "pass publish_folder=True"})
