"""Counts the values in the labels that a batch's author has published, for the batch's page."""

from __future__ import annotations

import json
from collections import Counter
from contextlib import suppress
from dataclasses import dataclass
from threading import Lock
from typing import Final

from facechain.media.dataset.people import PERSON, PERSON_ID
from facechain.media.dataset.published_labels import PublishedLabels, RecordedFile
from facechain.media.dataset.table import encode_rows
from facechain.media.dataset.table_summary import summarize_table
from facechain.media.errors import FileRejected
from facechain.node.base.bounded_dict import put_bounded

SUMMARIES_KEPT: Final = 64
VALUES_SHOWN_MAX: Final = 12
"""A published column with more different values is only counted."""
VALUE_CHARACTERS_MAX: Final = 60


@dataclass(frozen=True, slots=True, kw_only=True)
class LabelColumn:
    """One column of a batch's published labels."""

    name: str
    kind: str | None
    """The type of its values, as in `TableSummary`."""
    different: int
    values: tuple[tuple[str, int], ...]
    """Each value with its number of images, if there are few. People's names are never listed."""


class LabelSummaries:
    """Summarises files of published labels one at a time, and keeps the results by the files' hashes. Thread-safe."""

    def __init__(self) -> None:
        self._kept: dict[bytes, tuple[LabelColumn, ...]] = {}
        self._lock = Lock()

    def known(self, recorded: RecordedFile) -> tuple[LabelColumn, ...] | None:
        """Return the columns of a file that was summarised before, without waiting for another one."""
        return self._kept.get(recorded.digest)

    def of(self, data: bytes, recorded: RecordedFile) -> tuple[LabelColumn, ...]:
        """Return the columns of a file, which are none if it is unsafe to load."""
        with self._lock:
            if (columns := self._kept.get(recorded.digest)) is None:
                columns = ()
                with suppress(FileRejected):
                    columns = _summarize(PublishedLabels.parse(data, recorded))
            put_bounded(self._kept, recorded.digest, columns, SUMMARIES_KEPT, refresh=True)
            return columns


def _summarize(labels: PublishedLabels) -> tuple[LabelColumn, ...]:
    types = summarize_table(encode_rows(map(labels.labels_of, labels.rows)), counted=()).types
    columns = []
    for place, name in enumerate(labels.columns):
        values = (row[place] for row in labels.rows.values() if row[place] is not None)
        counts = Counter(item if isinstance(item, str) else json.dumps(item) for item in values)
        is_listed = len(counts) <= VALUES_SHOWN_MAX and name not in {PERSON, PERSON_ID}
        shown = tuple((_shortened(text), count) for text, count in counts.most_common()) if is_listed else ()
        columns.append(LabelColumn(name=name, kind=types.get(name), different=len(counts), values=shown))
    return tuple(columns)


def _shortened(text: str) -> str:
    printable = "".join(filter(str.isprintable, text[: VALUE_CHARACTERS_MAX + 1]))
    return printable if len(text) <= VALUE_CHARACTERS_MAX else f"{printable[: VALUE_CHARACTERS_MAX - 1]}…"
