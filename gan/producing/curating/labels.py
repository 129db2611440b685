"""Writes the table of a selection, and the files that commit to its labels or publish them."""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace
from pathlib import Path

from facechain.consensus.base.hashing import tagged_hash
from facechain.consensus.image_records import NO_CLUSTER, Record
from facechain.gan.base.errors import BatchFolderError
from facechain.gan.models.generators.generation import image_name
from facechain.media.dataset import layout
from facechain.media.dataset.attachments import RecordedFile
from facechain.media.dataset.label_digest import DIGEST_DETAIL, LabelHashes
from facechain.media.dataset.published_labels import PublishedLabels
from facechain.media.dataset.table import (
    CLUSTER,
    FILE_NAME,
    TABLE_BYTES_MAX,
    image_stem,
    read_metadata,
    read_text,
)
from facechain.media.files.image_finder import join_names

from .original import Original

type Rows = Mapping[str, Mapping[str, object]]
"""The rows of a table, by the names of their images without the suffix."""


def chosen_rows(original: Original, records: Sequence[Record]) -> Rows:
    """Return the rows of these images, with any columns that the author added. Raises BatchFolderError if one lacks its row."""
    stems = [image_name(record.generator_index).removesuffix(".png") for record in records]
    table = original.path / layout.METADATA_FILE
    has_labels = DIGEST_DETAIL in original.details or any(
        "sampling" in dict(s.details) for s in original.facts.stages
    )
    if not (table.exists() or has_labels):  # some stored batches have no table
        return {
            stem: {FILE_NAME: f"{layout.IMAGES}/{stem}.png"}
            | ({} if each.cluster == NO_CLUSTER else {CLUSTER: each.cluster})
            for stem, each in zip(stems, records, strict=True)
        }
    rows = {image_stem(row): row for row in read_metadata(original.path)}
    if missing := [f"{stem}.png" for stem in stems if stem not in rows]:
        raise BatchFolderError(
            f"{table} has no row for {join_names(missing)}, so the selection would lose labels",
            advice="restore the table. To keep only the images that it lists, pass it to --keep",
        )
    return {stem: rows[stem] for stem in stems}


def write_commitments(original: Original, rows: Rows, folder: Path, images_hash: bytes) -> dict[str, str]:
    """Write the published labels and the hashes of the labels, and return the details that record those files."""
    details, hashes = dict[str, str](), None
    if (recorded := RecordedFile.in_stage(original.details.items())) and (
        text := _read(original, layout.PUBLISHED_LABELS_FILE)
    ):
        earlier = PublishedLabels.parse(text.encode(), recorded)
        # With the original's salt, anyone could test a guess at the labels of a dropped image.
        salt = tagged_hash("facechain/published-salt/v1", earlier.salt.encode(), images_hash)
        published = replace(earlier, salt=salt.hex(), rows=_among(earlier.rows, rows))
        (folder / layout.PUBLISHED_LABELS_FILE).write_bytes(data := published.encode())
        details = RecordedFile.of(data).details()
        if original.author is not None:
            table = ({FILE_NAME: row[FILE_NAME], **published.labels_of(stem)} for stem, row in rows.items())
            hashes = LabelHashes.of(table, published.columns, tagged_hash("facechain/label-salt/v1", salt))
    if (digest := original.details.get(DIGEST_DETAIL)) and (text := _read(original, layout.HASHES_FILE)):
        hashes = LabelHashes.parse(text, digest)
        hashes = replace(hashes, rows=_among(hashes.rows, rows))
    if hashes is None:
        return details
    (folder / layout.HASHES_FILE).write_bytes(hashes.encode())
    return details | hashes.details()


def copy_expressions(original: Original, rows: Rows, folder: Path) -> None:
    """Write the predicted expressions of the chosen images, if the original has any."""
    if (path := original.path / layout.EXPRESSIONS_FILE).is_file():
        from facechain.gan.models.expression.predictions_file import read_table, write_table

        table = read_table(path, file_hashes=[record.file_hash for record in original.records])
        images = tuple(image for image in table.images if image.name.removesuffix(".png") in rows)
        write_table(folder / layout.EXPRESSIONS_FILE, replace(table, images=images))


def _read(original: Original, name: str) -> str | None:
    """Return a file that the records name. Only a fetched folder may lack it."""
    if (text := read_text(original.path / name, TABLE_BYTES_MAX)) is None and original.author is None:
        raise BatchFolderError(f"{original.path / name} is missing", advice="restore it from a copy")
    return text


def _among[Value](values: Mapping[str, Value], stems: Collection[str]) -> dict[str, Value]:
    return {stem: value for stem, value in values.items() if stem in stems}
