"""Says what a submission delivered besides its statements: the image files, published labels and attachments.

Receipts have this result as the JSON object `objects`, whose keys and texts are released. Only this module interprets
that object. All other code asks an `UploadResult`.
"""

import re
from collections.abc import Mapping
from dataclasses import dataclass, replace
from enum import Enum
from typing import Any, Final, Self

from facechain.client.base.errors import CheckFailedError, ClientError, RefusedError, UnreachableError
from facechain.client.base.failures import LASTING_REFUSALS, LINE_FAILURES, Failure, failure_of
from facechain.consensus.base.exit_codes import advice_of
from facechain.consensus.base.short_repr import short_repr

KEPT_BACK: Final = "not asked for"
"""The reason in a receipt for files that the user chose not to upload."""
PRIVATE: Final = "a private batch"
NOT_PUBLISHED: Final = "the files are not published"
PUBLISHED_EARLIER: Final = f"{NOT_PUBLISHED} by this submission, but their earlier registration is public"

ATTACHMENTS_HELD: Final = "held"
TAKES_NO_ATTACHMENTS: Final = "this node takes none; it must store images"
ONLY_LIST_HELD: Final = "only the file list was asked for"
LABELS_HELD: Final = "held"
LABELS_ERASED: Final = "not uploaded, because an image of the batch was erased"
LABELS_NOT_TAKEN: Final = "not uploaded, because this node takes no labels"
LABELS_REFUSED: Final = "not uploaded: "
"""Precedes the node's own message."""
_OLD_SENTENCES: Final = {
    f"^{LABELS_NOT_TAKEN}|{TAKES_NO_ATTACHMENTS}": Failure.NOT_TAKEN,
    f"^{LABELS_REFUSED}oversized:": Failure.TOO_LARGE,
    r"with status (?!408)[34]\d\d by a server that is not a facechain node": Failure.BLOCKED,
    "is missing or changed": Failure.UNREADABLE,
}
"""The failures that some stored receipts state only in a sentence."""
_NOT_DUE: Final = frozenset({Failure.NOT_TAKEN, Failure.ERASED, Failure.WITHDRAWN})
"""The failures that mean the node is not supposed to have the files. The command still succeeds."""
_ERRORS: Final = {
    Failure.REFUSED: RefusedError,
    Failure.FILE_REFUSED: RefusedError,
    Failure.TOO_LARGE: RefusedError,
    Failure.UNREADABLE: CheckFailedError,
}
"""The error class that a command raises for each failure. The default is `UnreachableError`."""


class UploadState(Enum):
    """The upload status of a batch's image files, or of its labels."""

    HELD = "held"
    """The node has the files."""
    NONE_DUE = "none-due"
    """The batch does not publish any such files, or they were erased."""
    WITHDRAWN = "withdrawn"
    """The files are withdrawn, so the node neither confirms that it has them nor accepts them.

    Administrators can undo the withdrawal.
    """
    KEPT_BACK = "kept-back"
    """The upload was skipped."""
    NOT_TAKEN = "not-taken"
    """The node does not accept files of this kind."""
    FAILED = "failed"
    """The node does not have the files, but another upload may succeed."""
    UNREADABLE = "unreadable"
    """The author's file is missing or has changed."""
    UNKNOWN = "unknown"

    @property
    def is_delivered(self) -> bool:
        """Whether the node has the files or none are needed, so that nobody depends on the author's copy."""
        return self in {UploadState.HELD, UploadState.NONE_DUE}


@short_repr("sent", "failed", "skipped", "labels", "attachments", "transfer_error")
@dataclass(frozen=True, slots=True, kw_only=True)
class UploadResult:
    """The result of uploading a batch's image files and labels. The defaults mean that no upload has started."""

    sent: int = 0
    """The number of the batch's files that the node has."""
    failed: int = 0
    """The number of files that the node should have but does not."""
    skipped: str | None = None
    """Why files were not uploaded."""
    not_shared: int = 0
    """The number of uploaded files that are too large for nodes to pass on to each other."""
    references: int | None = None
    """For an unpublished batch, the number of thumbnails that the node has."""
    labels: str | None = None
    """`held` if the node has the labels, or else why they were not uploaded. None if no upload was tried."""
    labels_failed: bool = False
    """Whether the upload of the labels failed, and another attempt may succeed."""
    attachments: str | None = None
    """The upload status of the file list and attachments, or of the published model.

    It is `held` if the node has them, and otherwise the reason why they were not uploaded. It is None if the
    batch has neither a file list nor a published model.
    """
    attachments_failed: bool = False
    """Whether the upload of the attachments or the model failed, and another attempt may succeed."""
    transfer_error: str | None = None
    """Why files that the node should have were not uploaded, or None if all were."""
    transfer_advice: str | None = None
    transfer_failure: Failure | None = None
    """The kind of failure behind `transfer_error`, such as `unavailable` or `unreadable`."""
    labels_failure: Failure | None = None
    """The kind of failure behind `labels`, if their upload was tried and failed."""
    attachments_failure: Failure | None = None
    """The kind of failure behind `attachments`, if their upload was tried and failed."""

    def after(self, error: ClientError | None) -> Self:
        """Return this result with an upload error recorded.

        The first error is kept, except that a connection failure replaces an earlier error of another kind.
        """
        if error is None or (failure := failure_of(error)) in _NOT_DUE:
            return self
        if self.transfer_error is not None and (self.is_line_down or failure not in LINE_FAILURES):
            return self
        return replace(
            self, transfer_error=error.message, transfer_advice=advice_of(error), transfer_failure=failure
        )

    def with_refusals_as_failure(self) -> Self:
        """Return this result with an upload error recorded if the node lacks files that it has refused."""
        if not self.failed:
            return self
        return self.after(RefusedError(f"the node refused {self.failed:,} of the files: {self.skipped}"))

    def failure(self) -> ClientError | None:
        """Return the error that a command should exit with after a failed upload, or None if there is none."""
        if self.transfer_error is None:
            return None
        kind = _ERRORS.get(self.transfer_failure or Failure.UNAVAILABLE, UnreachableError)
        return kind(f"the upload failed: {self.transfer_error}", advice=self.transfer_advice)

    @classmethod
    def from_json(cls, objects: Mapping[str, Any]) -> Self:
        """Parse the `objects` field of a receipt written by any release."""
        values = {name: objects[name] for name in cls.__dataclass_fields__ if name in objects}
        known = {failure.value: failure for failure in Failure}
        for name in ("transfer", "labels", "attachments"):
            text = values.get(name) or ""
            stated = (failure for pattern, failure in _OLD_SENTENCES.items() if re.search(pattern, text))
            values[f"{name}_failure"] = known.get(values.get(f"{name}_failure", "")) or next(stated, None)
        return cls(**values)

    def to_json(self) -> dict[str, Any]:
        """Return the receipt's `objects` field, which contains `sent` and every other field that is set."""
        content: dict[str, Any] = {"sent": self.sent}
        for name, field in self.__dataclass_fields__.items():
            if (value := getattr(self, name)) != field.default:
                content[name] = value.value if isinstance(value, Failure) else value
        return content

    @property
    def is_begun(self) -> bool:
        """Whether an upload was tried or deliberately skipped."""
        return (
            replace(self, attachments=None, attachments_failed=False, attachments_failure=None)
            != UploadResult()
        )

    @property
    def is_line_down(self) -> bool:
        """Whether the connection to the node failed, so that there is no point in trying further files."""
        return self.transfer_failure in LINE_FAILURES

    @property
    def files_state(self) -> UploadState:
        """The upload status of the image files."""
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
        """The upload status of the labels.

        This is meaningful only if the batch publishes labels. The receipt does not record whether it does.
        """
        if self.labels is None:
            return UploadState.KEPT_BACK
        if self.labels_failed:
            return UploadState.FAILED
        if self.labels == LABELS_HELD:
            return UploadState.HELD
        if self.labels.startswith(LABELS_ERASED):
            return UploadState.NONE_DUE
        if self.labels_failure is Failure.NOT_TAKEN:
            return UploadState.NOT_TAKEN
        if self.labels_failure is Failure.UNREADABLE:
            return UploadState.UNREADABLE
        return UploadState.UNKNOWN  # only the node can tell whether they are still needed

    @property
    def lacks_attachments(self) -> bool:
        """Whether the node is missing the batch's file list, some attachments, or its published model."""
        return self.attachments not in {None, ATTACHMENTS_HELD}

    @property
    def is_refusal_lasting(self) -> bool:
        """Whether the labels were refused because of a size limit or a proxy's rule, so waiting will not help."""
        return self.labels_failure in LASTING_REFUSALS

    @property
    def are_attachments_refused(self) -> bool:
        """Whether the attachments were refused for a reason that waiting will not fix.

        The cause is a size limit, a proxy's rule, or a node that does not accept attachments.
        """
        return self.attachments_failure in {Failure.NOT_TAKEN, *LASTING_REFUSALS}

    @property
    def needs_retry(self) -> bool:
        """Whether something is missing that the same node may accept later."""
        if self.transfer_error is not None:
            return True
        return self.attachments_failed or UploadState.FAILED in {self.files_state, self.labels_state}
