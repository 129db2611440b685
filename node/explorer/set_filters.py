"""Filters the images of a data set by the author's own words: the folders and the published labels.

A path or a label may name a person. An image that is withdrawn, erased, hidden, unpublished or disputed is therefore
never matched or counted, and a folder or value that only such images have is not offered. This is decided for each
request, because the indexes know nothing of it.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from typing import TYPE_CHECKING, Any, Final

import numpy as np

from facechain.consensus.audit.combine_registrations import Result
from facechain.media.dataset.attachments import RecordedFile
from facechain.node.api.base.chain_snapshot import ChainSnapshot
from facechain.node.api.base.image_file_storage import ImageFileStore
from facechain.node.api.handlers.batch_contents import hides_card
from facechain.node.api.views.batch_parts import stage_details
from facechain.node.api.views.batch_summary import BatchSummary
from facechain.node.api.views.served_folder import served_folder
from facechain.node.image_store.due.label_status import is_any_withdrawn
from facechain.node.proofs.left_out_images import LeftOut
from facechain.system.files.text_tables import column_key

from .folder_index import FolderIndex, folder_index
from .folder_tables import table_index
from .label_summaries import (
    COLUMNS_SHOWN_MAX,
    NO_VALUE,
    VALUES_SHOWN_MAX,
    LabelColumn,
    LabelIndex,
    label_index,
    shortened,
)
from .set_indexes import IMAGES_MAX, PageIndexes
from .set_parts import SetParts

if TYPE_CHECKING:
    from numpy.typing import NDArray

FOLDER: Final = "folder"
LABEL_PREFIX: Final = "label."
"""Begins the parameter of each published column, so that a column named `page` or `cluster` is not taken for ours."""
_BY_POSITION: Final = "#"


@dataclass(frozen=True, slots=True, kw_only=True)
class Choice:
    """A value that visitors can filter by."""

    token: str
    """What stands for it in an address."""
    text: str
    images: int


@dataclass(frozen=True, kw_only=True)
class AuthorsFilters:
    """The folders and the labels of a batch, as far as this node serves them now."""

    parts: SetParts
    summary: BatchSummary
    folders: FolderIndex
    columns: tuple[LabelColumn, ...] | None
    """None if the batch has published labels that this node does not serve."""
    own: LabelIndex = field(default_factory=LabelIndex)
    """The index of a published folder's own labels. If it has columns, they are the `columns`."""

    @cached_property
    def _is_shown(self) -> NDArray[np.bool_]:
        """For each image, whether its path and its labels may be shown."""
        is_verified = [part.images.result is Result.VERIFIED for part in self.summary.parts]
        is_shown = self.summary.availability()
        is_shown &= np.repeat(is_verified, np.diff(self.parts.starts))
        return is_shown

    @cached_property
    def _by_parameter(self) -> dict[str, LabelColumn]:
        shown = (self.columns or ())[:COLUMNS_SHOWN_MAX]
        tokens = _tokens([shortened(column.name) for column in shown])
        return {LABEL_PREFIX + token: column for token, column in zip(tokens, shown, strict=True)}

    def as_offered(self, wanted: Mapping[str, str]) -> dict[str, str]:
        """Return the result of `read_authors_filters` with each heading spelt as in this set's filters."""
        offered = {column_key(parameter): parameter for parameter in self._by_parameter}
        return {
            name if name in self._by_parameter else offered.get(column_key(name), name): token
            for name, token in wanted.items()
        }

    def matching(self, wanted: Mapping[str, str]) -> NDArray[np.bool_] | None:
        """Return which images match the result of `as_offered`, or None if a filter is not on offer."""
        if not wanted:
            return np.ones(self.parts.images, bool)
        matches = self._is_shown.copy()
        for parameter, token in wanted.items():
            column = self._by_parameter.get(parameter)
            if parameter == FOLDER and self.folders.codes is not None:
                first, stop = self.folders.span(token)
                matches &= (self.folders.codes >= first) & (self.folders.codes < stop)
            elif column is not None and column.codes is not None:
                matches &= np.isin(
                    column.codes, np.flatnonzero([token == item for item in _tokens(column.values)])
                )
            else:
                return None
        return matches

    def view(self) -> dict[str, Any]:
        """Return the template values: the choices of each filter with their counts, and what is too costly."""
        labels = [
            {"parameter": parameter, "column": column, "choices": self._label_choices(column)}
            for parameter, column in self._by_parameter.items()
        ]
        return {
            "folder_choices": self._folder_choices(),
            "has_too_many_folders": self.folders.is_too_large,
            "label_filters": labels,
            "has_too_many_labels": bool(labels) and self.parts.images > IMAGES_MAX,
            "published": self.columns,
            "has_own_table": bool(self.own.columns),
            "own_labels": self.own,
            "label_values_max": VALUES_SHOWN_MAX,
            "withholds_labels": not self._is_shown.all(),
        }

    def _label_choices(self, column: LabelColumn) -> list[Choice]:
        if column.codes is None:
            return []
        counts = np.bincount(column.codes[self._is_shown], minlength=NO_VALUE).tolist()
        choices = zip(_tokens(column.values), column.values, counts, strict=False)
        return [Choice(token=token, text=text, images=images) for token, text, images in choices if images]

    def _folder_choices(self) -> list[Choice] | None:
        """Return the folders to choose from, which are none unless they tell images apart. None means too many."""
        index = self.folders
        if index.codes is None:
            return []
        if index.choices is None:
            return None
        counts = np.bincount(index.codes[self._is_shown], minlength=len(index.names))
        if np.count_nonzero(counts) <= 1:
            return []
        before = [0, *np.cumsum(counts).tolist()]
        spans = ((folder, *index.span(folder)) for folder in index.choices)
        return [
            Choice(token=folder, text=folder, images=before[stop] - before[first])
            for folder, first, stop in spans
            if before[stop] > before[first]
        ]


def read_authors_filters(query: Mapping[str, str]) -> dict[str, str]:
    """Return the parameters of a query that choose a folder or a published label. An empty value means any."""
    wanted = {name: query[name] for name in query if name.startswith(LABEL_PREFIX) and query[name]}
    folder = query.get(FOLDER, "").strip("/")
    return {FOLDER: folder, **wanted} if folder else wanted


def authors_filters(
    snapshot: ChainSnapshot,
    objects: ImageFileStore | None,
    parts: SetParts,
    summary: BatchSummary,
    indexes: PageIndexes,
) -> AuthorsFilters:
    """Return the filters of a published batch. A filter whose index is not ready is left out."""
    folder = served_folder(snapshot, objects, parts.ids)
    folders = None if folder is None else folder_index(snapshot, parts, folder, indexes)
    columns = _published_columns(snapshot, objects, parts, summary, indexes)
    own = table_index(snapshot, parts, folder, indexes) if folder and columns == () else LabelIndex()
    return AuthorsFilters(
        parts=parts,
        summary=summary,
        folders=folders or FolderIndex(),
        columns=own.columns or columns,
        own=own,
    )


def _published_columns(
    snapshot: ChainSnapshot,
    objects: ImageFileStore | None,
    parts: SetParts,
    summary: BatchSummary,
    indexes: PageIndexes,
) -> tuple[LabelColumn, ...] | None:
    """Return the published columns, or None if the batch has some that this node does not serve."""
    chain, header, ids = snapshot.chain, parts.headers[0], parts.linked
    recorded = RecordedFile.in_stage(stage_details(snapshot, header))
    if recorded is None or hides_card(snapshot, ids, header):
        return ()
    # The summary also knows of erasures that name another batch with the same file.
    if summary.left_out[LeftOut.ERASED] or any(map(chain.erasures_of, ids)):
        return None
    if is_any_withdrawn(chain, (*ids, header.clustering)) or ids[0] in snapshot.hidden_ids:
        return None
    if objects is None or not objects.has_labels(ids[0], recorded.digest):
        return None
    index = label_index(snapshot, objects, parts, recorded, indexes)
    return None if index is None else index.columns


def _tokens(texts: Sequence[str]) -> list[str]:
    """Return what stands for each text in an address: the text itself, or its position if that would be ambiguous."""
    return [
        text
        if text and texts.count(text) == 1 and not text.startswith(_BY_POSITION)
        else f"{_BY_POSITION}{at}"
        for at, text in enumerate(texts)
    ]
