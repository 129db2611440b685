"""The options that `submit` and `produce` share for naming a batch and for printing its receipt."""

import click

from facechain.media.dataset.title import TITLE_CHARACTERS_MAX, checked_title
from facechain.media.disclosure import Disclosure, read_disclosures

from .options import ListOption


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
