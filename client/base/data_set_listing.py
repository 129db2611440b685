"""Asks a node for its published data sets. The list is the node's word: `fetch` and `audit` verify an entry."""

from __future__ import annotations

from dataclasses import asdict, dataclass, replace
from typing import TYPE_CHECKING, Any, Final, Self

from facechain.consensus.base.short_repr import short_repr
from facechain.media.dataset.title import safe_title

from .links import batch_link
from .low_level_client import NodeApi, needs_full_node
from .responses import Fields

if TYPE_CHECKING:
    from facechain.media.dataset.link import BatchLink

_SHORT_DIGITS_MIN: Final = 12


@short_repr("result", "short_id", "title", "images", "author_name")
@dataclass(frozen=True, slots=True, kw_only=True)
class ListedDataSet:
    """A published batch, as a node lists it."""

    id: bytes
    """The id to pass to `fetch`."""
    short_id: str
    """A prefix of the id, at least 12 digits long, that is unique among the node's batches."""
    link: str
    parts: tuple[bytes, ...]
    title: str | None
    """The batch's title. Any author can use any title, so always show it together with the author."""
    author: bytes
    author_name: str | None
    model: str | None
    terms: str | None
    images: int
    width: int | None
    """The images' width in pixels, or None if their sizes differ."""
    height_pixels: int | None
    download_bytes: int | None
    """The estimated total size of the image files, or None if the node has no files to measure."""
    result: str
    """`verified`, `withdrawn` or `disputed`. A withdrawal of the model or of its training data counts too."""
    removed_images: int
    """The number of images that were withdrawn or erased in this batch."""
    pruned: bool
    """Whether this node has pruned the batch's records, so that the batch must be fetched from another node."""
    height: int
    time_ms: int
    available_images: int | None = None
    """The number of images in this node's zip archive."""
    version: int | None = None
    """The batch's version number. None if the batch has no predecessor, file list or published model."""
    replaced_by: bytes | None = None
    """The id of the batch's newest version, if its author has replaced it."""

    @classmethod
    def of(cls, fields: Fields, link: BatchLink) -> Self:
        """Parse one entry of `GET /v1/datasets`. The entry's link uses the same node and network as `link`."""
        batch = fields.hash("id")
        return cls(
            id=batch,
            short_id=batch.hex()[: max(len(fields.text("short_id")), _SHORT_DIGITS_MIN)],
            link=str(replace(link, batch=batch)),
            parts=fields.hashes("parts"),
            title=safe_title(fields.optional_text("title") or ""),
            author=fields.hash("author"),
            author_name=fields.optional_text("author_name"),
            model=fields.optional_text("model"),
            terms=fields.optional_text("terms"),
            images=fields.number("images"),
            width=fields.optional_number("width"),
            height_pixels=fields.optional_number("height_pixels"),
            download_bytes=fields.optional_number("download_bytes"),
            result=fields.text("result"),
            removed_images=fields.number("removed_images"),
            pruned=fields.flag("pruned"),
            height=fields.number("height"),
            time_ms=fields.number("time_ms"),
            available_images=fields.optional_number("available_images"),
            version=fields.optional_number("version"),
            replaced_by=fields.optional_hash("replaced_by"),
        )

    def to_json(self) -> dict[str, Any]:
        """Return the entry as `facechain list --json` prints it."""
        parts = [part.hex() for part in self.parts]
        newer = None if self.replaced_by is None else self.replaced_by.hex()
        return asdict(self) | {
            "replaced_by": newer,
            "id": self.id.hex(),
            "author": self.author.hex(),
            "parts": parts,
        }


@short_repr("data_sets", "total", "next_before")
@dataclass(frozen=True, slots=True, kw_only=True)
class DataSetPage:
    """One page of a node's data sets, newest first. The contents are unverified."""

    data_sets: tuple[ListedDataSet, ...]
    total: int
    """The total number of matching data sets across all pages."""
    next_before: int | None
    """Pass this as `before` to get the next page. It is None on the last page."""
    truncated: bool = False
    """Whether data sets may be missing from the page and from `total`, because the node is still indexing its chain."""

    def to_json(self) -> dict[str, Any]:
        """Return the page as `facechain list --json` prints it."""
        entries = [entry.to_json() for entry in self.data_sets]
        return {
            "data_sets": entries,
            "total": self.total,
            "next_before": self.next_before,
            "truncated": self.truncated,
            "checked": False,
        }


async def list_data_sets(client: NodeApi, words: str, *, before: int | None, limit: int) -> DataSetPage:
    """Return one page. Its links are made here, because a node behind a proxy may not know its address."""
    query = {"q": words, "limit": str(limit)} | ({} if before is None else {"before": str(before)})
    advice = f"ask another node, or open {client.api}/gallery in a browser"
    with needs_full_node(client.api, "list its data sets", advice=advice):
        page = Fields.of("data sets", await client.get("/v1/datasets", query))
    link = await batch_link(client, b"")
    return DataSetPage(
        data_sets=tuple(ListedDataSet.of(item, link) for item in page.objects("data_sets")),
        total=page.number("total"),
        next_before=page.optional_number("next_before"),
        truncated=not page.is_null("truncated") and page.flag("truncated"),
    )
