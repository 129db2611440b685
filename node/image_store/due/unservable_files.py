"""Determines which files a node must not serve: those hidden by its operator or restricted by the chain."""

from __future__ import annotations

from collections.abc import Collection
from pathlib import Path

from facechain.consensus.withhold_or_erase_requests import FileState
from facechain.node.chain.active_chain import ActiveChain
from facechain.node.image_store.storage.combined_store import ImageFolders
from facechain.node.image_store.storage.operator_hidden import HiddenImages
from facechain.node.keys.image_encryption import MAGIC, is_encrypted_image
from facechain.node.proofs.file_serving_status import FileStates


class WithheldFiles(HiddenImages):
    """The set of image files that this node must not serve.

    It contains the files that the operator has hidden, singly or with their batch, and those that the chain marks as
    erased, withdrawn or never to be served. It also contains private files of which this node has an unencrypted copy.
    As with an erasure, a hidden batch does not affect the files that another key registered first.

    The methods block while they read the store, so call them in an executor.
    """

    def __init__(
        self, chain: ActiveChain, folder: Path | None = None, *, held: ImageFolders | None = None
    ) -> None:
        """Set up the check for which files must not be served.

        `folder` contains a marker file for each image that the operator has hidden. `held` is this node's
        storage of image files. It is read to check that private files are encrypted.
        """
        super().__init__(folder)
        self._chain = chain
        self._held = held
        self._states = FileStates()

    def __contains__(self, digest: bytes) -> bool:
        return super().__contains__(digest) or bool(self._by_chain((digest,)))

    def is_hidden_by_operator(self, digest: bytes) -> bool:
        """Return whether the operator has hidden this file or its batch."""
        return super().is_hidden_by_operator(digest) or bool(self._in_hidden_batches((digest,)))

    def among(self, digests: Collection[bytes]) -> set[bytes]:
        """Return those of the file hashes `digests` whose files this node must not serve."""
        return super().among(digests) | self._by_chain(digests)

    def by_operator(self, digests: Collection[bytes]) -> set[bytes]:
        """Return those of the file hashes `digests` that the operator has hidden, singly or with their batch."""
        return super().by_operator(digests) | self._in_hidden_batches(digests)

    def _in_hidden_batches(self, digests: Collection[bytes]) -> set[bytes]:
        if not (hidden := self.statements.ids()):
            return set()
        with self._chain.snapshot() as chain:
            return {
                digest
                for digest in digests
                if not hidden.isdisjoint(self._states.deciding_batches(chain, digest))
            }

    def _by_chain(self, digests: Collection[bytes]) -> set[bytes]:
        with self._chain.snapshot() as chain:
            states = [(digest, self._states.state(chain, digest)) for digest in digests]
        return {
            digest
            for digest, state in states
            if state is not None
            and (state.is_withheld or (state is FileState.PRIVATE and self._is_plain(digest)))
        }

    def _is_plain(self, digest: bytes) -> bool:
        """Return whether this node has an unencrypted copy of the file with this hash.

        That is possible even for a private file. Another author may have registered it publicly and uploaded
        it, before this node learned of the older, private registration.
        """
        head = None if self._held is None else self._held.get(digest, size=len(MAGIC))
        return head is not None and not is_encrypted_image(head)
