"""The options of `facechain anonymize` that choose the size, format and quality of its results."""

from collections.abc import Callable
from typing import Any

import click

from facechain.cli.common.options import add_options, bundle_options


def output_options(command: Callable[..., object]) -> Callable[..., object]:
    """Add `--max-size`, `--format` and `--quality`. The command gets them as `output: OutputOptions`."""
    return add_options(
        bundle_options("output", _output, "max_size", "format", "quality")(command),
        click.option(
            "--max-size",
            type=click.IntRange(min=64),
            metavar="PIXELS",
            help="Scale results down so that their longer side is at most this long. Faces are still detected at "
            "full size.",
        ),
        click.option(
            "--format",
            type=click.Choice(("jpeg", "png", "webp", "avif"), case_sensitive=False),
            help="Write results in this format, with the matching file extension.  [default: each photograph's "
            "own format]",
        ),
        click.option(
            "--quality", type=click.IntRange(1, 100), help="Quality of lossy formats.  [default: 92]"
        ),
    )


def _output(**given: Any) -> object:
    from facechain.media.anonymization.conversion.output_options import OutputOptions

    return OutputOptions(file_format=given.pop("format"), **given)
