"""Applies `FileRule` to the images that HTTP and the wire read from the storage."""

from collections.abc import Collection, Iterator
from contextlib import contextmanager
from pathlib import Path

from facechain.node.chain.active_chain import ActiveChain
from facechain.node.image_store.storage.combined_store import ImageFolders
from facechain.node.image_store.storage.operator_hidden import HiddenImages
from facechain.node.index.batch_groups import GroupIndex
from facechain.node.keys.image_encryption import MAGIC, is_encrypted_image
from facechain.node.proofs.file_serving_status import FileStates

from .file_rule import NO_UPLOADS, FileRule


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
        self._states, self._groups = FileStates(), GroupIndex()

    def __contains__(self, digest: bytes) -> bool:
        return bool(self.among((digest,)))

    def is_hidden_by_operator(self, digest: bytes) -> bool:
        """Return whether the operator has hidden this file or its batch."""
        return bool(self.by_operator((digest,)))

    def among(self, digests: Collection[bytes]) -> set[bytes]:
        """Return those of the file hashes `digests` whose files this node must not serve."""
        with self._rule(digests) as rule:
            return {digest for digest in digests if not rule.serves(digest)}

    def by_operator(self, digests: Collection[bytes]) -> set[bytes]:
        """Return those of the file hashes `digests` that the operator has hidden, singly or with their batch."""
        if not self.statements.ids():
            return super().by_operator(digests)
        with self._rule(digests) as rule:
            return set(filter(rule.hides, digests))

    @contextmanager
    def _rule(self, digests: Collection[bytes]) -> Iterator[FileRule]:
        with self._chain.snapshot() as chain:
            yield FileRule(
                chain=chain,
                states=self._states,
                groups=self._groups,
                uploads=NO_UPLOADS,
                hidden_ids=self.statements.ids(),
                has_marker=super().by_operator(digests).__contains__,
                is_plain=self._is_plain,
            )

    def _is_plain(self, digest: bytes) -> bool:
        """Return whether this node has an unencrypted copy of the file with this hash.

        That is possible even for a private file. Another author may have registered it publicly and uploaded
        it, before this node learned of the older, private registration.
        """
        head = None if self._held is None else self._held.get(digest, size=len(MAGIC))
        return head is not None and not is_encrypted_image(head)
