"""Remembers which images the user erased while they still waited on the local disk (the outbox) to be submitted.

The file of such an image is never uploaded. The image is registered all the same, and an erasure request
follows its registration, so that nodes also refuse the file from anyone else. The erasure of a batch that was
already in a block is remembered too, because a reorganisation can undo both, and the batch is then sent again.

    OUTBOX/erasures/FILE_HASH    empty until the request is sent; then the ids of the batch and of the request
    OUTBOX/erasures/on-NETWORK/  the same for batches that were in a block, by file hash or, for a whole batch,
                                 by the Merkle root of its records
"""

from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING

from facechain.client.base.asyncio_bridge import in_thread
from facechain.client.submitting.outbox.sequence_numbers import status_if_held
from facechain.client.submitting.outbox.statement_signing import Author
from facechain.client.submitting.outbox.store import HASH_BYTES
from facechain.consensus.enums_and_permissions import Kind
from facechain.consensus.withhold_or_erase_requests import Erasure
from facechain.system.files.atomic_write import write_durably

if TYPE_CHECKING:
    from facechain.client.base.low_level_client import NodeApi
    from facechain.client.base.responses import StatementStatus
    from facechain.consensus.base.signing import LedgerKey


class PendingErasures:
    """The image files that the user erased before their batch was sent, and that must therefore not be uploaded.

    The set is stored on disk, by file hash.
    """

    def __init__(self, outbox_root: Path, network: bytes | None = None) -> None:
        """With a `network` id, open the erasures of files that were registered there, which apply nowhere else."""
        self._outbox = outbox_root
        self._folder = outbox_root / "erasures"
        if network is not None:
            self._folder /= f"on-{network.hex()}"

    def hashes(self) -> frozenset[bytes]:
        return frozenset(bytes.fromhex(path.name) for path in self._folder.glob("[0-9a-f]" * 2 * HASH_BYTES))

    def add(self, file_hash: bytes) -> None:
        """Record durably that the image file with this hash must not be uploaded, because the user has erased it."""
        if not (self._folder / file_hash.hex()).exists():
            write_durably(self._folder / file_hash.hex(), b"")

    def remove(self, file_hash: bytes) -> None:
        (self._folder / file_hash.hex()).unlink(missing_ok=True)

    def keep_sent(self, file_hash: bytes, request: Erasure, statement: bytes) -> None:
        """Record that the `request` to erase a file was sent to a node, so that it is not sent again.

        `statement` is the id of the signed statement that carries the request.
        """
        write_durably(self._folder / file_hash.hex(), request.batch + statement)

    async def send(
        self, client: NodeApi, open_key: Callable[[], LedgerKey], file_hash: bytes, request: Erasure
    ) -> StatementStatus:
        """Sign and send the request that erases a file, unless the node has it already. Return its status.

        The node must have the batch that `request` names. A key's statements enter the chain in order, so the
        request cannot come before that batch.
        """
        saved = await in_thread((self._folder / file_hash.hex()).read_bytes)
        if saved[:HASH_BYTES] == request.batch and (
            status := await status_if_held(client, saved[HASH_BYTES:])
        ):
            return status
        author = Author(key=open_key(), network_id=None, outbox=self._outbox)
        status = await author.say(client, Kind.CANCEL, request.payload(), wait=0, timeout=0)
        await in_thread(self.keep_sent, file_hash, request, status.id)
        return status


@dataclass(frozen=True, slots=True, kw_only=True)
class WaitingImage:
    """An image that the user wants to erase, and that still waits on the local disk to be sent to a node."""

    author: bytes
    file_hash: bytes
    request: Erasure | None
    """The request that would erase the image on the nodes. None if its batch has not been signed yet."""
    erasures: PendingErasures
    delete_file: Callable[[], object] = lambda: None
    """A function that deletes the copy of the image file that was kept on disk for uploading, if there is one."""

    def withhold(self) -> None:
        """Make sure that the image's file is not uploaded, and that an erasure request follows its registration."""
        self.erasures.add(self.file_hash)
        self.delete_file()
