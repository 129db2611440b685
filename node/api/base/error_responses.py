"""Defines `ApiProblem`, the exception behind every error response of the API, and its JSON form (RFC 9457).

If a request breaks a consensus rule, the response has that rule's own error code, such as `bad-sequence`.
"""

from collections.abc import Mapping
from http import HTTPStatus
from types import MappingProxyType
from typing import Any, Final

from aiohttp import web

from facechain.consensus.base.errors import ConsensusError, DecodeError, RuleViolation
from facechain.media.pixels.pixel_hashing import ImageRejected
from facechain.node.mempool import MempoolFull, MempoolRefusal, SequenceGap, SequenceTaken

from .limits import RETRY_AFTER_SECONDS

RULE_STATUS: Final[Mapping[str, int]] = MappingProxyType(
    {
        "unauthorized-author": 403,
        "unauthorized-producer": 403,
        "bad-sequence": 409,
        "duplicate-approval": 409,
        "oversized": 413,
    }
)
"""HTTP status for the violation of each consensus rule. Rules that are not listed give 422."""


PROBLEM_MEDIA_TYPE: Final = "application/problem+json"
"""Media type of the API's JSON error responses, which follow RFC 9457 ("Problem Details")."""

STATEMENT_NOT_FOUND: Final = "statement-not-found"


class ApiProblem(Exception):
    """An error that the server returns to the client as a JSON response with an HTTP status."""

    def __init__(
        self,
        status: int,
        code: str,
        message: str,
        *,
        expected: object = None,
        got: object = None,
        headers: Mapping[str, str] | None = None,
        more: Mapping[str, object] | None = None,
    ) -> None:
        super().__init__(status, code, message)
        self.status = status
        self.code = code
        self.message = message
        self.expected = expected
        self.got = got
        self.headers = dict(headers or {})
        self.more = dict(more or {})
        """Additional fields for the response's `error` object."""

    def error(self) -> dict[str, Any]:
        """Return the response's `error` object: `code`, `message`, `expected`, `got` and any additional fields."""
        return {
            "code": self.code,
            "message": self.message,
            "expected": _plain(self.expected),
            "got": _plain(self.got),
            **self.more,
        }

    def response(self) -> web.Response:
        """Return the error as an `application/problem+json` HTTP response."""
        problem = {
            "title": HTTPStatus(self.status).phrase,
            "status": self.status,
            "detail": self.message,
            "error": self.error(),
        }
        return web.json_response(
            problem, status=self.status, headers=self.headers, content_type=PROBLEM_MEDIA_TYPE
        )


def _plain(value: object) -> object:
    if value is None or isinstance(value, int | float | str):
        return value
    return value.hex() if isinstance(value, bytes) else str(value)


def bad_request(what: str, *, expected: object, got: object) -> ApiProblem:
    """Return the 400 error for an invalid parameter or request body, which `what` names."""
    message = f"invalid {what}: it must be {expected}, not {str(got) or 'empty'}"
    return ApiProblem(400, "bad-request", message, expected=expected, got=got)


def not_found(code: str, message: str, *, expected: object = None, got: object = None) -> ApiProblem:
    """Return a 404 error whose `code` identifies the kind of resource that is missing."""
    return ApiProblem(404, code, message, expected=expected, got=got)


def batch_not_found(batch: bytes) -> ApiProblem:
    """Return the 404 error for an id that names no image batch on the chain."""
    message = f"batch {batch.hex()} is not on the chain"
    return not_found(
        STATEMENT_NOT_FOUND, message, expected="the id of a confirmed image batch", got=batch.hex()
    )


def try_again(code: str, message: str) -> ApiProblem:
    """Return a 503 error whose Retry-After header tells the client when to repeat its request."""
    return ApiProblem(503, code, message, headers={"Retry-After": str(RETRY_AFTER_SECONDS)})


def problem_of(error: ConsensusError | MempoolRefusal, *, following: int | None = None) -> ApiProblem:
    """Convert `error` to the HTTP error that the client receives.

    The cause may be a broken consensus rule, undecodable data, or a statement that the mempool did not
    accept.

    `following` is the sequence number that the author's next statement must have. The error reports this
    number if the rejected statement had the wrong one.
    """
    if isinstance(error, MempoolFull):
        seconds = str(error.retry_after_seconds)
        return ApiProblem(429, error.code, error.message, headers={"Retry-After": seconds})
    if isinstance(error, SequenceGap):
        return ApiProblem(409, error.code, error.message, expected=error.expected, got=error.got)
    if isinstance(error, SequenceTaken):
        return ApiProblem(409, error.code, error.message, expected=error.following, got=error.sequence)
    if isinstance(error, RuleViolation):
        status = RULE_STATUS.get(error.code, 422)
        expected = following if error.code == "bad-sequence" and following is not None else error.expected
        return ApiProblem(status, error.code, error.message, expected=expected, got=error.got)
    if isinstance(error, DecodeError | ImageRejected):
        return ApiProblem(400, error.code, error.message, expected=error.expected, got=error.got)
    return ApiProblem(422, error.code, error.message)
