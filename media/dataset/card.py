"""Writes `README.md`, the data card of a batch folder. It has neither the seed nor a path of this machine.

The card's header tells Hugging Face's `datasets` which files are the data, so that the charts are left out. That
package caches a local data set by the folder's last name and this header alone. The header therefore has a hash of
the images and the table, or a second batch of the same name would load as the first.
"""

import re
import time
from collections.abc import Mapping
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Final

from facechain.consensus.base.unicode_versions import NEWEST
from facechain.media.dataset.cards.v1 import Wording1
from facechain.media.dataset.cards.v2 import (
    ABOUT_TITLES,
    BEGIN,
    CELEBA_CREDIT,
    END,
    FAIRFACE_CREDIT,
    INSTALL_COMMAND,
    INSTALL_WARNING,
    LOAD_LINES,
    PERSON_ID_COLUMN,
    PORTRAIT_COLUMNS,
    PORTRAITS_LICENSE,
    PORTRAITS_TERMS,
    Wording2,
    license_of,
)
from facechain.media.dataset.cards.v3 import Wording3
from facechain.media.dataset.cards.v4 import Wording4
from facechain.media.portraits.options import ATTRIBUTES
from facechain.system.files.atomic_write import write_file

from .card_contents import CardContents, ModelFacts, ModelRecord
from .croissant import (
    Description,
    Published,
    croissant_text,
    with_citation,
    with_croissant_title,
    with_publication,
)
from .layout import CARD_FILE, CROISSANT_FILE, METADATA_FILE
from .people import PERSON_ID
from .registration_file import FolderRegistration
from .table import read_text
from .table_summary import TableSummary, summarize_table

__all__ = [
    "CARD_BYTES_MAX",
    "CARD_VERSION",
    "CELEBA_CREDIT",
    "FAIRFACE_CREDIT",
    "INSTALL_COMMAND",
    "INSTALL_WARNING",
    "LOAD_LINES",
    "PERSON_ID_COLUMN",
    "PORTRAITS_LICENSE",
    "PORTRAITS_TERMS",
    "PORTRAIT_COLUMNS",
    "WORDINGS",
    "DataCard",
    "ModelRecord",
    "add_registration",
    "counted_columns",
    "describe",
    "description_of",
    "license_of",
    "set_title",
    "split_card",
    "with_registration",
    "write_card",
]

CARD_BYTES_MAX: Final = 2**23
CARD_VERSION: Final = 4
"""The version of the text with which new data cards are written.

The package `cards` also keeps the earlier versions, which are needed to audit folders fetched with them.
"""
WORDINGS: Final[Mapping[int, Wording2]] = {1: Wording1(), 2: Wording2(), 3: Wording3(), 4: Wording4()}
_HEADING: Final = re.compile(
    rf"^---(?:\r?\n)+# (?:.*(?:\r?\n)+(?P<below>.*?), titled by .*{ABOUT_TITLES}|(?P<heading>[^\r\n]*))",
    re.MULTILINE,
)


@dataclass(frozen=True, slots=True, kw_only=True)
class DataCard(CardContents):
    """The contents of a data card, with the version of its wording."""

    version: int = CARD_VERSION
    unicode: int = NEWEST
    """The Unicode version with which the texts are written. See `Wording2.unicode`."""

    @property
    def facts(self) -> ModelFacts | None:
        """What is known about the generator, if it is a built-in one that made the images."""
        return WORDINGS[self.version].facts(self)


def write_card(folder: Path, card: DataCard) -> None:
    """Write the card and the Croissant file of a new folder whose table is complete.

    `add_registration` fills in the card's last section.
    """
    with (folder / METADATA_FILE).open("rb") as table:
        texts = describe(card, summarize_table(table, counted=counted_columns(card.variety)))
    for name, text in texts.items():
        write_file(folder / name, text.encode(errors="replace"))


def counted_columns(variety: str | None) -> tuple[str, ...]:
    """Return the columns whose values the card of a batch with this variety counts."""
    return (PERSON_ID, *ATTRIBUTES) if variety else ()


def describe(card: DataCard, table: TableSummary, published: Published | None = None) -> dict[str, str]:
    """Return the card and the Croissant file for a table, by their names."""
    wording = replace(WORDINGS[card.version], unicode=card.unicode)
    link = None if published is None else published.link
    texts = {
        CROISSANT_FILE: croissant_text(replace(description_of(card), link=link), table),
        CARD_FILE: wording.card_text(card, table),
    }
    texts |= _titled(texts, card.batch_title, card.author, wording)
    if published is not None and wording.HAS_PUBLICATION:
        texts[CROISSANT_FILE] = with_publication(texts[CROISSANT_FILE], published)
    if published is not None and wording.KNOWS_VERSIONS:
        title, credit = card.batch_title or card.title, description_of(card).credit
        texts[CROISSANT_FILE] = with_citation(texts[CROISSANT_FILE], published, title, credit)
    return texts


def set_title(folder: Path, title: str | None, author: str | None) -> None:
    """Show a batch's title with its author in a folder's card and Croissant file. None removes an earlier title."""
    texts = {name: read_text(folder / name, CARD_BYTES_MAX) or "" for name in (CROISSANT_FILE, CARD_FILE)}
    for name, text in _titled(texts, title, author, WORDINGS[CARD_VERSION]).items():
        if text != texts[name]:
            write_file(folder / name, text.encode())


def _titled(
    texts: Mapping[str, str], title: str | None, author: str | None, wording: Wording2
) -> dict[str, str]:
    text = texts[CARD_FILE]
    if (found := _HEADING.search(text)) is None or (title is None and found["below"] is None):
        return {}
    heading = summary = found["below"] or found["heading"]
    if title is not None:
        heading = wording.heading(summary, title, author)
    return {
        CROISSANT_FILE: with_croissant_title(
            texts[CROISSANT_FILE], summary, title, author, had_title=found["below"] is not None
        ),
        CARD_FILE: f"{text[: found.start()]}---\n\n# {heading}{text[found.end() :]}",
    }


def add_registration(
    folder: Path, registration: FolderRegistration, *, is_published: bool, is_generated: bool
) -> None:
    """Name the batch, its network and its author in a folder's card and Croissant file. Other text is kept."""
    text = read_text(folder / CARD_FILE, CARD_BYTES_MAX)
    if text is not None:
        text = with_registration(text, registration, is_published=is_published, is_generated=is_generated)
        write_file(folder / CARD_FILE, text.encode())
    text = read_text(folder / CROISSANT_FILE, CARD_BYTES_MAX)
    if text is not None:
        published = Published(
            batch=registration.batch,
            network=registration.network_id,
            author=f"key {registration.author.hex()}",
            time_ms=time.time_ns() // 10**6,
            link=registration.link,
        )
        write_file(folder / CROISSANT_FILE, with_publication(text, published).encode())


def with_registration(
    text: str,
    registration: FolderRegistration,
    *,
    is_published: bool,
    is_generated: bool,
    is_provable: bool = False,
    version: int = CARD_VERSION,
    unicode: int = NEWEST,
) -> str:
    """Return a card whose last section is about this registration.

    `is_provable` says that any auditor can generate the images again.
    """
    section = replace(WORDINGS[version], unicode=unicode).registration_section(
        registration, is_published=is_published, is_generated=is_generated, is_provable=is_provable
    )
    before, _, rest = text.partition(BEGIN)
    after = rest.split(END, 1)[-1] or "\n"
    return f"{before.rstrip()}\n\n{section}{after}"


def split_card(text: str) -> tuple[str, str] | None:
    """Return the part of a card that facechain writes, and a user's text below it. None for another kind of card."""
    above, end, below = text.partition(END)
    return (above + end, below) if end else None


def description_of(card: DataCard) -> Description:
    """Return what a Croissant file says about the batch of a card."""
    return WORDINGS[card.version].description(card)
