"""The options that `submit`, `produce` and `mark` share for describing images and their model, and for a receipt."""

import hashlib
from collections.abc import Callable
from pathlib import Path
from typing import TYPE_CHECKING

import click

from facechain.cli.errors import UsageError
from facechain.client.base.hash_parsing import hash_unless_file
from facechain.media.dataset.title import TITLE_CHARACTERS_MAX, checked_title
from facechain.media.disclosure import Disclosure, read_disclosures

from .options import ListOption, add_options, bundle_options
from .path_types import PATH_OR_TEXT

if TYPE_CHECKING:
    from facechain.media.marks.generator_model import Model


def _title(_context: click.Context, _option: click.Parameter, text: str | None) -> str | None:
    try:
        return None if text is None else checked_title(text)
    except ValueError as error:
        raise click.BadParameter(str(error)) from error


def _kinds(_context: click.Context, _option: click.Parameter, texts: tuple[str, ...]) -> frozenset[str]:
    return read_disclosures(texts, click.BadParameter)


disclose_option = click.option(
    "--disclose",
    cls=ListOption,
    metavar="KIND",
    callback=_kinds,
    help=f"Allow something private that would otherwise be refused: {', '.join(Disclosure)}. Repeatable. --yes does "
    "not imply it.",
)
title_option = click.option(
    "--title",
    metavar="TEXT",
    callback=_title,
    help=f"Title of the batch, up to {TITLE_CHARACTERS_MAX} characters. The title is permanently public, even if the "
    "batch is private.",
)
replaces_option = click.option(
    "--replaces",
    metavar="LINK",
    help="Link or id of your earlier batch that this one replaces. The old link keeps working, and mentions the "
    "new version, which inherits the title, terms and choice of attachments unless you state others.",
)
verbose_receipt_option = click.option(
    "--verbose", "-v", is_flag=True, help="Show all details, such as the id of each stage and part."
)


def model_options(command: Callable[..., object]) -> Callable[..., object]:
    """Add `--model`, `--model-version` and `--model-weights`, passed to the command as `model: Model | None`."""
    return add_options(
        bundle_options("model", _model)(command),
        click.option("--model", metavar="NAME", help="Name of the model that generated the images."),
        click.option("--model-version", metavar="TEXT", help="The model's version."),
        click.option(
            "--model-weights",
            metavar="FILE|HASH",
            type=PATH_OR_TEXT,
            help="The model's weights file, or its SHA-256 hash.",
        ),
    )


def weights_hash(option: str, given: str) -> bytes:
    """Return the SHA-256 of a model's weights. `given` is either that hash in hex or the path of the weights."""
    digest = hash_unless_file(given)
    if digest is not None:
        return digest
    if not Path(given).is_file():
        raise UsageError(f"{option} must be an existing file or a SHA-256 of 64 hex digits, not {given!r}")
    with Path(given).open("rb") as file:
        return hashlib.file_digest(file, "sha256").digest()


def _model(*, model: str | None, model_version: str | None, model_weights: str | None) -> Model | None:
    if model is None:
        if model_version is not None or model_weights is not None:
            raise UsageError("--model-version and --model-weights need the model's name: add --model NAME")
        return None
    from facechain.media.marks.generator_model import Model

    weights = None if model_weights is None else weights_hash("--model-weights", model_weights)
    return Model(name=model, version=model_version, weights=weights)
