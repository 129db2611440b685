"""Prepares the demo's images: an edited copy of a face, an unregistered image and the contact sheet.

The block heights and hashes on the sheet are read from a node, not from the producer's folder.
"""

import secrets
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Final

from facechain.client.base.low_level_client import NodeApi
from facechain.client.base.responses import Fields

if TYPE_CHECKING:
    from PIL.Image import Image

    from facechain.consensus.image_records import Record

SHEET_COLUMNS: Final = 15
IMAGES_FOLDER: Final = "images"


@dataclass(frozen=True, slots=True, kw_only=True)
class DemoBatch:
    """A batch's image records and the block that contains them, as read from one node."""

    height: int
    block_hash: bytes
    records: tuple[Record, ...]

    @property
    def clusters(self) -> int:
        """The number of clusters (groups of similar faces) that the batch's images belong to."""
        return len({record.cluster for record in self.records})

    def one_of_each_cluster(self) -> tuple[Record, ...]:
        """Return the ledger record of the first image in each cluster of similar faces, ordered by cluster number."""
        first = {record.cluster: record for record in reversed(self.records)}
        return tuple(first[cluster] for cluster in sorted(first))


class ChainClient(NodeApi):
    """A client of a node's HTTP API that can also download the whole batch in which an image is registered."""

    async def registered(self, pixel_hash: bytes) -> DemoBatch:
        """Return the batch that registers the image with this pixel hash. Raises NotFoundError if there is none."""
        from facechain.consensus.payloads import ImageBatch
        from facechain.consensus.statement import Statement

        answer = Fields.of("image", await self.get(f"/v1/images/{pixel_hash.hex()}"))
        claim = answer.objects("claims")[0]
        path = f"/v1/statements/{claim.hash('batch').hex()}"
        statement = Statement.decode(await self._request("GET", path, octets=True))
        return DemoBatch(
            height=claim.number("height"),
            block_hash=claim.hash("block_hash"),
            records=tuple(ImageBatch.decode(statement.payload).records),
        )


def files_by_pixel_hash(batch: Path) -> dict[bytes, Path]:
    """Decode each image of a batch folder, and map its pixel hash to its path, in order of file name."""
    from facechain.media.pixels.pixel_hashing import decode_image, pixel_hash

    files = sorted((batch / IMAGES_FOLDER).iterdir())
    return {pixel_hash(decode_image(path.read_bytes())): path for path in files}


def change_one_pixel(source: Path, target: Path) -> tuple[int, int]:
    """Copy `source` to `target` with the centre pixel inverted, and return the image's width and height."""
    from PIL import Image

    with Image.open(source) as image:
        copy = image.convert("RGB")
    middle = (copy.width // 2, copy.height // 2)
    red, green, blue = _colour(copy, middle)
    copy.putpixel(middle, (red ^ 0xFF, green ^ 0xFF, blue ^ 0xFF))
    copy.save(target, format="PNG")
    return copy.width, copy.height


def _colour(image: Image, at: tuple[int, int]) -> tuple[int, int, int]:
    red, green, blue = image.tobytes()[3 * (at[1] * image.width + at[0]) :][:3]
    return red, green, blue


def write_noise(target: Path, *, width: int, height: int) -> None:
    """Write a PNG of random pixels, which cannot have been registered."""
    from PIL import Image

    Image.frombytes("RGB", (width, height), secrets.token_bytes(3 * width * height)).save(
        target, format="PNG"
    )


def write_sheet(target: Path, registered: DemoBatch, files: Mapping[bytes, Path]) -> int:
    """Write an overview image with one face from each cluster of similar faces. Return the number of faces.

    Each face is labelled with its block height and pixel hash.
    """
    import numpy as np
    from PIL import Image

    from facechain.gan.models.generators.contact_sheets import RegisteredFace, contact_sheet

    faces = []
    for record in registered.one_of_each_cluster():
        with Image.open(files[record.pixel_hash]) as image:
            pixels = np.asarray(image.convert("RGB"), dtype=np.uint8)
        faces.append(
            RegisteredFace(pixels=pixels, block_height=registered.height, pixel_hash=record.pixel_hash)
        )
    title = (
        f"{len(registered.records)} synthetic faces in {registered.clusters} clusters, registered in block "
        f"{registered.height} {registered.block_hash.hex()}; one face from each cluster"
    )
    target.parent.mkdir(parents=True, exist_ok=True)
    target.write_bytes(contact_sheet(faces, columns=SHEET_COLUMNS, title=title))
    return len(faces)
