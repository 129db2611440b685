"""Deletes this node's copies of an image when the chain contains a request to erase it.

That includes the small copy kept for visual comparison, any copy among attachments, and the published labels
of the image's batch. Other attachments are deleted when their whole batch is erased, or when an erasure
request names them.

All requests are carried out again at each start, since a restored backup may have brought files back. Until a
file is deleted, the modules `unservable_files` and `attachment_status` stop the node from serving it.
"""

import asyncio
import logging
from collections.abc import Sequence
from contextlib import suppress
from typing import Final

from facechain.consensus.enums_and_permissions import Role
from facechain.consensus.state import StateView
from facechain.consensus.withhold_or_erase_requests import Erasure
from facechain.node.chain.chain_writer import ChainWriter
from facechain.node.image_store.storage.combined_store import ImageFolders
from facechain.node.index.batch_groups import GroupIndex
from facechain.node.index.chain_index import ChainReader
from facechain.node.index.erasure_requests import SignedErasure
from facechain.node.proofs.file_serving_status import FileStates

from .attachment_status import DueDeletion, deletes_image
from .block_images import batch_files
from .label_status import batches_with, parts_of

AGAIN_SECONDS: Final = 60.0
"""Delay before an erasure is repeated, to catch files that were still in transit or to retry a failure."""
FILES_PER_READ: Final = 4_096
"""Maximum number of files checked for erasure requests in one read transaction, which must be short."""

_log = logging.getLogger(__name__)


class Eraser:
    """A background task that deletes this node's copies of files named in erasure requests."""

    def __init__(self, chain_writer: ChainWriter, folders: ImageFolders) -> None:
        """Subscribe to changes of the tip. Nothing is deleted until `run` is called."""
        self._chain = chain_writer.chain
        self._folders = folders
        self._states = FileStates()
        self._groups = GroupIndex()
        self._known = 0
        self._seen: set[Erasure] = set()
        self._waiting: set[SignedErasure] = set()
        """Erasure requests whose batch is not on the chain, for example after a restore.

        They are carried out again when the batch is back on the chain.
        """
        self._by_administrators: set[Erasure] = set()
        self._wake = asyncio.Event()
        chain_writer.moved.subscribe(lambda _update, _drops: self._wake.set())

    async def run(self) -> None:
        """Carry out erasure requests as they are confirmed, until cancelled."""
        clock = asyncio.get_running_loop().time
        again: list[Erasure] = []
        again_at: float | None = None
        while True:
            self._wake.clear()
            is_due = again_at is not None and clock() >= again_at
            try:
                new = await asyncio.to_thread(self._new_requests)
                due = [*again, *new] if is_due else new
                again += new
                if due:
                    await asyncio.to_thread(self._erase, due)
                again = new if is_due else again
            except Exception:  # noqa: BLE001 - a failure with images must not stop the node
                _log.exception("erased files could not be deleted; trying again in %g s", AGAIN_SECONDS)
            if is_due or again_at is None:
                again_at = clock() + AGAIN_SECONDS if again else None
            with suppress(TimeoutError):
                async with asyncio.timeout_at(again_at):
                    await self._wake.wait()

    def _new_requests(self) -> list[Erasure]:
        with self._chain.snapshot() as chain:
            found = self._chain.erasures.since(chain, self._known)
            waiting = {
                item for item in (*self._waiting, *found) if chain.place_of(item.erasure.batch) is None
            }
        new = []
        for item in (*(self._waiting - waiting), *found):
            with self._chain.snapshot() as chain:
                is_by_administrator = _is_by_administrator(chain, item.statement)
            if is_by_administrator:
                self._by_administrators.add(item.erasure)
            if is_by_administrator or item.erasure not in self._seen:  # other repetitions delete nothing more
                new.append(item.erasure)
        self._seen |= set(new) - {item.erasure for item in waiting}
        self._waiting = waiting
        self._known += len(found)
        return new

    def _erase(self, requests: Sequence[Erasure]) -> None:
        named: set[bytes] = set()
        for request in requests:
            with self._chain.snapshot() as chain:
                files = _files_of(chain, request)
            if files is None:
                named |= self._folders.digests()
                break
            named.update(files)
        ordered, deleted, attached = sorted(named), 0, self._folders.uploaded.attached
        attaching, affected, gone = attached.batches(), {request.batch for request in requests}, set[bytes]()
        thinned: set[bytes] = set()
        for start in range(0, len(ordered), FILES_PER_READ):
            with self._chain.snapshot() as chain:
                chunk = ordered[start : start + FILES_PER_READ]
                erased = [name for name in chunk if self._states.must_delete(chain, name)]
                affected |= batches_with(chain, erased if attaching else ())
                if self._folders.policy.is_mirror:
                    thinned |= batches_with(chain, self._folders.uploaded.among(erased))
            deleted += self._folders.erase(erased)
            gone.update(erased)
        for batch in attaching:
            with self._chain.snapshot() as chain:
                parts = parts_of(chain, self._groups, batch)
                due = None if affected.isdisjoint(parts) else DueDeletion.read(chain, parts)
            deleted += 0 if due is None else due.carry_out(attached)
            deleted += self._erase_attached(batch, gone)
        remote = self._folders.uploaded.remote
        if deleted and remote is not None:  # the bucket's own log says what became of them
            _log.info(
                "stopped serving erased files (%d in total); their removal from the bucket follows", deleted
            )
        elif deleted:
            _log.info("deleted erased files and reference copies (%d in total)", deleted)
        self._warn_of_emptied(thinned)

    def _warn_of_emptied(self, thinned: set[bytes]) -> None:
        with self._chain.snapshot() as chain:
            sets = {parts_of(chain, self._groups, part) for part in thinned}
        for parts in sets:
            if all(map(self._is_all_erased, parts)):
                _log.warning(
                    "an erasure has emptied the data set %s, so this mirror has deleted its images",
                    parts[0].hex(),
                )

    def _is_all_erased(self, part: bytes) -> bool:
        with self._chain.snapshot() as chain:
            files = _files_of(chain, Erasure(batch=part, record=None))
            return files is not None and all(self._states.must_delete(chain, name) for name in files)

    def _erase_attached(self, batch: bytes, erased: set[bytes]) -> int:
        attached, due = self._folders.uploaded.attached, []
        for digest in attached.images_among(batch, erased):
            with self._chain.snapshot() as chain:
                if deletes_image(chain, batch, digest, self._by_administrators):
                    due.append(digest)
        return attached.remove_files(batch, due) if due else 0


def _is_by_administrator(chain: ChainReader, statement: bytes) -> bool:
    if (place := chain.place_of(statement)) is None:
        return False
    return StateView(chain.reader).role(Role.ADMIN, chain.header_at(place)[1].author).holds_at(place.height)


def _files_of(chain: ChainReader, request: Erasure) -> list[bytes] | None:
    """Return the file hashes that an erasure request covers, or None if they are unknown because of pruning."""
    found = chain.statement(request.batch)
    if found is None:
        return None
    files = batch_files(found[1])
    return files if request.record is None else files[request.record : request.record + 1]
