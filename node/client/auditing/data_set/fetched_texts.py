"""Gives the table, the card, the Croissant file and the registration file of a fetched batch.

`fetch` writes these texts, and the audit compares a folder with them (`exact_folder`). They depend only on the batch's
proof, on which images are there, and on the link.

Folders that name `WRITER` must stay exact in later releases. So a change to any of these texts needs a new version,
and the earlier text must remain available for the earlier version. The folder in `tests/vectors` checks that.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from .....consensus.audit.model_terms import has_declared_origin, registered_terms
from .....media.dataset.card import PERSON_ID_COLUMN, PORTRAIT_COLUMNS, DataCard, describe, with_registration
from .....media.dataset.layout import CARD_FILE, IMAGES, METADATA_FILE, REGISTRATION_FILE
from .....media.dataset.link import checked_link
from .....media.dataset.registration_file import FolderRegistration, encode_registration
from .....media.dataset.table import CLUSTER, FILE_NAME, encode_rows, image_stem
from .....media.dataset.title import title_of
from .label_comparison import ChainLabels

if TYPE_CHECKING:
    from .....consensus.audit.batch_evidence import RegisteredBatch
    from .....media.dataset.published_labels import PublishedLabels

WRITER: Final = "facechain-fetched-folder-1"


@dataclass(frozen=True, slots=True, kw_only=True)
class FetchedTexts:
    """The files that describe a fetched batch."""

    files: Mapping[str, bytes]
    labels: tuple[str, ...]
    """The columns that are from the chain, or that the author has published."""
    missing_labels: tuple[str, ...]
    """The registered columns that the table lacks."""


def registration_of(batch: RegisteredBatch, link: str | None = None) -> FolderRegistration:
    """Return what a fetched folder says about a verified batch. An invalid `link` is left out."""
    provenance = batch.provenance
    terms = dict.fromkeys(filter(None, (registered_terms(part.provenance) for part in batch.parts)))
    return FolderRegistration(
        network_id=provenance.network_id,
        network_name=provenance.network_name,
        author=provenance.author,
        batch=batch.id,
        parts=tuple(part.id for part in batch.parts),
        terms="; ".join(terms) or None,
        writer=WRITER,
        link=checked_link(link, batch=batch.id, network=provenance.network_id),
    )


def fetched_texts(
    batch: RegisteredBatch,
    names: Mapping[str, str],
    link: str | None,
    *,
    published: PublishedLabels | None = None,
    earlier_rows: Sequence[Mapping[str, object]] = (),
) -> FetchedTexts:
    """Return the files for a folder with some or all images of a batch.

    Args:
        batch: the batch, as the folder's proof file shows it.
        names: the file in `images/` of each image that is there, by its name without suffix.
        link: the link from which it was fetched.
        published: the labels that the author has published.
        earlier_rows: the folder's present table. The columns and rows that a user added are kept.
    """
    table, provenance, registration = _Table(batch, published), batch.provenance, registration_of(batch, link)
    lines = list(encode_rows(table.rows(names, earlier_rows)))
    missing = tuple(name for name in table.chain.committed if name not in table.added | table.authored)
    meanings = {CLUSTER: "its cluster.", **PORTRAIT_COLUMNS}
    kinds = " or ".join(dict.fromkeys(part.provenance.claimed_as for part in batch.parts))
    card = DataCard(
        title=f"{len(names):,} images, registered as {kinds}",
        batch_title=title_of(provenance),
        author=provenance.author_name or provenance.author.hex(),
        images_hash=batch.id,
        model=None if provenance.model is None else provenance.model.stage,
        terms=registration.terms,
        is_declared=has_declared_origin(provenance),
        variety=table.chain.variety,
        columns={name: meanings[name] for name in table.derived}
        | {name: PERSON_ID_COLUMN.get(name, "published by the author.") for name in table.authored},
        suffixes=tuple(sorted({name[name.rindex(".") :] for name in names.values()})),
        notes=(f"These labels are missing, because only the author has them: {', '.join(missing)}.",)
        if missing
        else (),
    )
    texts = describe(card, lines, registration.link)
    texts[CARD_FILE] = with_registration(
        texts[CARD_FILE], registration, is_published=True, is_generated=provenance.header.micro_batch > 0
    )
    files = {
        METADATA_FILE: b"".join(lines),
        **{name: text.encode(errors="replace") for name, text in texts.items()},
        REGISTRATION_FILE: encode_registration(registration),
    }
    return FetchedTexts(files=files, labels=tuple(table.derived | table.authored), missing_labels=missing)


class _Table:
    """Makes the rows of a fetched folder, and notes where their columns come from."""

    def __init__(self, batch: RegisteredBatch, published: PublishedLabels | None) -> None:
        self._batch = batch
        self._published = published
        self.chain = ChainLabels(batch)
        self.derived: dict[str, object] = {}
        self.authored: dict[str, object] = {}
        self.added: dict[str, object] = {}

    def rows(
        self, names: Mapping[str, str], earlier_rows: Sequence[Mapping[str, object]]
    ) -> Iterator[Mapping[str, object]]:
        earlier, stems = {image_stem(row): row for row in earlier_rows}, set()
        for image in self._batch.images():
            stems.add(image.stem)
            if image.stem not in names:
                continue
            labels = self.chain.of(image)
            self.derived.update(labels)
            row = {FILE_NAME: f"{IMAGES}/{names[image.stem]}", **labels}
            if self._published is not None and self.chain.parts[image.part].published == self.chain.published:
                row |= _take_new(self._published.labels_of(image.stem), row, self.authored)
            yield row | _take_new(earlier.get(image.stem, {}), row, self.added)
        yield from (row for row in earlier_rows if image_stem(row) not in stems)


def _take_new(
    values: Mapping[str, object], row: Mapping[str, object], columns: dict[str, object]
) -> dict[str, object]:
    """Return those `values` that a row lacks, and note their `columns`."""
    new = {name: value for name, value in values.items() if name not in row}
    columns.update(new)
    return new
