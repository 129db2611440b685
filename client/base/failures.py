"""Classifies failed requests, to decide whether a transfer is retried, fails or is refused permanently.

The choice rests on the error's `code`, and never on its message. The codes that a node sends are listed in
`docs/routes.md`. The client adds its own codes for a request that no node has answered, and for a local file
that cannot be sent.
"""

from enum import StrEnum
from typing import Final

from .errors import ClientError, RefusedError, UnreachableError


class Failure(StrEnum):
    """The kinds of failure. Receipts store these values."""

    DROPPED = "dropped"
    """A connection was made and then broke. The request is repeated."""
    UNANSWERED = "unanswered"
    """The node is unreachable, or the connection stalled. Retried only if the node has answered before."""
    UNAVAILABLE = "unavailable"
    """The node cannot work now. The transfer has failed, and a later one may succeed."""
    REFUSED = "refused"
    """The node takes no files now, for example because its disk is full. The transfer has failed."""
    UNREADABLE = "unreadable"
    """The sender's own file is missing or has changed. The transfer has failed, but the other files are sent."""
    FILE_REFUSED = "file-refused"
    """The node refuses one file, and takes the others."""
    TOO_LARGE = "too-large"
    """The node or a proxy refuses a file for its size. Waiting does not help."""
    BLOCKED = "blocked"
    """A proxy's rule refuses the request. Waiting does not help."""
    NOT_TAKEN = "not-taken"
    """The node stores no such files. Waiting does not help."""
    ERASED = "erased"
    WITHDRAWN = "withdrawn"
    MISSING = "missing"
    """The node lacks the file, and would take it."""


_CODES: Final = {
    Failure.DROPPED: "connection-dropped",
    Failure.UNANSWERED: "no-connection bad-gateway request-timeout",
    Failure.UNAVAILABLE: "internal wrong-offset storage-unavailable object-unreadable final-blocks-lost",
    Failure.REFUSED: "object-quota object-folder token-required",
    Failure.UNREADABLE: "file-changed batch-rejected",
    Failure.TOO_LARGE: "oversized proxy-oversized",
    Failure.BLOCKED: "proxy-refused",
    Failure.NOT_TAKEN: "objects-disabled no-such-path method-not-allowed",
    Failure.ERASED: "erased",
    Failure.WITHDRAWN: "withdrawn",
    Failure.MISSING: "object-not-available",
}
_FAILURES: Final = {code: failure for failure, codes in _CODES.items() for code in codes.split()}

LINE_FAILURES: Final = frozenset({Failure.DROPPED, Failure.UNANSWERED})
"""The failures after which a request is repeated."""
FILE_REFUSALS: Final = frozenset({Failure.FILE_REFUSED, Failure.TOO_LARGE, Failure.ERASED, Failure.WITHDRAWN})
"""The failures that concern one file of a request, so that the others can still be sent."""
LASTING_REFUSALS: Final = frozenset({Failure.TOO_LARGE, Failure.BLOCKED})
"""The failures that persist until the settings of the node or of a proxy are changed."""


def failure_of(error: ClientError) -> Failure:
    """Return what an error means for a transfer. For a code that is not in the table, its class decides."""
    if (failure := _FAILURES.get(error.code or "")) is not None:
        return failure
    if isinstance(error, UnreachableError):
        return Failure.UNAVAILABLE
    return Failure.FILE_REFUSED if isinstance(error, RefusedError) else Failure.REFUSED


def is_line_failure(error: ClientError) -> bool:
    """Return whether an error is a connection failure that may be temporary."""
    return failure_of(error) in LINE_FAILURES


class FileChanged(ClientError):
    """A file that is to be uploaded is missing, or no longer has the hash that was signed."""

    code = "file-changed"
