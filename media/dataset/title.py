"""The title of a batch: where the chain has it, which text an author may give, and how it is shown.

The title is a detail of the clustering stage that the batch's header names. That stage belongs to one batch, and no
proof can leave it out. A batch without clusters gets such a stage for its title alone. The stages of a model and of
its data are shared between batches, so a title in them means nothing.

A title proves nothing and need not be unique, so show it only with the batch's author.
"""

from collections.abc import Iterable
from typing import TYPE_CHECKING, Final

from facechain.consensus.base.unicode_versions import NEWEST, is_control

if TYPE_CHECKING:
    from facechain.consensus.audit.extract_provenance import Provenance

TITLE_DETAIL: Final = "title"
TITLE_CHARACTERS_MAX: Final = 100
TITLE_STAGE_NAME: Final = "title only, no clusters"
"""The name of the clustering stage of a batch that has a title and was not clustered."""

_JOINERS: Final = "\u200c\u200d"
"""Invisible characters that Persian, Indic scripts and emoji need."""


def title_in(clustering_details: Iterable[tuple[str, str]], unicode: int = NEWEST) -> str | None:
    """Return a batch's title as `safe_title` gives it, from the details of the stage `header.clustering`."""
    return safe_title(dict(clustering_details).get(TITLE_DETAIL, ""), unicode)


def title_of(provenance: Provenance, unicode: int = NEWEST) -> str | None:
    """Return the title of the batch that a verified proof is about, or None if it has none."""
    clustering = provenance.stage(provenance.header.clustering)
    return None if clustering is None else title_in(clustering.stage.details, unicode)


def safe_title(text: str, unicode: int = NEWEST) -> str | None:
    """Return any text as one short line without control or direction characters, or None if nothing is left.

    The result is plain text. HTML, Markdown and shells still need their own escaping. `unicode` is the version of
    Unicode that says what a control character is.
    """
    line = " ".join(
        "".join(letter for letter in text if letter.isspace() or _is_shown(letter, unicode)).split()
    )
    if len(line) > TITLE_CHARACTERS_MAX:
        line = f"{line[: TITLE_CHARACTERS_MAX - 1]}…"
    return line if line.strip(f" {_JOINERS}") else None


def checked_title(text: str) -> str:
    """Return an author's title without spare spaces. Raises ValueError if it would not be shown as it is."""
    title = " ".join(text.split())
    if len(title) > TITLE_CHARACTERS_MAX:
        raise ValueError(
            f"a title can have at most {TITLE_CHARACTERS_MAX} characters, but this one has {len(title)}"
        )
    if hidden := [letter for letter in title if not _is_shown(letter)]:
        raise ValueError(f"a title cannot contain the control character U+{ord(hidden[0]):04X}")
    if safe_title(title) is None:
        raise ValueError("a title cannot be empty")
    return title


def _is_shown(letter: str, unicode: int = NEWEST) -> bool:
    return letter in _JOINERS or not is_control(letter, unicode)
