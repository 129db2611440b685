"""Defines the options that all checks of an audit share, and how the caller follows the audit while it runs."""

from collections.abc import Callable
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from pathlib import Path

    from facechain.client.auditing.image.bulk_audit import Audited
    from facechain.client.auditing.image.regenerator import RegenerationPolicy
    from facechain.client.auditing.trust.node_and_network import NodeAndNetwork
    from facechain.consensus.audit.batch_evidence import RegisteredBatch
    from facechain.media.dataset.reader import Contents

    from .results import BatchAudit


class AuditListener:
    """Gets the results of an audit as they arise. This class passes them to the callbacks of the Python client."""

    sums_up_plain_folders = True
    """Whether a folder that has only image files is a data set, whose batches are looked up.

    Otherwise it is a list of the images that `submit` would take from it, so no symbolic link is followed.
    """

    def __init__(
        self,
        on_image: Callable[[Audited], object] | None = None,
        on_progress: Callable[[str, int, int], object] | None = None,
    ) -> None:
        self._on_image = on_image
        self.on_progress = on_progress

    @property
    def needs_every_image(self) -> bool:
        """Whether the method `image` must be called for every image.

        If False, the audit may skip calls. When several images of a part pass with the same result, it may
        report only the first of them.
        """
        return self._on_image is not None or type(self).image is not AuditListener.image

    def proof(self, batch: RegisteredBatch, name: str) -> None:
        """Note that the file `name` is a valid proof of `batch`."""

    def start(self, contents: Contents, *, is_plain: bool) -> None:
        """Note that the following images are those of `contents`, which may be a plain folder of image files."""

    def has_result(self, name: str, read: Callable[[], bytes]) -> bool:
        """Return whether an image of a plain folder, whose bytes `read` gives, need not be audited.

        Another thread calls this.
        """
        return False

    def image(self, item: Audited, *, is_loose_file: bool = False) -> None:
        """Take the result for one image. A loose file is in no batch folder, shard or table."""
        if self._on_image is not None:
            self._on_image(item)

    def progress(self, done: int, total: int) -> None:
        """Take the number of finished images."""
        if self.on_progress is not None:
            self.on_progress("audit", min(done, total), total)

    def batch(self, found: BatchAudit) -> None:
        """Take the result for a batch folder, after those of its images."""

    def other_batch(self, text: str) -> None:
        """Receive the message that a data set is not the batch that the user's link names.

        This is called before any result is reported.
        """

    def note(self, text: str) -> None:
        """Take a message for the user."""


@dataclass(frozen=True, slots=True, kw_only=True)
class AuditOptions:
    """What the checks of batches and of loose images need to know."""

    trust: NodeAndNetwork
    policy: RegenerationPolicy
    subset: bool = False
    """Whether images may be missing or moved."""
    headers: Path | None = None
    """A file of block headers, on whose chain the proof files must be."""
    listener: AuditListener = field(default_factory=AuditListener)
