"""Remembers which images were erased while they still waited in an outbox.

The file of such an image is never uploaded. The image is registered all the same, and an erasure request
follows its registration, so that nodes also refuse the file from anyone else.

    OUTBOX/erasures/FILE_HASH    empty until the request is sent; then the ids of the batch and of the request
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING

from ....consensus.enums_and_permissions import Kind
from ....consensus.publication import Erasure
from ..base.asyncio_bridge import in_thread
from ..base.errors import NotFoundError
from ..base.responses import Receipt
from .outbox import HASH_BYTES, write_durably
from .statement_signing import Author

if TYPE_CHECKING:
    from ....consensus.base.signing import LedgerKey
    from ..base.low_level_client import NodeApi
    from ..base.responses import StatementStatus


class PendingErasures:
    """The hashes of the files in one outbox that must not be uploaded, because the user has erased them."""

    def __init__(self, outbox_root: Path) -> None:
        self._folder = outbox_root / "erasures"

    def hashes(self) -> frozenset[bytes]:
        return frozenset(bytes.fromhex(path.name) for path in self._folder.glob("[0-9a-f]" * 2 * HASH_BYTES))

    def add(self, file_hash: bytes) -> None:
        """Record durably that the file with this hash is erased."""
        if not (self._folder / file_hash.hex()).exists():
            write_durably(self._folder / file_hash.hex(), b"")

    def remove(self, file_hash: bytes) -> None:
        (self._folder / file_hash.hex()).unlink(missing_ok=True)

    def keep_sent(self, file_hash: bytes, request: Erasure, statement: bytes) -> None:
        """Record that a node has accepted `request`, which erases this file, in the statement with the given id."""
        write_durably(self._folder / file_hash.hex(), request.batch + statement)

    async def send(
        self, client: NodeApi, open_key: Callable[[], LedgerKey], file_hash: bytes, request: Erasure
    ) -> StatementStatus:
        """Sign and send the request that erases a file, unless the node has it already. Return its status.

        The node must have the batch that `request` names. A key's statements enter the chain in order, so the
        request cannot come before that batch.
        """
        saved = await in_thread((self._folder / file_hash.hex()).read_bytes)
        if saved[:HASH_BYTES] == request.batch:
            with suppress(NotFoundError):
                status = await client.statement(saved[HASH_BYTES:])
                if status.receipt is not Receipt.REFUSED:
                    return status
        author = Author(key=open_key(), network_id=None)
        status = await author.say(client, Kind.CANCEL, request.payload(), wait=0, timeout=0)
        await in_thread(self.keep_sent, file_hash, request, status.id)
        return status


@dataclass(frozen=True, slots=True, kw_only=True)
class WaitingImage:
    """An image that is still in an outbox, from which its file could be uploaded."""

    author: bytes
    file_hash: bytes
    request: Erasure | None
    """The request that would erase the image on the nodes. None if its batch has not been signed yet."""
    erasures: PendingErasures
    delete_file: Callable[[], object] = lambda: None
    """Deletes the outbox's own copy of the file, if it keeps one."""

    def withhold(self) -> None:
        """Make sure that the image's file is not uploaded, and that an erasure request follows its registration."""
        self.erasures.add(self.file_hash)
        self.delete_file()
