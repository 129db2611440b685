"""Parses and validates the parameters and bodies of HTTP requests. Invalid input raises `ApiProblem`."""

from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import asynccontextmanager
from typing import Any

from aiohttp import web

from facechain.consensus.base.bounded_json import parse_json
from facechain.consensus.base.display import size_text
from facechain.node.wire.stall_limit import LOWEST_BYTES_PER_SECOND, stall_limit

from .error_responses import ApiProblem, bad_request
from .limits import RETRY_AFTER_SECONDS

RATE_FACTOR: web.RequestKey[Callable[[], int]] = web.RequestKey("rate_factor")
"""The key of a function that returns the current multiplier for the body's minimum transfer rate."""
HASH_BYTES = 32
UINT_MAX = 2**63 - 1


def read_hash(text: str, what: str, size: int = HASH_BYTES) -> bytes:
    """Parse the hex form of a hash of `size` bytes. Raises `ApiProblem` 400, naming the parameter `what`."""
    try:
        value = bytes.fromhex(text) if text.isalnum() else b""
    except ValueError:
        value = b""
    if len(value) != size:
        raise bad_request(what, expected=f"{2 * size} hex digits", got=text[:80])
    return value


def path_hash(request: web.Request, name: str) -> bytes:
    """Parse the URL path parameter `name` as a 32-byte hash in hex."""
    return read_hash(request.match_info[name], name)


def read_uint(text: str, what: str, *, maximum: int = UINT_MAX, minimum: int = 0) -> int:
    """Parse a decimal integer within these limits. Raises `ApiProblem` 400, naming the parameter `what`."""
    is_number = text.isascii() and text.isdigit() and len(text) <= len(str(maximum))
    if not (is_number and minimum <= int(text) <= maximum):
        raise bad_request(what, expected=f"a whole number from {minimum} to {maximum}", got=text[:80])
    return int(text)


def query_uint(
    request: web.Request, name: str, default: int, *, maximum: int = UINT_MAX, minimum: int = 0
) -> int:
    """Parse an integer query parameter, or return `default` if it is absent."""
    text = request.query.get(name)
    return default if text is None else read_uint(text, name, maximum=maximum, minimum=minimum)


def optional_uint(request: web.Request, name: str, *, maximum: int = UINT_MAX) -> int | None:
    """Parse an integer query parameter, or return None if it is absent."""
    text = request.query.get(name)
    return None if text is None else read_uint(text, name, maximum=maximum)


def query_flag(request: web.Request, name: str, *, default: bool) -> bool:
    """Parse a query parameter as `true` or `false`, or return `default` if it is absent."""
    text = request.query.get(name)
    if text not in {None, "true", "false"}:
        raise bad_request(name, expected="true or false", got=str(text)[:80])
    return default if text is None else text == "true"


def check_query_names(request: web.Request, known: Sequence[str]) -> None:
    """Raise `ApiProblem` 400 if a query parameter is not in `known` or is given twice."""
    for name in dict.fromkeys(request.query):
        if name not in known:
            expected = ", ".join(known) or "no parameters"
            raise ApiProblem(
                400,
                "unknown-parameter",
                f"this route does not recognise the parameter {name[:80]!r}, so nothing was done; "
                f"it accepts {expected}",
                expected=expected,
                got=name[:80],
            )
        if (count := len(request.query.getall(name))) > 1:
            raise bad_request(name, expected="one value", got=count)


def check_media_type(request: web.Request, *known: str) -> None:
    """Raise `ApiProblem` 415 unless the request's Content-Type is one of `known`."""
    if request.content_type not in known:
        expected = " or ".join(known)
        raise ApiProblem(
            415,
            "media-type",
            f"this route does not accept the Content-Type {request.content_type}; send {expected}",
            expected=expected,
            got=request.content_type,
        )


@asynccontextmanager
async def receiving_body(request: web.Request, seconds: float) -> AsyncIterator[None]:
    """Raise `ApiProblem` 408 in the `with` block if the request body arrives too slowly.

    The body is too slow if it stalls for `seconds`, or stays below the minimum transfer rate.
    """
    factor = request.get(RATE_FACTOR, lambda: 1)
    try:
        async with stall_limit(seconds, lambda: request.content.total_bytes, rate_factor=factor):
            yield
    except TimeoutError:
        raise late_body(seconds) from None


async def read_body(request: web.Request, seconds: float) -> bytes:
    """Read the whole request body. Fail with 408 if it arrives too slowly, or 413 if it is too large."""
    async with receiving_body(request, seconds):
        return await request.read()


async def read_fields(
    request: web.Request, seconds: float, *, required: set[str], optional: set[str] | None = None
) -> dict[str, Any]:
    """Parse the body as a JSON object that has all `required` fields and no unknown ones, or raise `ApiProblem`."""
    check_media_type(request, "application/json")
    body = await read_body(request, seconds)
    try:
        fields = parse_json(body)
    except (ValueError, RecursionError) as error:
        raise bad_request("body", expected="a JSON object", got="malformed JSON") from error
    allowed = required | (optional or set())
    if not isinstance(fields, dict) or not required <= fields.keys() <= allowed:
        got = ", ".join(sorted(fields)) if isinstance(fields, dict) else type(fields).__name__
        raise bad_request("body", expected=f"an object with {', '.join(sorted(allowed))}", got=got[:80])
    return fields


def late_body(seconds: float) -> ApiProblem:
    """Return the 408 error for a request body that did not arrive in time."""
    return ApiProblem(
        408,
        "request-timeout",
        f"the upload stalled for {seconds:g} s or was too slow; this node requires at least "
        f"{size_text(LOWEST_BYTES_PER_SECOND)} per second, and more when it is busy, so try again",
        expected=seconds,
        headers={"Connection": "close", "Retry-After": str(RETRY_AFTER_SECONDS)},
    )


def wants_bytes(request: web.Request) -> bool:
    """Return whether the request's Accept header asks for the binary encoding rather than JSON."""
    return "application/octet-stream" in request.headers.get("Accept", "")


async def read_hashes(request: web.Request, seconds: float, most: int) -> list[bytes]:
    """Read a binary body of 1 to `most` hashes. Raises `ApiProblem` for any other body."""
    check_media_type(request, "application/octet-stream")
    body = await read_body(request, seconds)
    if len(body) % HASH_BYTES or not 0 < len(body) <= most * HASH_BYTES:
        raise bad_request("body", expected=f"1 to {most} hashes of {HASH_BYTES} bytes", got=len(body))
    return [body[start : start + HASH_BYTES] for start in range(0, len(body), HASH_BYTES)]
