"""Downloads and decrypts the images for `facechain view show`, and formats the result."""

from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING

from facechain.client.decrypting import DecryptionKey, SavedImages, save_images

from .hexadecimal import hash_or_file
from .output import facts

if TYPE_CHECKING:
    from facechain.client.base.low_level_client import NodeApi


@dataclass(kw_only=True)
class DecryptedImages(SavedImages):
    """The decrypted images that `facechain view show` saved, with a method to format them."""

    def lines(self) -> list[str]:
        """Return a human-readable summary of the saved images."""
        rows: list[tuple[str, object]] = [
            ("batch", self.batch.hex()),
            ("images", len(self.files)),
            ("folder", self.folder),
        ]
        if self.removed:
            rows.append(("withdrawn or erased", len(self.removed)))
        if self.missing:
            rows.append(("not on this node", len(self.missing)))
        if self.faults:
            rows.append(("damaged", len(self.faults)))
        return facts(rows)


async def fetch_images(
    client: NodeApi,
    subject: str,
    opener: DecryptionKey,
    folder: Path,
    *,
    trusted: bytes | None,
    is_whole_batch: bool = False,
) -> DecryptedImages:
    """Download, decrypt and save the images that `subject` names: a batch id, an image's hash or an image file."""
    saved = await save_images(
        client, hash_or_file(subject), opener, folder, trusted=trusted, is_whole_batch=is_whole_batch
    )
    return DecryptedImages(**vars(saved))
