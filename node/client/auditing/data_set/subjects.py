"""Decides whether the subject of an audit is one image or a whole batch.

1. An existing path is a file or a data set, even if its name looks like a hash.
2. A link, the start of an id, and the id of a batch that was fetched here can only mean a batch (`names_batch`).
3. Any other hash is first looked up as an image, and then as the id of a batch (`BatchIds`).
"""

from __future__ import annotations

import os
from collections.abc import Callable
from contextlib import suppress
from typing import TYPE_CHECKING, Final

from facechain.media.dataset.link import is_web_address
from facechain.node.client.base.errors import NotFoundError
from facechain.node.client.base.hash_parsing import hash_unless_file, parse_short_id

if TYPE_CHECKING:
    from facechain.consensus.audit.batch_evidence import RegisteredBatch
    from facechain.node.client.auditing.image.audit import Audit
    from facechain.node.settings.data_dir import DataDir

    from .auditor import Auditor

IDS_MAX: Final = 256
"""In a longer list, unknown hashes are not tried as the ids of batches, which takes further requests for each."""


def names_batch(subject: str, data_dir: DataDir, trusted_network: Callable[[], bytes | None]) -> bool:
    """Return whether a subject can only mean a batch. This asks no node."""
    from facechain.node.client.auditing.trust.fetched_batches import FetchedBatches

    if (digest := hash_unless_file(subject)) is None:
        return (is_web_address(subject) or bool(parse_short_id(subject))) and not os.path.lexists(subject)
    if not data_dir.fetched.is_dir():
        return False
    return bool(FetchedBatches(data_dir.fetched).find(digest, trusted_network()))


def may_be_batch(audit: Audit, *, list_length: int = 1) -> bool:
    """Return whether a subject that was audited as an image is to be tried as the id of a batch."""
    return audit.image is None and not audit.claims and list_length <= IDS_MAX


class BatchIds:
    """Asks a node whether hashes are the ids of batches, once for each."""

    def __init__(self) -> None:
        self._batches: dict[bytes, RegisteredBatch | None] = {}

    async def find(self, auditor: Auditor, digest: bytes) -> RegisteredBatch | None:
        """Return the batch with this id, or None. If the node has pruned it, the first call raises `BatchPruned`."""
        if digest not in self._batches:
            self._batches[digest] = None
            with suppress(NotFoundError):
                self._batches[digest] = await auditor.read_batch(digest)
        return self._batches[digest]
