"""Advice that names an option of marking, which a command, the Python client and the HTTP API each spell differently.

An error is raised with the command's spelling. The client and the node call `spelled_for` before they pass it on.
"""

from typing import Final, Literal

from facechain.consensus.base.steps import AdviceText, Step

Interface = Literal["python", "http"]


class OptionWords(AdviceText):
    """The part of a step that names an option. `spellings` has its words for the other interfaces."""

    spellings: dict[Interface, str]


def _option(words: str, spellings: dict[Interface, str]) -> OptionWords:
    option = OptionWords(words)
    option.spellings = spellings
    return option


WITHOUT_WATERMARK: Final = _option("mark it without a watermark", {"http": "add watermark=false"})
OPTIONAL_WATERMARK: Final = _option(
    "pass options=MarkOptions(watermark_optional=True)", {"http": "watermark_optional=true"}
)
KEEP_OTHER_WATERMARK: Final = _option(
    "add --keep-other-watermark",
    {
        "python": "pass options=MarkOptions(keep_other_watermark=True)",
        "http": "add keep_other_watermark=true",
    },
)
SAY_YES: Final = _option("pass yes=True", {"http": "add yes=true"})
AS_COMPOSITE: Final = _option("--source-type composite", {"http": "source_type=composite"})
AS_GENERATED: Final = _option("--source-type generated", {"http": "source_type=generated"})


def spelled_for(interface: Interface, advice: str) -> Step:
    """Return `advice` with its options as the users of `interface` write them."""
    step = Step(advice)
    parts = [
        _option(part.spellings.get(interface, part), part.spellings)
        if isinstance(part, OptionWords)
        else part
        for part in step.parts
    ]
    return Step(*parts, kind=step.kind)
