"""Writes the files that describe a fetched batch: its registration, its table and its card."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING

from ....consensus.audit.model_terms import has_declared_origin, registered_terms
from ....media.dataset.card import PERSON_ID_COLUMN, PORTRAIT_COLUMNS, DataCard, add_registration, write_card
from ....media.dataset.layout import IMAGES, is_produced_folder
from ....media.dataset.registration_file import FolderRegistration, read_registration, write_registration
from ....media.dataset.table import CLUSTER, FILE_NAME, image_stem, read_metadata, write_metadata
from ....media.dataset.title import title_of
from ....media.files.file_names import is_litter
from ....media.files.temporary import is_temporary
from ..auditing.data_set.label_comparison import ChainLabels
from ..base.errors import RefusedError

if TYPE_CHECKING:
    from ....consensus.audit.batch_evidence import BatchMember, RegisteredBatch
    from ....media.dataset.published_labels import PublishedLabels


def registration_of(batch: RegisteredBatch) -> FolderRegistration:
    """Return what a folder says about a verified batch."""
    provenance = batch.provenance
    terms = dict.fromkeys(filter(None, (registered_terms(part.provenance) for part in batch.parts)))
    return FolderRegistration(
        network_id=provenance.network_id,
        network_name=provenance.network_name,
        author=provenance.author,
        batch=batch.id,
        parts=tuple(part.id for part in batch.parts),
        terms="; ".join(terms) or None,
    )


def holds_fetched(folder: Path, registration: FolderRegistration) -> bool:
    """Return whether this batch was fetched into a folder before."""
    named = read_registration(folder)
    if named is None or is_produced_folder(folder):
        return False
    return (named.network_id, named.batch) == (registration.network_id, registration.batch)


def claim_folder(folder: Path, registration: FolderRegistration) -> None:
    """Prepare a new or empty folder, or one into which this batch was fetched before. Refuse any other."""
    folder.mkdir(parents=True, exist_ok=True)
    in_the_way = (
        path.name for path in folder.iterdir() if not (is_temporary(path.name) or is_litter(path.name))
    )
    if not holds_fetched(folder, registration) and (name := min(in_the_way, default=None)) is not None:
        raise RefusedError(
            f"{folder} is not empty, since it has {name}, and this batch was not fetched into it",
            advice="choose another folder",
        )
    write_registration(folder, registration)
    (folder / IMAGES).mkdir(exist_ok=True)


def write_data_set(
    folder: Path,
    batch: RegisteredBatch,
    images: Sequence[BatchMember],
    names: Mapping[str, str],
    published: PublishedLabels | None = None,
) -> tuple[tuple[str, ...], tuple[str, ...]]:
    """Write the table and the card for those images that have a file in `names`, keeping what a user added.

    Return the columns that are from the chain or `published`, and the registered ones that the table lacks.
    """
    chain, derived, added = ChainLabels(batch), dict[str, object](), dict[str, object]()
    authored = dict[str, object]()
    table = list(read_metadata(folder))
    earlier = {image_stem(row): row for row in table}
    stems = {image.stem for image in batch.images()} if table else set()

    def rows() -> Iterator[dict[str, object]]:
        for image in images:
            if image.stem in names:
                labels = chain.of(image)
                row = {FILE_NAME: f"{IMAGES}/{names[image.stem]}", **labels}
                if published is not None and chain.parts[image.part].published == chain.published:
                    own = {
                        name: value
                        for name, value in published.labels_of(image.stem).items()
                        if name not in row
                    }
                    authored.update(own)
                    row |= own
                others = {
                    name: value for name, value in earlier.get(image.stem, {}).items() if name not in row
                }
                derived.update(labels)
                added.update(others)
                yield row | others
        yield from (row for row in table if image_stem(row) not in stems)

    write_metadata(folder, rows())
    missing = tuple(name for name in chain.committed if name not in added and name not in authored)
    provenance, registration = batch.provenance, registration_of(batch)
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
        variety=chain.variety,
        columns={name: meanings[name] for name in derived}
        | {name: PERSON_ID_COLUMN.get(name, "published by the author.") for name in authored},
        suffixes=tuple(sorted({name[name.rindex(".") :] for name in names.values()})),
        notes=(f"These labels are missing, because only the author has them: {', '.join(missing)}.",)
        if missing
        else (),
    )
    write_card(folder, card)
    add_registration(folder, registration, is_published=True, is_generated=provenance.header.micro_batch > 0)
    return tuple(derived | authored), missing
