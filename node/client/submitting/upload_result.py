"""Says what a submission delivered besides its statements: the image files, published labels and attachments.

Receipts have this result as the JSON object `objects`, whose keys and texts are released. Only this module interprets
that object. All other code asks an `UploadResult`.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass, replace
from enum import Enum
from typing import Any, Final, Self

from facechain.node.client.base.errors import ClientError, UnreachableError

KEPT_BACK: Final = "not asked for"
"""The reason in a receipt for files that the user chose not to upload."""
PRIVATE: Final = "a private batch"
NOT_PUBLISHED: Final = "the files are not published"

ATTACHMENTS_HELD: Final = "held"
TAKES_NO_ATTACHMENTS: Final = "this node takes none; it must store images, and be newer than release 0.8.0"
ONLY_LIST_HELD: Final = "only the file list was asked for"
LABELS_HELD: Final = "held"
LABELS_ERASED: Final = "not uploaded, because an image of the batch was erased"
LABELS_NOT_TAKEN: Final = "not uploaded, because this node takes no labels"
LABELS_REFUSED: Final = "not uploaded: "
"""Precedes the node's own message."""
_LASTING_REFUSAL: Final = re.compile(
    rf"^{LABELS_REFUSED}oversized:|with status (?!408)[34]\d\d by a server that is not a facechain node"
)


class UploadState(Enum):
    """What became of a batch's image files, or of its labels."""

    HELD = "held"
    """The node has them."""
    NONE_DUE = "none-due"
    """The batch publishes none, or they were erased."""
    WITHDRAWN = "withdrawn"
    """The node does not confirm them, and takes none now. Administrators can undo the withdrawal."""
    KEPT_BACK = "kept-back"
    """The upload was left out."""
    NOT_TAKEN = "not-taken"
    """The node accepts no such files."""
    FAILED = "failed"
    """The node lacks them, and another upload may succeed."""
    UNREADABLE = "unreadable"
    """The author's file is missing or changed."""
    UNKNOWN = "unknown"

    @property
    def is_delivered(self) -> bool:
        """Whether nobody depends on the author's copy."""
        return self in {UploadState.HELD, UploadState.NONE_DUE}


@dataclass(frozen=True, slots=True, kw_only=True)
class UploadResult:
    """The result of uploading a batch's image files and labels. The default is that of an upload that has not begun."""

    sent: int = 0
    """The number of the batch's files that the node has."""
    failed: int = 0
    """The number that it should have, and lacks."""
    skipped: str | None = None
    """Why files were not uploaded."""
    not_shared: int = 0
    """The number of uploaded files that are too large for nodes to pass on to each other."""
    references: int | None = None
    """For an unpublished batch, the number of thumbnails that the node has."""
    labels: str | None = None
    """`held`, or why the labels were not uploaded. None if that was not tried."""
    labels_failed: bool = False
    """Whether another upload of the labels may succeed."""
    attachments: str | None = None
    """`held`, or why the file list with its attachments, or the model, was not uploaded. None for a batch with neither."""
    attachments_failed: bool = False
    """Whether another upload of those may succeed."""
    transfer_error: str | None = None
    """Why files did not get through to the node. None if they did, even if the node then refused them."""
    transfer_advice: str | None = None

    def after(self, error: ClientError | None) -> Self:
        """Return this result with the error that ended an upload, if that is its first failed transfer."""
        if error is None or self.transfer_error is not None or not _is_failed_transfer(error):
            return self
        return replace(self, transfer_error=error.message, transfer_advice=error.advice)

    def failure(self) -> UnreachableError | None:
        """Return the error with which a command ends after a failed transfer."""
        if self.transfer_error is None:
            return None
        return UnreachableError(f"the upload failed: {self.transfer_error}", advice=self.transfer_advice)

    @classmethod
    def from_json(cls, objects: Mapping[str, Any]) -> Self:
        """Read the `objects` of a receipt of any release."""
        return cls(**{name: objects[name] for name in cls.__dataclass_fields__ if name in objects})

    def to_json(self) -> dict[str, Any]:
        """Return the receipt's `objects`, which has `sent` and every other field that is set."""
        content: dict[str, Any] = {"sent": self.sent}
        for name, field in self.__dataclass_fields__.items():
            if (value := getattr(self, name)) != field.default:
                content[name] = value
        return content

    @property
    def is_begun(self) -> bool:
        """Whether an upload was tried or deliberately left out."""
        return replace(self, attachments=None, attachments_failed=False) != UploadResult()

    @property
    def files_state(self) -> UploadState:
        """What became of the image files."""
        if self.failed:
            return UploadState.FAILED
        if self.skipped is None:
            return UploadState.HELD if self.sent else UploadState.UNKNOWN
        if self.skipped == KEPT_BACK:
            return UploadState.KEPT_BACK
        if self.skipped.startswith((PRIVATE, NOT_PUBLISHED)):
            return UploadState.NONE_DUE
        return UploadState.NOT_TAKEN

    @property
    def labels_state(self) -> UploadState:
        """What became of the labels, if the batch publishes any. A receipt does not say whether it does."""
        if self.labels is None:
            return UploadState.KEPT_BACK
        if self.labels_failed:
            return UploadState.FAILED
        if self.labels == LABELS_HELD:
            return UploadState.HELD
        if self.labels.startswith(LABELS_ERASED):
            return UploadState.NONE_DUE
        if self.labels.startswith(LABELS_REFUSED):  # only the node can tell whether they are still needed
            return UploadState.UNKNOWN
        if self.labels.startswith(LABELS_NOT_TAKEN):
            return UploadState.NOT_TAKEN
        return UploadState.UNREADABLE

    @property
    def lacks_attachments(self) -> bool:
        """Whether the node lacks the batch's file list, some attachments, or its published model."""
        return self.attachments not in {None, ATTACHMENTS_HELD}

    @property
    def is_refusal_lasting(self) -> bool:
        """Whether a limit of size or a proxy's rule refused the labels, which waiting does not cure."""
        return _LASTING_REFUSAL.search(self.labels or "") is not None

    @property
    def are_attachments_refused(self) -> bool:
        """Whether the node, a limit of size or a proxy's rule refused the attachments, which waiting does not cure."""
        reason = self.attachments or ""
        return reason.endswith(TAKES_NO_ATTACHMENTS) or _LASTING_REFUSAL.search(reason) is not None

    @property
    def needs_retry(self) -> bool:
        """Whether something is missing that the same node may accept later."""
        if self.transfer_error is not None:
            return True
        return self.attachments_failed or UploadState.FAILED in {self.files_state, self.labels_state}


def _is_failed_transfer(error: ClientError) -> bool:
    code = error.message.partition(":")[0]
    if isinstance(error, UnreachableError):
        return code != "storage-unavailable"  # the node got the file, and has no place for it
    return code in {"request-timeout", "internal", "wrong-offset"}
