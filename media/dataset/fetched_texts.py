"""Gives the table, the card, the Croissant file and the registration file of a fetched batch.

`fetch` writes these texts into a folder, a node writes them into a zip, and the audit compares a folder with them. They
depend only on the batch's proof, on which images are there, and on the link.

Folders that name one of `WRITERS` must stay exact in later releases. So a change to any of these texts needs a new
version. The package `cards` has the sentences of each.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Final

from facechain.consensus.audit.batch_versions import version_number
from facechain.consensus.audit.model_terms import (
    has_declared_origin,
    registered_terms,
    without_inherited_credit,
)
from facechain.consensus.base.unicode_versions import NEWEST, VERSIONS, version_of
from facechain.media.formats.identification import JPEG, format_of
from facechain.media.portraits.recipe import names_portraits

from .card import CARD_VERSION, WORDINGS, DataCard, counted_columns, describe, with_registration
from .chain_labels import ChainLabels
from .croissant import Published
from .layout import CARD_FILE, IMAGES, METADATA_FILE, REGISTRATION_FILE
from .link import checked_link
from .model_privacy import card_reports
from .published_model import PublishedModel
from .registration_file import FolderRegistration, encode_registration
from .table import FILE_NAME, encode_row, image_stem
from .table_summary import TableSummarizer
from .title import title_of

if TYPE_CHECKING:
    from collections.abc import Iterable

    from facechain.consensus.audit.batch_evidence import BatchMember, RegisteredBatch

    from .published_labels import PublishedLabels

WRITER: Final = "facechain-fetched-folder-3"
WRITERS: Final = {"facechain-fetched-folder-1": 1, "facechain-fetched-folder-2": 2, WRITER: 3}
"""The version of the card that each writer gives."""


@dataclass(frozen=True, slots=True, kw_only=True)
class FetchedTexts:
    """The files that describe a fetched batch."""

    files: Mapping[str, bytes]
    labels: tuple[str, ...]
    """The columns that are from the chain, or that the author has published."""
    missing_labels: tuple[str, ...]
    """The registered columns that the table lacks."""
    by_other_writers: Sequence[Mapping[str, bytes]] = ()
    """The files, without the table, as the other versions word them. Their lines are not a user's."""
    under_other_pythons: Sequence[Mapping[str, bytes]] = ()
    """The files, without the table, as the same writer gave them under older versions of Unicode."""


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


def listed_registration(batch: RegisteredBatch, link: str | None) -> FolderRegistration:
    """Return what an author's own tree says about its batch. It has no texts of ours, and so no writer."""
    return replace(registration_of(batch, link), writer=None)


def image_file_name(stem: str, data: bytes) -> str:
    """Return the name in `images/` of a file that starts with `data`."""
    found = format_of(data) or JPEG
    return f"{stem}.{'jpg' if found is JPEG else found.name.lower()}"


def column_meanings(derived: Iterable[str], authored: Iterable[str]) -> dict[str, str]:
    """Explain, in Markdown, the columns that follow from the chain and those that the author has published."""
    return WORDINGS[CARD_VERSION].column_meanings(derived, authored)


def fetched_texts(
    batch: RegisteredBatch,
    names: Mapping[str, str],
    link: str | None,
    *,
    published: PublishedLabels | None = None,
    earlier_rows: Sequence[Mapping[str, object]] = (),
    writer: str = WRITER,
) -> FetchedTexts:
    """Return the files for a folder with some or all images of a batch.

    Args:
        batch: the batch, as the folder's proof file shows it.
        names: the file in `images/` of each image that is there, by its name without suffix.
        link: the link from which it was fetched.
        published: the labels that the author has published.
        earlier_rows: the folder's present table. The columns and rows that a user added are kept.
        writer: one of `WRITERS`.
    """
    folder, earlier = FolderWriter(batch, link, published), {image_stem(row): row for row in earlier_rows}
    lines, stems = [], set()
    for image in batch.images():
        stems.add(image.stem)
        if image.stem in names:
            lines.append(folder.add_image(image, names[image.stem], earlier.get(image.stem)))
    lines += [folder.add_row(row) for row in earlier_rows if image_stem(row) not in stems]
    return FetchedTexts(
        files={METADATA_FILE: b"".join(lines), **folder.descriptions(writer)},
        labels=folder.labels,
        missing_labels=folder.missing_labels,
        by_other_writers=[
            folder.descriptions(other, unicode)
            for other in WRITERS
            if other != writer
            for unicode in _unicodes(other)
        ],
        under_other_pythons=[folder.descriptions(writer, unicode) for unicode in _unicodes(writer)[:-1]],
    )


def _unicodes(writer: str) -> Sequence[int]:
    return VERSIONS if WORDINGS[WRITERS[writer]].DEPENDS_ON_PYTHON else (NEWEST,)


class FolderWriter:
    """Makes the table of a fetched folder line by line, and then the files that describe it. It keeps no line."""

    def __init__(self, batch: RegisteredBatch, link: str | None, published: PublishedLabels | None) -> None:
        """The arguments are those of `fetched_texts`."""
        self._batch, self._published, self._link = batch, published, link
        self._registration = registration_of(batch, link)
        self._chain = ChainLabels(batch)
        self._table = TableSummarizer(counted_columns(self._chain.variety))
        self._images = 0
        self._suffixes: set[str] = set()
        self._derived: dict[str, object] = {}
        self._authored: dict[str, object] = {}
        self._added: dict[str, object] = {}

    def add_image(self, image: BatchMember, name: str, earlier: Mapping[str, object] | None = None) -> bytes:
        """Return the line of the next image, whose file in `images/` is `name`. `earlier` is its present row."""
        self._images += 1
        self._suffixes.add(name[name.rindex(".") :])
        labels = self._chain.of(image)
        self._derived.update(labels)
        row = {FILE_NAME: f"{IMAGES}/{name}", **labels}
        if self._published is not None and self._chain.parts[image.part].published == self._chain.published:
            row |= _take_new(self._published.labels_of(image.stem), row, self._authored)
        return self.add_row(row | _take_new(earlier or {}, row, self._added))

    def add_row(self, row: Mapping[str, object]) -> bytes:
        """Return the line of any row, such as one that a user added."""
        line = encode_row(row)
        self._table.add(line)
        return line

    @property
    def labels(self) -> tuple[str, ...]:
        """The columns that are from the chain, or that the author has published."""
        return tuple(self._derived | self._authored)

    @property
    def missing_labels(self) -> tuple[str, ...]:
        """The registered columns that the table lacks."""
        return tuple(name for name in self._chain.committed if name not in self._added | self._authored)

    def descriptions(self, writer: str = WRITER, unicode: int = NEWEST) -> dict[str, bytes]:
        """Return the card, the Croissant file and the registration file for the lines so far, by their names."""
        registration, card = replace(self._registration, writer=writer), self._card(WRITERS[writer], unicode)
        if not WORDINGS[card.version].KNOWS_VERSIONS:
            batch = self._batch.plain_id
            link = (self._link or "").replace(self._batch.id.hex(), batch.hex())
            checked = checked_link(link, batch=batch, network=registration.network_id)
            registration, card = (
                replace(registration, batch=batch, link=checked),
                replace(card, images_hash=batch),
            )
        registration = replace(registration, terms=card.terms)
        parts = [part.provenance for part in self._batch.parts]
        published = Published(
            batch=registration.batch,
            network=registration.network_id,
            author=_author_of(self._batch, unicode),
            time_ms=max(part.block_time_ms for part in parts),
            link=registration.link,
            version=version_number(self._batch.details),
        )
        texts = describe(card, self._table.summary(), published)
        is_generated = parts[0].header.micro_batch > 0
        texts[CARD_FILE] = with_registration(
            texts[CARD_FILE],
            registration,
            is_published=True,
            is_generated=is_generated,
            is_provable=is_generated and card.variety is not None and all(map(names_portraits, parts)),
            version=card.version,
            unicode=unicode,
        )
        files = {name: text.encode(errors="replace") for name, text in texts.items()}
        return files | {REGISTRATION_FILE: encode_registration(registration)}

    def _card(self, version: int, unicode: int) -> DataCard:
        batch, provenance, wording = self._batch, self._batch.provenance, WORDINGS[version]
        terms, published = self._registration.terms, PublishedModel.of(provenance)
        reports = card_reports(provenance.stages, model=provenance.header.model, author=provenance.author)
        if not (wording.INHERITS_CREDIT or names_portraits(provenance)):
            terms = without_inherited_credit(terms)
        return DataCard(
            title=wording.summary(self._images, (part.provenance.claimed_as for part in batch.parts)),
            batch_title=title_of(provenance, unicode),
            author=_author_of(batch, unicode),
            images_hash=batch.id,
            model=None if provenance.model is None else provenance.model.stage,
            terms=terms,
            model_file=None if published is None else published.name,
            reports=tuple(fact.stage for fact in reports),
            is_declared=has_declared_origin(provenance),
            variety=self._chain.variety,
            columns=wording.column_meanings(self._derived, self._authored),
            suffixes=tuple(sorted(self._suffixes)),
            notes=wording.notes(self.missing_labels),
            version=version,
            unicode=unicode,
        )


def _author_of(batch: RegisteredBatch, unicode: int) -> str:
    name = batch.provenance.author_name
    return name if name and max(map(version_of, name)) <= unicode else batch.provenance.author.hex()


def _take_new(
    values: Mapping[str, object], row: Mapping[str, object], columns: dict[str, object]
) -> dict[str, object]:
    """Return those `values` that a row lacks, and note their `columns`."""
    new = {name: value for name, value in values.items() if name not in row}
    columns.update(new)
    return new
