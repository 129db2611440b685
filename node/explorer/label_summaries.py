"""Indexes the labels that a batch's author has published, so that the batch's page can count and filter them."""

import json
from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, Final

from facechain.consensus.audit.batch_evidence import image_stems
from facechain.media.dataset.attachments import RecordedFile
from facechain.media.dataset.people import PERSON_HEADINGS
from facechain.media.dataset.published_labels import PublishedLabels
from facechain.media.dataset.table import encode_rows
from facechain.media.dataset.table_summary import summarize_table
from facechain.node.api.base.chain_snapshot import ChainSnapshot
from facechain.node.api.base.image_file_storage import ImageFileStore
from facechain.system.errors import FileRejected
from facechain.system.files.text_tables import column_key

from .set_indexes import IMAGES_MAX, PageIndexes
from .set_parts import SetParts

if TYPE_CHECKING:
    import numpy as np
    from numpy.typing import NDArray

COLUMNS_SHOWN_MAX: Final = 24
VALUES_SHOWN_MAX: Final = 12
"""A published column with more different values is only counted."""
VALUE_CHARACTERS_MAX: Final = 60
NO_VALUE: Final = VALUES_SHOWN_MAX
"""The code of an image that has no value in a column."""
_TEXT_BYTES: Final = 600


@dataclass(frozen=True, slots=True, kw_only=True)
class LabelColumn:
    """One column of a batch's published labels."""

    name: str
    kind: str | None
    """The type of its values, as in `TableSummary`."""
    different: int
    values: tuple[str, ...] = ()
    """The values as they are shown, if there are few. People's names are never listed."""
    codes: NDArray[np.uint8] | None = None
    """For each image, the position of its value in `values`. None if the images cannot be filtered by this column."""

    @property
    def names_people(self) -> bool:
        return column_key(self.name) in PERSON_HEADINGS


@dataclass(frozen=True, slots=True, kw_only=True)
class LabelIndex:
    """The columns of a file of published labels. It has none if the file is unsafe to load."""

    columns: tuple[LabelColumn, ...] = ()
    problem: str = ""
    """Why a published folder has no columns. It may quote the paths and the labels of any image."""
    is_loadable: bool = True
    """False if the problem is a fault of the folder, which stops a loader too."""

    @property
    def memory_bytes(self) -> int:
        texts = sum(1 + len(column.values) for column in self.columns)
        return _TEXT_BYTES * texts + sum(item.codes.nbytes for item in self.columns if item.codes is not None)


def label_index(
    snapshot: ChainSnapshot,
    objects: ImageFileStore,
    parts: SetParts,
    recorded: RecordedFile,
    indexes: PageIndexes,
) -> LabelIndex | None:
    """Return the index of labels that this node serves, or None if their file is lost. It is empty until it is built."""
    build, key = partial(_build, objects, parts, recorded), ("labels", parts.ids, recorded.digest)
    index = indexes.get(snapshot, key, build, images=parts.images, file_bytes=recorded.size_bytes)
    return LabelIndex() if key in indexes.missing else index


def _build(
    objects: ImageFileStore, parts: SetParts, recorded: RecordedFile, snapshot: ChainSnapshot
) -> LabelIndex | None:
    if (data := objects.get_labels(parts.linked[0], recorded.digest)) is None:
        return None
    try:
        labels = PublishedLabels.parse(data, recorded)
        types = summarize_table(encode_rows(map(labels.labels_of, labels.rows)), counted=()).types
    except FileRejected:
        return LabelIndex()
    rows = None
    if parts.is_whole and parts.images <= IMAGES_MAX:
        indices = [record.generator_index for records in parts.records(snapshot) for record in records]
        rows = [labels.rows.get(stem) for stem in image_stems(indices)]
    columns = (
        index_column(
            name,
            place,
            [row[place] for row in labels.rows.values()],
            None if rows is None or place >= COLUMNS_SHOWN_MAX else [row and row[place] for row in rows],
            types.get(name),
        )
        for place, name in enumerate(labels.columns)
    )
    return LabelIndex(columns=tuple(columns))


def index_column(
    name: str,
    place: int,
    values: Iterable[object],
    of_images: Sequence[object] | None,
    kind: str | None = None,
) -> LabelColumn:
    """Index the column at `place`. `of_images` has each image's value, or is None if rows and images do not match."""
    import numpy as np

    counts = Counter(_text(value) for value in values if value is not None)
    is_listed = (
        place < COLUMNS_SHOWN_MAX
        and len(counts) <= VALUES_SHOWN_MAX
        and column_key(name) not in PERSON_HEADINGS
    )
    if of_images is None or not is_listed:
        return LabelColumn(name=name, kind=kind, different=len(counts))
    code_of = {text: code for code, (text, _) in enumerate(counts.most_common())}
    codes = (NO_VALUE if value is None else code_of[_text(value)] for value in of_images)
    return LabelColumn(
        name=name,
        kind=kind,
        different=len(counts),
        values=tuple(map(shortened, code_of)),
        codes=np.fromiter(codes, np.uint8, len(of_images)),
    )


def _text(value: object) -> str:
    return value if isinstance(value, str) else json.dumps(value)


def shortened(text: str) -> str:
    """Return the printable start of a column's name or value."""
    printable = "".join(filter(str.isprintable, text[: VALUE_CHARACTERS_MAX + 1]))
    return printable if len(text) <= VALUE_CHARACTERS_MAX else f"{printable[: VALUE_CHARACTERS_MAX - 1]}…"
