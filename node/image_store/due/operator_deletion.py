"""Deletes this node's copies of what its operator has hidden with `--delete`.

The files stay hidden, so they are neither fetched again nor reported as lost. The deletion is repeated from time
to time, because a restore or an upload may bring them back. Calls block, so make them in an executor.
"""

from __future__ import annotations

import logging
import sys
from collections.abc import Collection, Iterable, Iterator
from typing import Final

from facechain.consensus.statement import Statement
from facechain.node.mempool.persistence import stored_statements

from .block_images import batch_files
from .contents import SetContents

FILES_PER_STEP: Final = 256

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
    for unshared in _unshared_images(contents, parts, mempool) if parts else ():
        if unshared and may_lack_blocks:
            _log.info("the images of deleted batches stay until this node has caught up with its peers")
            break
        deleted += folders.erase(unshared) if unshared else 0
        yield
    if deleted:
        _log.info(
            "deleted hidden files, which frees %.1f MiB", max(before - folders.uploaded.size_bytes, 0) / 2**20
        )


def _unshared_images(
    contents: SetContents, parts: set[bytes], mempool: Iterable[Statement]
) -> Iterator[Collection[bytes]]:
    """Yield the stored images that only `parts` register, a few or none in each step."""
    with contents.rule() as rule:  # after a rollback, a batch may be stored that the mempool cannot take yet
        rows = stored_statements(rule.chain.reader)
        saved = [item for _, item in rows if rule.chain.place_of(item.id) is None]
    waiting = set[bytes]()
    for statement in {item.id: item for item in (*mempool, *saved)}.values():
        if statement.id not in parts:
            waiting.update(batch_files(statement))
            yield ()
    for part in parts:
        with contents.rule() as rule:
            found = rule.chain.statement(part)
        images = [] if found is None else batch_files(found[1])
        for start in range(0, len(images), FILES_PER_STEP):
            stored = contents.folders.among(images[start : start + FILES_PER_STEP]) - waiting
            with contents.rule() as rule:
                sets = {digest: rule.sets_registering(digest, limit=sys.maxsize) for digest in stored}
            yield [digest for digest in stored if parts.issuperset(sets[digest])]
