"""Indexes the label tables among a published folder's files, so that its page can filter by their columns."""

from collections.abc import Sequence
from functools import partial
from itertools import islice
from typing import Final

from facechain.media.dataset.file_list import ListedFile
from facechain.media.dataset.label_tables import LabelTables, is_text_table
from facechain.media.dataset.published_labels import FILE_BYTES_MAX
from facechain.node.api.base.chain_snapshot import ChainSnapshot
from facechain.node.api.views.served_folder import ServedFolder, file_rule
from facechain.system.errors import FileRejected

from .label_summaries import COLUMNS_SHOWN_MAX, VALUE_CHARACTERS_MAX, LabelIndex, index_column
from .set_indexes import IMAGES_MAX, PageIndexes
from .set_parts import SetParts

COLUMNS_COUNTED_MAX: Final = 256


def table_index(
    snapshot: ChainSnapshot, parts: SetParts, folder: ServedFolder, indexes: PageIndexes
) -> LabelIndex:
    """Return the index of the tables that this node serves now. It is empty until it is built."""
    tables = _served_tables(snapshot, folder)
    if not tables or parts.images > IMAGES_MAX:
        return LabelIndex()
    key, build = (
        ("tables", parts.ids, tuple(file.path for file in tables)),
        partial(_build, parts, folder, tables),
    )
    file_bytes = folder.recorded.size_bytes + sum(file.size_bytes for file in tables)
    return indexes.get(snapshot, key, build, images=parts.images, file_bytes=file_bytes) or LabelIndex()


def _served_tables(snapshot: ChainSnapshot, folder: ServedFolder) -> list[ListedFile]:
    """Return the tables to read. Together they have the size limit of published labels."""
    overview, rule = folder.overview(), file_rule(snapshot, folder.objects)
    tables, room_bytes = [], FILE_BYTES_MAX
    for file in () if overview is None else overview.attachments:
        is_readable = is_text_table(file.path) and 0 < file.size_bytes <= room_bytes
        if is_readable and folder.holds(file) and rule.serves(file.digest, folder.attaching):
            tables.append(file)
            room_bytes -= file.size_bytes
    return tables


def _build(
    parts: SetParts, folder: ServedFolder, files: Sequence[ListedFile], snapshot: ChainSnapshot
) -> LabelIndex | None:
    try:
        images = folder.stored_list.images_at(
            range(parts.images), parts=parts.ids, file_hashes=parts.file_hashes(snapshot), count=parts.images
        )
        paths = [image.path for image in images]
        tables = LabelTables(paths, {*paths, *(file.path for file in folder.stored_list.attachments())})
        for file in files:
            if (data := folder.objects.files.attached.get(folder.batch, file.digest)) is None:
                return None
            tables.add_text(file.path, data, is_typed=True)
    except FileRejected:  # the list does not match the batch, and never will
        return LabelIndex()
    except OSError:
        return None
    return _index(tables, paths)


def _index(tables: LabelTables, paths: Sequence[str]) -> LabelIndex:
    tied = {row.table for path in paths for row in tables.rows_of(path)}
    every_name = dict.fromkeys(name for table in tables.tables if table in tied for name in table.columns)
    values = {name: list[object]() for name in islice(every_name, COLUMNS_SHOWN_MAX)}
    for table in tied:  # a row is read with all the columns of its table, which may be countless
        table.columns = {name: None for name in values if name in table.columns}
    for path in paths:
        cells = (cell for row in tables.rows_of(path) for cell in row.labels(()).items())
        labels = {name: value for name, value in cells if value not in (None, "")}
        for name, column in values.items():
            column.append(labels.get(name))
    columns = (
        index_column(name[: VALUE_CHARACTERS_MAX + 1], place, values.get(name, ()), values.get(name))
        for place, name in enumerate(islice(every_name, COLUMNS_COUNTED_MAX))
    )
    return LabelIndex(columns=tuple(columns), undecodable=next(iter(tables.undecodable), None))
