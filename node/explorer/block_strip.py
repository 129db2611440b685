"""Builds the strip of the newest blocks, which the home page and the network page show.

The strip has the first page of the list of blocks, so empty blocks are folded in the same way. A folded run is split
where finality ends, so that each tile is either final or not.
"""

from collections.abc import Iterator, Mapping
from itertools import islice
from typing import Any, Final

from facechain.consensus.withhold_or_erase_requests import Publication
from facechain.node.api.base.chain_snapshot import ChainSnapshot, TipCache
from facechain.node.api.base.image_file_storage import ImageFileStore
from facechain.node.index.chain_index import Place
from facechain.node.proofs.left_out_images import spread

from .block_list import BlockList
from .image_grid import covers
from .revocation_status import ImageStatuses

FACES_OF_A_BLOCK: Final = 4
BATCHES_TRIED_MAX: Final = 8
IMAGES_TRIED_MAX: Final = 16
"""With `BATCHES_TRIED_MAX`, this limits the search for images to show in a block whose images are mostly withheld."""


class BlockStrip:
    """Builds the strip, and keeps it until the tip, the hidden images or the stored files change. Thread-safe."""

    def __init__(self, blocks: BlockList) -> None:
        self._blocks, self._cache = blocks, TipCache()

    def view(self, snapshot: ChainSnapshot, objects: ImageFileStore | None) -> dict[str, Any]:
        """Return the `tiles`, newest first, and the `final_height`, which is None until a block is final."""
        # A batch's files often arrive after its block.
        version = snapshot.version, snapshot.hidden_files.all(), 0 if objects is None else objects.count
        return self._cache.get(version, lambda: self._build(snapshot, objects))

    def _build(self, snapshot: ChainSnapshot, objects: ImageFileStore | None) -> dict[str, Any]:
        checkpoint = snapshot.state.checkpoint()
        final_height = None if checkpoint is None else checkpoint[0]
        rows = (
            part for row in self._blocks.rows(snapshot, None)["rows"] for part in _split(row, final_height)
        )
        tiles = []
        for row in rows:
            header, oldest = snapshot.header_at(row["height"]).header, row.get("oldest", row["height"])
            faces = _faces(snapshot, objects, header.height) if row.get("images") else iter(())
            tiles.append(
                {
                    **row,
                    "hash": header.hash.hex(),
                    "nonce": header.nonce,
                    "time_ms": header.time_ms,
                    "previous": snapshot.header_at(oldest).header.previous.hex() if oldest else None,
                    "is_final": final_height is not None and header.height <= final_height,
                    "is_withheld": bool(row.get("images")) and _publishes_nothing(snapshot, header.height),
                    "faces": list(islice(faces, FACES_OF_A_BLOCK)),
                }
            )
        return {"tiles": tiles, "final_height": final_height}


def _split(row: Mapping[str, Any], final_height: int | None) -> Iterator[Mapping[str, Any]]:
    """Yield a row of the list of blocks, or its two halves if it folds both final blocks and later ones."""
    if not row["folded"] or final_height is None or not row["oldest"] <= final_height < row["height"]:
        yield row
        return
    for oldest, newest in ((final_height + 1, row["height"]), (row["oldest"], final_height)):
        yield {"height": newest, "oldest": oldest, "folded": newest - oldest + 1}


def _publishes_nothing(snapshot: ChainSnapshot, height: int) -> bool:
    chain = snapshot.chain
    places = (
        Place(height, at) for at, item in enumerate(chain.statements_at(height)) if item and item.header.batch
    )
    return all(snapshot.files.publication_at(chain, place) is not Publication.PUBLISHED for place in places)


def _faces(snapshot: ChainSnapshot, objects: ImageFileStore | None, height: int) -> Iterator[dict[str, Any]]:
    """Yield images of a block that this node shows to everyone, and that nothing speaks against."""
    statuses = ImageStatuses(snapshot)
    statements = filter(None, snapshot.chain.statements_at(height))
    batches = ((item.id, item.header.batch) for item in statements if item.header.batch is not None)
    for batch, header in islice(
        ((batch, header) for batch, header in batches if header.public), BATCHES_TRIED_MAX
    ):
        indexes = spread(range(header.record_count), IMAGES_TRIED_MAX)
        yield from covers(snapshot, objects, statuses, ((batch, index) for index in indexes))
