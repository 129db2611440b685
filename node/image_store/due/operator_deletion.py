"""Deletes this node's copies of what its operator has hidden with `--delete`.

The files stay hidden, so they are neither fetched again nor reported as lost. The deletion is repeated from time
to time, because a restore or an upload may bring them back. Calls block, so make them in an executor.
"""

import logging
from collections.abc import Generator, Iterable, Iterator
from itertools import chain, islice
from typing import Final

from facechain.consensus.statement import Statement
from facechain.node.mempool.persistence import stored_statements

from .block_images import batch_files
from .contents import SetContents

FILES_PER_STEP: Final = 256
ROWS_PER_STEP: Final = 16

_log = logging.getLogger(__name__)


def delete_marked(
    contents: SetContents, *, mempool: Iterable[Statement] = (), may_lack_blocks: bool = False
) -> Iterator[None]:
    """Delete the marked files and batches in short steps.

    A batch's image stays while an unmarked batch has it too, on the chain or in the `mempool`. Read the mempool before
    the call, so that a batch which is mined in between is not missed. All images of batches stay if the node
    `may_lack_blocks`, because those blocks may have such a batch.
    """
    folders, attached = contents.folders, contents.folders.uploaded.attached
    marked, before = folders.hidden.to_delete(), folders.uploaded.size_bytes
    files, parts = set(filter(folders.hidden.has_marker, marked)), marked & folders.hidden.statements.ids()
    deleted = folders.erase(files) if files else 0
    for batch in attached.batches() if marked else ():
        if batch in parts:
            deleted += attached.remove((batch,))
        elif here := [
            item for item in files if attached.size_of(batch, item) or attached.unfinished_bytes(batch, item)
        ]:
            deleted += attached.remove_files(batch, here)
        yield
    waiting, kept_by = None, set[bytes]()
    for unshared in _unshared_images(contents, parts):
        if unshared and may_lack_blocks:
            _log.info("keeping the images of deleted batches until this node has caught up with its peers")
            break
        if unshared:
            if waiting is None:
                waiting = yield from _waiting_images(contents, parts, mempool)
            kept_by.update(waiting[digest] for digest in unshared if digest in waiting)
            with contents.rule() as rule:  # blocks may have come while the mempool was read
                due = [item for item in unshared if item not in waiting and rule.is_only_in(item, parts)]
            deleted += folders.erase(due)
        yield
    if kept_by:
        _log.info(
            "keeping images of deleted batches, because the pending batch %s also contains them",
            min(kept_by).hex(),
        )
    if deleted and folders.uploaded.remote is not None:  # the bucket's own log says what became of them
        _log.info("queued hidden files for removal from the bucket (%d in total)", deleted)
    elif deleted:
        _log.info(
            "deleted hidden files, freeing %.1f MiB", max(before - folders.uploaded.size_bytes, 0) / 2**20
        )


def _unshared_images(contents: SetContents, parts: set[bytes]) -> Iterator[list[bytes]]:
    """Yield the stored images that only `parts` register on the chain, a few or none in each step."""
    for part in parts:
        with contents.rule() as rule:
            found = rule.chain.statement(part)
        images = [] if found is None else batch_files(found[1])
        for start in range(0, len(images), FILES_PER_STEP):
            stored = contents.folders.among(images[start : start + FILES_PER_STEP])
            with contents.rule() as rule:
                unshared = [digest for digest in stored if rule.is_only_in(digest, parts)]
            yield unshared


def _waiting_images(
    contents: SetContents, parts: set[bytes], mempool: Iterable[Statement]
) -> Generator[None, None, dict[bytes, bytes]]:
    """Return the id of a waiting batch, other than `parts`, for each image that such a batch has."""
    found: dict[bytes, bytes] = {}
    for statement in chain(mempool, _stored_mempool(contents)):
        if statement.id not in parts:
            found |= dict.fromkeys(batch_files(statement), statement.id)
        yield
    return found


def _stored_mempool(contents: SetContents) -> Iterator[Statement]:
    """Yield the mempool's rows. After a rollback they may have a batch that the mempool cannot take yet."""
    start = b""
    while True:
        with contents.rule() as rule:
            page = list(islice(stored_statements(rule.chain.reader, start), ROWS_PER_STEP))
        if not page:
            return
        yield from (statement for _, statement in page)
        start = page[-1][0] + b"\0"
