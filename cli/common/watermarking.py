"""`--watermark`, with the kind behind it or alone, and where TrustMark's models are.

Owns how that is read from a command line: the word behind `--watermark` is a kind only if it names one, since a picture or
folder may follow.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Final, TypeVar

import click

from .options import gathered

if TYPE_CHECKING:
    from ...media.marks.watermarking import Watermarks

OPTION: Final = "--watermark"
OWN: Final = "facechain"
TRUSTMARK: Final = "trustmark"
KINDS: Final = (OWN, TRUSTMARK)

Command = TypeVar("Command", bound=Callable[..., object])


class WatermarkCommand(click.Command):
    """A command with `watermark_options`."""

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        """Tie the kind to its option, so that nothing else is taken for one."""
        return super().parse_args(ctx, list(_tied(args)))


def _tied(words: Sequence[str]) -> Iterator[str]:
    end = words.index("--") if "--" in words else len(words)
    for before, word, after in zip(("", *words), words[:end], (*words[1:end], ""), strict=False):
        if word == OPTION:
            yield f"{OPTION}={after if after in KINDS else OWN}"
        elif before != OPTION or word not in KINDS:
            yield word
    yield from words[end:]


class _Kind(click.Choice[str]):
    """A kind, or what switches a flag on or off, as variables have it."""

    def __init__(self) -> None:
        super().__init__(KINDS)

    def convert(self, value: str, param: click.Parameter | None, ctx: click.Context | None) -> str:
        """Return the name of a kind, empty for none."""
        if value in KINDS:
            return value
        try:
            return OWN if click.BOOL.convert(value, param, ctx) else ""
        except click.BadParameter:
            return super().convert(value, param, ctx)


@dataclass(frozen=True, slots=True, kw_only=True)
class WatermarkChoice:
    """What the options say."""

    watermark: str | None
    trustmark_models: Path | None

    def open(self) -> Watermarks | None:
        """Return the kind that was asked for; an error says what it lacks."""
        from ...media.marks.trustmark import open_trustmarks
        from ...media.marks.watermarking import OwnWatermarks

        if self.watermark == TRUSTMARK:
            return open_trustmarks(self.trustmark_models)
        return OwnWatermarks() if self.watermark else None


def trustmark_models_option(command: Command) -> Command:
    """`--trustmark-models`, handed on as `trustmark_models: Path | None`."""
    return click.option(
        "--trustmark-models",
        type=click.Path(path_type=Path, exists=True, file_okay=False),
        metavar="FOLDER",
        envvar="FACECHAIN_TRUSTMARK_MODELS",
        show_envvar=True,
        help="Adobe's models for TrustMarks (extra 'trustmark').  [default: where its package keeps them]",
    )(command)


def watermark_options(text: str) -> Callable[[Callable[..., object]], Callable[..., object]]:
    """Add the options, handed on as `watermark: WatermarkChoice`; `text` is the help."""

    def add(command: Callable[..., object]) -> Callable[..., object]:
        names = ("watermark", "trustmark_models")
        command = trustmark_models_option(gathered("watermark", WatermarkChoice, *names)(command))
        return click.option(OPTION, type=_Kind(), metavar=f"[{TRUSTMARK}]", help=text)(command)

    return add
