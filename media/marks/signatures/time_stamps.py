"""Requests time stamps from RFC 3161 authorities over HTTP.

The C2PA library verifies each token when the finished manifest is read back.
"""

import base64
import hashlib
import http.client
import logging
import math
import secrets
import time
import urllib.request
from collections.abc import Callable, Sequence
from typing import Final
from urllib.parse import unquote, urlsplit

from facechain.media.errors import MarkError, SigningError

ANSWER_SECONDS: Final = 10.0
"""How long a time stamp authority may stay silent before the request fails."""
PAUSE_SECONDS: Final = 5.0
"""After a time stamp request has timed out, further requests fail at once for this long, instead of each waiting."""
DEMOTED_SECONDS: Final = 60.0
"""After that pause, a silent authority is for this long asked only if all others fail. So is one whose token was invalid."""
FIRST_RETRY_SECONDS: Final = 0.2
"""The wait before busy authorities are asked again. It doubles each time."""
BUSY_STATUSES: Final = frozenset({408, 429, 500, 502, 503, 504})
ANSWER_BYTES_MAX: Final = 2**16

_ADVICE: Final = "try again later, or use a different timestamp authority"
_INVALID: Final = "returned an invalid timestamp"
_SEQUENCE: Final = 0x30
_VERSION: Final = bytes.fromhex("020101")
_SHA256: Final = bytes.fromhex("300d06096086480165030402010500")
_WITH_CERTIFICATES: Final = bytes.fromhex("0101ff")
_GRANTED: Final = (bytes.fromhex("020100"), bytes.fromhex("020101"))
"""The statuses "granted" and "granted with modifications", in DER (RFC 3161, section 2.4.2)."""

_log = logging.getLogger(__name__)


class TimeStampError(SigningError):
    """The time stamp authority cannot be reached, or did not answer with a valid time stamp."""


class AuthorityBusyError(TimeStampError):
    """The time stamp authority failed in a way that may pass soon. `wait_seconds` is its `Retry-After`, or 0."""

    wait_seconds: float = 0.0


class TimeStampAuthorities:
    """Gets time stamps from the first of several authorities that gives one. Several threads may share it."""

    def __init__(self, urls: str) -> None:
        """Use the authorities at `urls`, which are separated by spaces. Raise MarkError if one is invalid."""
        self._authorities = [TimeStampAuthority(url) for url in urls.split() or [urls]]

    def stamp(self, message: bytes) -> bytes:
        """Return a time stamp token for `message`, in DER. Raise TimeStampError if no authority gives one.

        Each authority is asked once. Those that were busy are then asked again, until `ANSWER_SECONDS` have passed.
        """
        return self._ask(message, invalid=())[1]

    def with_valid_stamp(self, finish: Callable[[Callable[[bytes], bytes]], bytes | None]) -> bytes:
        """Call `finish` with a function like `stamp`, and return its result.

        `finish` returns None if the token proves invalid. It is then called again, for the remaining authorities.
        """
        asked: list[TimeStampAuthority] = []

        def stamp(message: bytes) -> bytes:
            authority, token = self._ask(message, invalid=asked)
            asked.append(authority)
            return token

        while (finished := finish(stamp)) is None:
            asked[-1].demote()
            if len(asked) == len(self._authorities):
                raise self.error(_INVALID)
        for authority in asked[:-1]:
            _log.warning("warning: %s, so %s was used", authority.error(_INVALID).message, asked[-1].name)
        return finished

    def _ask(
        self, message: bytes, *, invalid: Sequence[TimeStampAuthority]
    ) -> tuple[TimeStampAuthority, bytes]:
        deadline, pause = time.monotonic() + ANSWER_SECONDS, FIRST_RETRY_SECONDS
        errors = {item: item.error(_INVALID) for item in invalid}
        ranked = sorted(self._authorities, key=lambda item: item.is_demoted)
        due = {item: 0.0 for item in ranked if item not in errors}
        while due:
            authority = min(due, key=due.__getitem__)
            start, seconds = max(due.pop(authority), time.monotonic()), ANSWER_SECONDS
            if authority in errors:
                if (seconds := deadline - start) < FIRST_RETRY_SECONDS:
                    break
                time.sleep(max(0.0, start - time.monotonic()))
                pause *= 2
            try:
                return authority, authority.stamp(message, timeout_seconds=seconds)
            except TimeStampError as error:
                errors[authority] = error
                if isinstance(error, AuthorityBusyError):
                    # The random share keeps threads that were refused together from returning together.
                    wait = max(error.wait_seconds, pause * (0.5 + secrets.randbelow(100) / 200))
                    due[authority] = time.monotonic() + wait
        raise TimeStampError("; ".join(error.message for error in errors.values()), advice=_ADVICE)

    def error(self, reason: str) -> TimeStampError:
        """Return an error that reads "the time stamp authority URL and URL `reason`"."""
        names = " and ".join(item.name for item in self._authorities)
        return TimeStampError(f"the timestamp authority {names} {reason}", advice=_ADVICE)


class TimeStampAuthority:
    """A client of one time stamp authority. Several threads may share it."""

    def __init__(self, url: str) -> None:
        """Use the authority at `url`, which may include a user name and a password. Raise MarkError if it is invalid."""
        if not url.startswith(("http://", "https://")):
            raise MarkError(f"the timestamp authority's URL {url} must start with http:// or https://")
        try:
            parts = urlsplit(url)
        except ValueError as error:
            raise MarkError(f"the timestamp authority's URL is invalid: {error}") from error
        self._url = parts._replace(netloc=parts.netloc.rpartition("@")[2]).geturl()
        self._headers = {"Content-Type": "application/timestamp-query", "User-Agent": "facechain"}
        if parts.username is not None:
            login = f"{unquote(parts.username)}:{unquote(parts.password or '')}"
            self._headers["Authorization"] = f"Basic {base64.b64encode(login.encode()).decode()}"
        self._paused_until = -math.inf

    @property
    def name(self) -> str:
        """The authority's URL, without any password and query."""
        return self._url.partition("?")[0]

    @property
    def is_demoted(self) -> bool:
        """Whether a request has timed out lately, or given an invalid token."""
        return time.monotonic() < self._paused_until + DEMOTED_SECONDS

    def demote(self) -> None:
        """Let the other authorities go first for a while."""
        self._paused_until = max(self._paused_until, time.monotonic())

    def stamp(self, message: bytes, *, timeout_seconds: float | None = None) -> bytes:
        """Ask once for a time stamp token for `message`, and return it in DER. Raise TimeStampError if there is none."""
        imprint = _der(_SEQUENCE, _SHA256 + _der(0x04, hashlib.sha256(message).digest()))
        nonce = _der(0x02, b"\x01" + secrets.token_bytes(7))
        query = _der(_SEQUENCE, _VERSION + imprint + nonce + _WITH_CERTIFICATES)
        answer = self._post(query, timeout_seconds or ANSWER_SECONDS)
        status, token = _split_der(_split_der(answer)[0])
        if not status.startswith(_GRANTED) or nonce not in token:
            raise self.error("did not return a timestamp for this request")
        return token

    def error(self, reason: str) -> TimeStampError:
        """Return an error that reads "the timestamp authority URL `reason`"."""
        return TimeStampError(f"the timestamp authority {self.name} {reason}", advice=_ADVICE)

    def _busy(self, reason: str, retry_after: str = "") -> AuthorityBusyError:
        error = AuthorityBusyError(self.error(reason).message, advice=_ADVICE)
        error.wait_seconds = float(retry_after) if retry_after.isdecimal() else 0.0
        return error

    def _post(self, query: bytes, timeout_seconds: float) -> bytes:
        silence = f"did not respond within {ANSWER_SECONDS:g} s"
        if time.monotonic() < self._paused_until:
            raise self.error(silence)
        opener = urllib.request.OpenerDirector()  # unlike `urlopen`, it follows no redirect to another host
        for handler in (urllib.request.ProxyHandler, urllib.request.HTTPHandler, urllib.request.HTTPSHandler):
            opener.add_handler(handler())
        try:
            request = urllib.request.Request(self._url, query, self._headers)  # noqa: S310 - HTTP or HTTPS
            with opener.open(request, timeout=timeout_seconds) as response:
                if response.status in BUSY_STATUSES:
                    raise self._busy(
                        f"responded with HTTP status {response.status}",
                        response.headers.get("Retry-After", ""),
                    )
                if response.status != http.HTTPStatus.OK:
                    raise self.error(f"responded with HTTP status {response.status}")
                return bytes(response.read(ANSWER_BYTES_MAX))
        except (OSError, ValueError, http.client.HTTPException) as error:
            cause = getattr(error, "reason", error)
            if isinstance(cause, ConnectionResetError):
                raise self._busy(f"closed the connection ({cause})") from error
            if not isinstance(cause, TimeoutError):
                raise self.error(f"cannot be reached ({cause})") from error
            self._paused_until = time.monotonic() + PAUSE_SECONDS
            raise self.error(silence) from error


def _der(tag: int, content: bytes) -> bytes:
    """Encode an ASN.1 element of fewer than 128 bytes in DER."""
    return bytes([tag, len(content)]) + content


def _split_der(data: bytes) -> tuple[bytes, bytes]:
    """Return the content of the first DER element in `data`, and the bytes that follow that element."""
    start, size = 2, int.from_bytes(data[1:2])
    if size & 0x80:
        start += size & 0x7F
        size = int.from_bytes(data[2:start])
    return data[start : start + size], data[start + size :]
