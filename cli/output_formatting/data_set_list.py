"""Formats the entries of `facechain list`. Each text from the node has a line of its own, so none can pose as another."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING

from ...media.dataset.download_size import rounded_size
from ..terminal_text import wrapped

if TYPE_CHECKING:
    from ...node.client.base.data_set_listing import ListedDataSet


def data_set_lines(entries: Iterable[ListedDataSet], *, with_links: bool) -> Iterator[str]:
    """Yield a paragraph for each data set."""
    for number, entry in enumerate(entries):
        if number:
            yield ""
        title = "(no title)" if entry.title is None else f'"{entry.title}"'
        mark = "" if entry.result == "verified" else f"{entry.result.upper()}: "
        yield from wrapped(f"{entry.short_id}  {mark}{title}")
        for name, value in _facts(entry):
            yield from wrapped(f"  {name:<10}  {' '.join(value.split())}")
        if with_links or _is_repeated(entry):
            yield f"  {'link':<10}  {entry.link}"


def _is_repeated(entry: ListedDataSet) -> bool:
    return len(entry.parts) > 1 and entry.id in entry.parts


def _facts(entry: ListedDataSet) -> Iterator[tuple[str, str]]:
    key = f"key {entry.author.hex()[:12]}"
    yield "author", f"{entry.author_name} ({key})" if entry.author_name else key
    yield "model", entry.model or "not stated"
    pixels = "various sizes" if entry.width is None else f"{entry.width}x{entry.height_pixels} pixels"
    size = (
        "download size unknown"
        if entry.download_bytes is None
        else f"about {rounded_size(entry.download_bytes)}"
    )
    yield "images", f"{entry.images:,} of {pixels}, {size}"
    yield "terms", entry.terms or "not stated"
    if entry.removed_images and entry.result != "withdrawn":
        yield "note", f"withdrawn or erased: {entry.removed_images:,} of {entry.images:,} images"
    if entry.pruned:
        yield "note", "this node has pruned its records; fetch it from another node"
    if _is_repeated(entry):
        yield (
            "note",
            "these images were registered before, so this id fetches only part 1; the link fetches all",
        )
