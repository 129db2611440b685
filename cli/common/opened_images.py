"""The images of a private batch, opened and written into a folder: what `facechain view show` does and tells."""

from __future__ import annotations

from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, Any, TypeAlias

from ...node.client.viewing import (
    SealedBatch,
    authors_key,
    find_batch,
    granted_key,
    open_images,
)
from ..errors import CheckFailedError, NotFoundError, UsageError
from .hexadecimal import hash_unless_file
from .output import facts

if TYPE_CHECKING:
    from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey

    from ...consensus.base.signing import LedgerKey
    from ...node.client.base.api import NodeApi
    from ...node.client.viewing import OpenedImage

Opener: TypeAlias = "bytes | X25519PrivateKey | LedgerKey"
"""A content key, a viewer's key, or the key of the batch's author."""


@dataclass(kw_only=True)
class Shown:
    """What came of it."""

    batch: bytes
    folder: Path
    files: list[str] = field(default_factory=list)
    missing: list[int] = field(default_factory=list)
    faults: dict[int, str] = field(default_factory=dict)

    def to_json(self) -> dict[str, Any]:
        """Return it for --json."""
        return {
            "batch": self.batch.hex(),
            "folder": str(self.folder),
            "images": len(self.files),
            "files": self.files,
            "missing": self.missing,
            "damaged": sorted(self.faults),
        }

    def lines(self) -> list[str]:
        """Return it for people."""
        rows: list[tuple[str, object]] = [
            ("batch", self.batch.hex()),
            ("images", len(self.files)),
            ("folder", self.folder),
        ]
        if self.missing:
            rows.append(("not at this node", len(self.missing)))
        if self.faults:
            rows.append(("damaged", len(self.faults)))
        return facts(rows)

    def check(self) -> None:
        """Raise CheckFailedError for an image that is not what was registered, NotFoundError for one that is missing."""
        for number, fault in self.faults.items():
            raise CheckFailedError(f"image {number}: {fault}", advice="ask another node with --api")
        if self.missing:
            raise NotFoundError(
                f"batch {self.batch.hex()}",
                expected="all images",
                got=f"{len(self.missing)} that this node has not",
                advice="ask another node with --api, or the author to submit the batch again with --encrypt",
            )


async def fetch_images(
    client: NodeApi, subject: str, opener: Opener, folder: Path, *, trusted: bytes | None
) -> Shown:
    """Open a batch, or one image of it, and write what opens into a folder. `trusted`: the network, where it is known."""
    network_id = trusted or (await client.status()).network_id
    batch, numbers = await _find(client, subject, network_id)
    key = await _content_key(client, batch, opener, network_id)
    shown = Shown(batch=batch.id, folder=folder)
    folder.mkdir(mode=0o700, parents=True, exist_ok=True)
    async for image in open_images(client, batch, key, numbers):
        if image.fault is not None:
            shown.faults[image.number] = image.fault
        elif image.data is None:
            shown.missing.append(image.number)
        else:
            shown.files.append(_write(folder, image, image.data))
    return shown


async def _find(client: NodeApi, subject: str, network_id: bytes) -> tuple[SealedBatch, range]:
    """Return the batch that is meant, and the numbers of the images in it."""
    from ...node.client.auditing.audited_image import open_image

    digest = hash_unless_file(subject)
    if digest is not None:
        with suppress(NotFoundError):
            batch = await find_batch(client, digest, network_id)
            return batch, range(len(batch.payload.records))
    elif not Path(subject).is_file():
        raise UsageError("IMAGE|BATCH", expected="64 hex digits or an image file", got=subject)
    else:
        digest = open_image(Path(subject)).digest
    for found in await client.registrations(digest):
        if found.batch is not None and found.record is not None:
            with suppress(UsageError):  # the same picture in a public batch
                batch = await find_batch(client, found.batch, network_id)
                if found.record < len(batch.payload.records):
                    return batch, range(found.record, found.record + 1)
    raise NotFoundError(digest.hex(), expected="a private batch, or an image of one", got="none")


async def _content_key(client: NodeApi, batch: SealedBatch, opener: Opener, network_id: bytes) -> bytes:
    from ...consensus.base.signing import LedgerKey

    if isinstance(opener, bytes):
        return opener
    if isinstance(opener, LedgerKey):
        return await authors_key(client, batch.id, opener, network_id)
    return await granted_key(client, batch.id, opener, network_id)


def _write(folder: Path, image: OpenedImage, data: bytes) -> str:
    """Write one image for its owner's eyes; an equal file may be there, another one is left alone."""
    from ...node.keys.private_files import create_private_file

    path = folder / f"{image.number:08d}{image.suffix}"
    try:
        create_private_file(path, data)
    except FileExistsError:
        if path.read_bytes() != data:
            raise UsageError(
                str(path), expected="a name that is free", got="another file", advice="choose another folder"
            ) from None
    return path.name
