"""Indexes the labels of a published folder, so that its page can filter by their columns."""

from collections.abc import Mapping, Sequence
from functools import partial
from typing import Final

from facechain.media.dataset.file_list import ListedFile
from facechain.media.dataset.label_sources import may_be_table
from facechain.media.dataset.published_labels import FILE_BYTES_MAX
from facechain.media.dataset.set_labels import SetLabels, read_set_labels
from facechain.node.api.base.chain_snapshot import ChainSnapshot
from facechain.node.api.views.served_folder import ServedFolder, file_rule
from facechain.node.image_store.storage.stored_list import SHOWN_FILES
from facechain.system.errors import FileRejected

from .label_summaries import (
    COLUMNS_SHOWN_MAX,
    VALUE_CHARACTERS_MAX,
    LabelIndex,
    index_column,
)
from .set_indexes import IMAGES_MAX, PageIndexes
from .set_parts import SetParts

COLUMNS_COUNTED_MAX: Final = 256
PROBLEM_CHARACTERS_MAX: Final = 400


class _NodeLimit(FileRejected):
    """This node does not read a label file, although a loader would."""


class _FileLost(Exception):
    """A file has gone from the disk since it was found there, so no index may be kept."""


def table_index(
    snapshot: ChainSnapshot, parts: SetParts, folder: ServedFolder, indexes: PageIndexes
) -> LabelIndex:
    """Return the index of the labels that this node serves now. It is empty until it is built."""
    overview = folder.overview()
    if overview is None or parts.images > IMAGES_MAX:
        return LabelIndex()
    rule = file_rule(snapshot, folder.objects)
    # Whether a file is served must be asked for each request, so only the files of the overview can be used.
    served = {
        file: not file.size_bytes or (folder.holds(file) and rule.serves(file.digest, folder.attaching))
        for file in overview.attachments
        if may_be_table(file.path) or file.path.endswith(".json")
    }
    key, build = ("tables", parts.ids, tuple(served.values())), partial(_build, parts, folder, served)
    file_bytes = folder.recorded.size_bytes + sum(file.size_bytes for file in served)
    return indexes.get(snapshot, key, build, images=parts.images, file_bytes=file_bytes) or LabelIndex()


class _ServedFiles:
    """Reads a folder's label files. Together they have the size limit of published labels."""

    def __init__(self, folder: ServedFolder, served: Mapping[ListedFile, bool]) -> None:
        self._folder, self._served = folder, served
        self._by_path = {file.path: file for file in served}
        self._room_bytes = FILE_BYTES_MAX

    def read(self, path: str) -> bytes:
        if (file := self._by_path.get(path)) is None:
            raise _NodeLimit(
                f"{path} is not among the first {SHOWN_FILES} attachments, which this node reads"
            )
        if not self._served[file]:
            raise FileNotFoundError(path)
        if path.lower().endswith(".parquet"):
            raise _NodeLimit(f"{path} is a Parquet file, which this node does not read")
        if file.size_bytes > self._room_bytes:
            raise _NodeLimit(
                f"{path} is beyond this node's limit of {FILE_BYTES_MAX // 2**20} MiB for all label files"
            )
        self._room_bytes -= file.size_bytes
        data = (
            self._folder.objects.files.attached.get(self._folder.batch, file.digest)
            if file.size_bytes
            else b""
        )
        if data is None:
            raise _FileLost
        return data


def _build(
    parts: SetParts, folder: ServedFolder, served: Mapping[ListedFile, bool], snapshot: ChainSnapshot
) -> LabelIndex | None:
    try:
        images = folder.stored_list.images_at(
            range(parts.images), parts=parts.ids, file_hashes=parts.file_hashes(snapshot), count=parts.images
        )
        paths = [image.path for image in images]
        files = {*paths, *(file.path for file in folder.stored_list.attachments())}
    except FileRejected:  # the list does not match the batch, and never will
        return LabelIndex()
    except OSError:
        return None
    try:
        return _index(read_set_labels(paths, files, _ServedFiles(folder, served).read), paths)
    except FileRejected as error:
        problem = "".join(filter(str.isprintable, error.message[:PROBLEM_CHARACTERS_MAX]))
        return LabelIndex(problem=problem, is_loadable=isinstance(error, _NodeLimit))
    except _FileLost, OSError:
        return None


def _index(labels: SetLabels, paths: Sequence[str]) -> LabelIndex:
    rows = [labels.rows.get(path, {}) for path in paths]
    columns = []
    for place, name in enumerate(labels.columns[:COLUMNS_COUNTED_MAX]):
        cells = (row.get(name) for row in rows) if place < COLUMNS_SHOWN_MAX else ()
        values = [None if cell == "" else cell for cell in cells]
        columns.append(index_column(name[: VALUE_CHARACTERS_MAX + 1], place, values, values or None))
    return LabelIndex(columns=tuple(columns))
