"""Tells the errors of S3 apart, for the node, `produce` and `anonymize` alike.

The types of s3fs's exceptions are not enough for that: a missing bucket looks like a missing file, and an archived
file like a wrong password. So the rule reads the server's own error code, which botocore attaches.
"""

import errno
import re
from enum import Enum, auto
from http import HTTPStatus
from typing import Any, Final

CHECKSUM_SETTING: Final = "AWS_REQUEST_CHECKSUM_CALCULATION=when_required"


class S3Trouble(Enum):
    """What a failed request means."""

    MISSING = auto()
    """The bucket does not have the object."""
    NO_BUCKET = auto()
    ARCHIVED = auto()
    """The object must be restored before it can be read. Other objects are not affected."""
    FORBIDDEN = auto()
    """A policy, a lock or an encryption key forbids this request. Others may be allowed."""
    REJECTED = auto()
    """The server does not accept this request, for another reason that waiting does not change."""
    CHECKSUM = auto()
    """The provider does not accept the checksums that botocore sends with an upload."""
    DAMAGED = auto()
    """The object does not match the checksum that the server has stored for it."""
    CREDENTIALS = auto()
    """The credentials are missing, wrong or expired, so no request can succeed."""
    THROTTLED = auto()
    """The server asks for fewer requests. Try again shortly."""
    FAULTY = auto()
    """The request keeps failing, although the server answers others."""
    OUTAGE = auto()


class S3Error(OSError):
    """A request to S3 has failed. `strerror` has the cause and the advice, and `filename` has the URL."""

    trouble: S3Trouble


class NoSuchKeyError(S3Error, FileNotFoundError):
    """The S3 bucket exists, but does not have the requested file."""


class _NoSuchBucketError(S3Error, FileNotFoundError):
    pass


class _RefusalError(S3Error, PermissionError):
    pass


class _FailureError(S3Error, ConnectionError):
    pass


_CODES: Final = {
    S3Trouble.MISSING: "NoSuchKey",
    S3Trouble.NO_BUCKET: "NoSuchBucket",
    S3Trouble.ARCHIVED: "InvalidObjectState",
    S3Trouble.CREDENTIALS: "ExpiredToken InvalidAccessKeyId InvalidToken SignatureDoesNotMatch TokenRefreshRequired",
    S3Trouble.THROTTLED: "RequestLimitExceeded SlowDown SlowDownRead SlowDownWrite Throttling ThrottlingException "
    "TooManyRequests KMS.ThrottlingException",
    S3Trouble.OUTAGE: "RequestTimeout",
}
_BY_CODE: Final = {code: trouble for trouble, codes in _CODES.items() for code in codes.split()}
_BY_STATUS: Final[dict[int, S3Trouble]] = {
    HTTPStatus.UNAUTHORIZED: S3Trouble.CREDENTIALS,
    HTTPStatus.FORBIDDEN: S3Trouble.FORBIDDEN,
    HTTPStatus.NOT_FOUND: S3Trouble.NO_BUCKET,
    HTTPStatus.REQUEST_TIMEOUT: S3Trouble.OUTAGE,
    HTTPStatus.TOO_MANY_REQUESTS: S3Trouble.THROTTLED,
    HTTPStatus.NOT_IMPLEMENTED: S3Trouble.REJECTED,
}
_CHECKSUM_REFUSAL: Final = re.compile(
    r"checksum|chunked|trailer|NotImplemented|ContentSHA256Mismatch|MissingContentLength|(Bad|Invalid)Digest",
    re.IGNORECASE,
)
"""Matches the code or message with which a provider refuses an upload's checksum. No two of them use the same."""

_REFUSED: Final = "S3 refused the request ({}); "
_FAILED: Final = "The request to S3 failed ({}); "
_ERRORS: Final[dict[S3Trouble, tuple[type[S3Error], str]]] = {
    S3Trouble.MISSING: (NoSuchKeyError, "No such bucket or object"),
    S3Trouble.NO_BUCKET: (_NoSuchBucketError, "No such bucket or object"),
    S3Trouble.ARCHIVED: (_RefusalError, "The object is archived ({}); restore it in S3 first"),
    S3Trouble.FORBIDDEN: (_RefusalError, _REFUSED + "check the permissions of the credentials"),
    S3Trouble.REJECTED: (
        _FailureError,
        _REFUSED + "check the settings of the bucket and the AWS_* variables",
    ),
    S3Trouble.CHECKSUM: (
        _FailureError,
        _REFUSED + f"if your provider does not support upload checksums, set {CHECKSUM_SETTING}",
    ),
    S3Trouble.DAMAGED: (
        _FailureError,
        (
            "The object is damaged ({}); upload it again, or if your provider sends wrong checksums, "
            "set AWS_RESPONSE_CHECKSUM_VALIDATION=when_required"
        ),
    ),
    S3Trouble.CREDENTIALS: (_RefusalError, "S3 needs valid credentials ({}); check or renew the credentials"),
    S3Trouble.THROTTLED: (_FailureError, "S3 keeps asking for fewer requests ({}); try again later"),
    S3Trouble.FAULTY: (_FailureError, "S3 keeps failing for this object ({}); try again later"),
    S3Trouble.OUTAGE: (_FailureError, _FAILED + "check the server and the AWS_* variables, and try again"),
}


def trouble_of(error: BaseException) -> S3Trouble:
    """Return what an exception of s3fs, botocore or aiohttp means.

    One error cannot show whether the server works otherwise, so the result is never `FAULTY`.
    """
    from botocore.exceptions import FlexibleChecksumError, NoCredentialsError, PartialCredentialsError

    if isinstance(error, FlexibleChecksumError):
        return S3Trouble.DAMAGED
    if isinstance(error, NoCredentialsError | PartialCredentialsError):
        return S3Trouble.CREDENTIALS
    if (trouble := _BY_CODE.get(code_of(error))) is not None:
        return trouble
    status = status_of(error)
    if status in _BY_STATUS:
        trouble = _BY_STATUS[status]
    else:
        is_rejected = HTTPStatus.MULTIPLE_CHOICES <= status < HTTPStatus.INTERNAL_SERVER_ERROR
        trouble = S3Trouble.REJECTED if is_rejected else S3Trouble.OUTAGE
    is_upload = getattr(error.__cause__, "operation_name", None) == "PutObject"
    if trouble is S3Trouble.REJECTED and is_upload and _CHECKSUM_REFUSAL.search(_cause_of(error)):
        return S3Trouble.CHECKSUM
    return trouble


def is_broken_answer(error: BaseException) -> bool:
    """Return whether an answer began to arrive, and then broke off or was garbled. botocore does not repeat these."""
    from aiobotocore.response import AioReadTimeoutError
    from botocore.exceptions import FlexibleChecksumError, IncompleteReadError, ResponseStreamingError
    from botocore.parsers import ResponseParserError
    from s3fs.core import ClientPayloadError

    return isinstance(
        error,
        AioReadTimeoutError
        | ClientPayloadError
        | FlexibleChecksumError
        | IncompleteReadError
        | ResponseParserError
        | ResponseStreamingError,
    )


def s3_error(trouble: S3Trouble, cause: BaseException, url: str) -> S3Error:
    """Return our own error for a failed request to `url`."""
    kind, text = _ERRORS[trouble]
    number = errno.ENOENT if issubclass(kind, FileNotFoundError) else None
    error = kind(number, text.format(_cause_of(cause)), url)
    error.trouble = trouble
    return error


def code_of(error: BaseException) -> str:
    """Return the S3 error code behind an exception of s3fs, or an empty text if the server sent none."""
    return str(_response_of(error).get("Error", {}).get("Code") or "")


def status_of(error: BaseException) -> int:
    """Return the HTTP status behind an exception of s3fs, or 0 if the server sent none."""
    return int(_response_of(error).get("ResponseMetadata", {}).get("HTTPStatusCode", 0))


def _cause_of(error: BaseException) -> str:
    if not (code := code_of(error)):
        return str(error) or type(error).__name__
    message = _response_of(error)["Error"].get("Message")
    return f"{code}: {message}" if message and message != code else code


def _response_of(error: BaseException) -> dict[str, Any]:
    response = getattr(error.__cause__, "response", None)
    return response if isinstance(response, dict) else {}
