"""Formats the entries of `facechain list`. No text from the node starts a line, so none can pose as an entry."""

import re
from collections.abc import Iterable, Iterator, Sequence
from typing import TYPE_CHECKING, Final

from facechain.cli.common.output import columns
from facechain.cli.terminal_text import wrapped
from facechain.consensus.base.display import counted, date_text, short_batch_id, size_text, time_text

from .short_texts import author_text

if TYPE_CHECKING:
    from facechain.client.base.data_set_listing import ListedDataSet


_TERMS_CHARACTERS_MAX: Final = 30


def data_set_lines(entries: Sequence[ListedDataSet], *, with_links: bool) -> list[str]:
    """Return a line for each data set. It ends with the link if the id is not enough to fetch the data set."""
    rows = [
        (
            entry.short_id,
            date_text(entry.time_ms),
            _images(entry),
            " ".join(author_text(entry.author, entry.author_name).split()),
            _short_terms(entry.terms),
            _marked_title(entry) + (" (pruned on this node)" if entry.pruned else ""),
            entry.link if with_links or _is_repeated(entry) else "",
        )
        for entry in entries
    ]
    return columns(rows[0], rows[1:]) if rows else []


def fetch_argument(entries: Iterable[ListedDataSet], *, with_links: bool) -> str | None:
    """Return the link or id of the first data set that can be fetched."""
    for entry in entries:
        if entry.result == "verified" and not entry.pruned:
            return entry.link if with_links or _is_repeated(entry) else entry.short_id
    return None


def _images(entry: ListedDataSet) -> str:
    left = entry.images - entry.removed_images if entry.available_images is None else entry.available_images
    is_partial = left < entry.images and entry.result != "withdrawn"
    return (f"{left:,} of " if is_partial else "") + counted(entry.images, "image")


def _short_terms(terms: str | None) -> str:
    """Return the first clause of the terms. An ellipsis shows that they go on."""
    whole = " ".join((terms or "no terms stated").split())
    start = re.split(r"[:;,] ", whole)[0][:_TERMS_CHARACTERS_MAX]
    return whole if start == whole else f"{start}…"


def _marked_title(entry: ListedDataSet) -> str:
    title = "(no title)" if entry.title is None else f'"{entry.title}"'
    if entry.replaced_by is not None:
        title = f"REPLACED by {short_batch_id(entry.replaced_by)}: {title}"
    return title if entry.result == "verified" else f"{entry.result.upper()}: {title}"


def data_set_paragraphs(entries: Iterable[ListedDataSet], *, with_links: bool) -> Iterator[str]:
    """Yield a paragraph for each data set."""
    for number, entry in enumerate(entries):
        if number:
            yield ""
        yield from wrapped(f"{entry.short_id}  {_marked_title(entry)}")
        for name, value in _facts(entry):
            yield from wrapped(f"  {name:<10}  {' '.join(value.split())}")
        if with_links or _is_repeated(entry):
            yield f"  {'link':<10}  {entry.link}"


def _is_repeated(entry: ListedDataSet) -> bool:
    return len(entry.parts) > 1 and entry.id in entry.parts and entry.version is None


def _facts(entry: ListedDataSet) -> Iterator[tuple[str, str]]:
    yield "author", author_text(entry.author, entry.author_name)
    yield "date", time_text(entry.time_ms)
    yield "model", entry.model or "not stated"
    pixels = "various sizes" if entry.width is None else f"{entry.width}x{entry.height_pixels} pixels"
    size = (
        "download size unknown"
        if entry.download_bytes is None
        else f"about {size_text(entry.download_bytes)}"
    )
    yield "images", f"{entry.images:,} ({pixels}), {size}"
    yield "terms", entry.terms or "not stated"
    if entry.removed_images and entry.result != "withdrawn":
        yield "note", f"withdrawn or erased: {entry.removed_images:,} of {entry.images:,} images"
    if entry.available_images not in {None, entry.images - entry.removed_images}:
        yield "note", f"this node serves {_images(entry)}"
    if entry.pruned:
        yield "note", "this node has pruned its records; fetch it from another node"
    if _is_repeated(entry):
        yield (
            "note",
            (
                "these images were registered before, so this id fetches only part 1; use the link to fetch "
                "all parts"
            ),
        )
