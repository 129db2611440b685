"""Defines the options `--watermark [KIND]` and `--trustmark-models`.

The value of `--watermark` is optional, and an image or folder may follow the option. The next word is
therefore taken as its value only if it names a kind of watermark.
"""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Final

import click

from facechain.cli.help_pages import SectionedCommand

from .options import bundle_options, folder_option

if TYPE_CHECKING:
    from facechain.media.watermark.interface import Watermarks

OPTION: Final = "--watermark"
OWN: Final = "facechain"
TRUSTMARK: Final = "trustmark"
KINDS: Final = (OWN, TRUSTMARK)


class WatermarkCommand(SectionedCommand):
    """A click command whose `--watermark` option may be given without a value. Use it with `watermark_options`."""

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        """Rewrite `--watermark [KIND]` as `--watermark=KIND`, so that click never takes a file name for the kind."""
        return super().parse_args(ctx, list(_with_explicit_kind(args)))


def _with_explicit_kind(words: Sequence[str]) -> Iterator[str]:
    end = words.index("--") if "--" in words else len(words)
    for before, word, after in zip(("", *words), words[:end], (*words[1:end], ""), strict=False):
        if word == OPTION:
            yield f"{OPTION}={after if after in KINDS else OWN}"
        elif before != OPTION or word not in KINDS:
            yield word
    yield from words[end:]


class _WatermarkKind(click.Choice[str]):
    """The click type of `--watermark`. It accepts the name of a kind of watermark.

    It also accepts a boolean such as "true" or "0", which is how an environment variable sets a flag.
    """

    def __init__(self) -> None:
        super().__init__(KINDS)

    def convert(self, value: str, param: click.Parameter | None, ctx: click.Context | None) -> str:
        """Convert the value of `--watermark` to the name of a kind of watermark.

        Booleans are accepted too: "true" or "1" selects facechain's own watermark, and "false" or "0" gives
        "" for none.
        """
        if value in KINDS:
            return value
        try:
            return OWN if click.BOOL.convert(value, param, ctx) else ""
        except click.BadParameter:
            return super().convert(value, param, ctx)


@dataclass(frozen=True, slots=True, kw_only=True)
class WatermarkChoice:
    """The values of `--watermark` and `--trustmark-models`."""

    watermark: str | None
    trustmark_models: Path | None

    def open(self) -> Watermarks | None:
        """Return the chosen watermark implementation, or None if no watermark was requested."""
        from facechain.media.watermark.interface import BuiltInWatermarks
        from facechain.media.watermark.trustmark import open_trustmarks

        if self.watermark == TRUSTMARK:
            return open_trustmarks(self.trustmark_models)
        return BuiltInWatermarks() if self.watermark else None


def trustmark_models_option[Command: Callable[..., object]](command: Command) -> Command:
    """Add the option `--trustmark-models`, the folder with the models for Adobe's TrustMark watermark.

    The command receives it as the argument `trustmark_models: Path | None`.
    """
    return folder_option(
        "--trustmark-models",
        exists=True,
        metavar="FOLDER",
        envvar="FACECHAIN_TRUSTMARK_MODELS",
        show_envvar=True,
        help="Folder with Adobe's TrustMark models (needs the 'trustmark' extra).  [default: the package's own folder]",
    )(command)


def watermark_options(text: str) -> Callable[[Callable[..., object]], Callable[..., object]]:
    """Return a decorator that adds `--watermark` and `--trustmark-models` to a command.

    The command receives both in one argument, `watermark: WatermarkChoice`. `text` is the help of
    `--watermark`.
    """

    def add(command: Callable[..., object]) -> Callable[..., object]:
        command = trustmark_models_option(bundle_options("watermark", WatermarkChoice)(command))
        return click.option(OPTION, type=_WatermarkKind(), metavar=f"[{TRUSTMARK}]", help=text)(command)

    return add
