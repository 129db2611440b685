"""Builds the error message and the advice for a request that got no answer.

The causes covered are a poor connection, a proxy, a TLS certificate and a node that is down.
"""

import os
import re
import ssl
from typing import Final

from facechain.consensus.base.display import size_text
from facechain.consensus.base.exit_codes import advice_of
from facechain.consensus.base.steps import Step, StepKind, kind_of
from facechain.node.wire.stall_limit import LOWEST_BYTES_PER_SECOND, Stalled

from .errors import ClientError, UnreachableError
from .node_url import is_local_link

START_THE_NODE: Final = Step("start the node or check the address", kind=StepKind.STARTS_NODE)
CHECK_THE_LINE: Final = Step("check your network connection", kind=StepKind.CHECKS_CONNECTION)

_ERROR_NUMBER: Final = re.compile(r"\[Errno (\d+)\]")
_PROXY_VARIABLES: Final = frozenset({"http_proxy", "https_proxy", "all_proxy"})
_WRONG_DATE: Final = frozenset({9, 10, 0x800B0101, -67818, -67819})
"""The codes of OpenSSL, Windows and macOS for a certificate that has expired or is not valid yet."""
_WRONG_NAME: Final = frozenset({62, 64, 0x800B010F, -67602})
"""The codes of OpenSSL, Windows and macOS for a certificate that was issued for another host."""
_WRONG_EXTENSIONS: Final = frozenset({26, 32, *range(79, 94)})
"""OpenSSL's codes for a certificate whose extensions break RFC 5280. Python checks them more strictly than curl."""


class ProxyRefusal(OSError):
    """The user's proxy opened no tunnel."""

    def __init__(self, message: str, advice: str) -> None:
        super().__init__(message)
        self.advice = advice


class CallerTimeout(TimeoutError):
    """A request exceeded the time limit that the caller set."""


class ProxyBypassed(OSError):
    """The user's proxy sent its own response instead of the node's, but a direct connection works."""


class NoRoute(OSError):
    """Neither the proxy nor a direct connection reached the server."""

    def __init__(self, *, by_proxy: OSError, directly: OSError) -> None:
        super().__init__(
            f"the proxy in HTTPS_PROXY failed: {_reason(by_proxy)}; a direct connection failed too: {_reason(directly)}"
        )
        self.advice: str = getattr(by_proxy, "advice", "check the host and the port in HTTPS_PROXY")


def unreachable(api: str, error: Exception, *, was_reached: bool) -> UnreachableError:
    """Convert an error of the transport into an error for the user.

    `was_reached` says whether the node was reached before. If it was not, a wrong address is more likely than
    a bad connection, and the advice reflects that.
    """
    reason = _reason(error)
    message = f"could not reach the node at {api}: {reason}"
    if isinstance(error, ssl.SSLCertVerificationError):
        message = f"the certificate of the node at {api} is not trusted: {reason}"
        advice = _certificate_advice(getattr(error, "verify_code", 0))
    elif isinstance(error, NoRoute):
        advice = error.advice
    elif isinstance(error, Stalled):
        message = (
            f"the connection to the node at {api} timed out: the transfer stalled or was slower than "
            f"{size_text(LOWEST_BYTES_PER_SECOND)} per second"
        )
        advice = CHECK_THE_LINE
    elif was_reached and not _is_refused(error):
        message, advice = f"the connection to the node at {api} was interrupted: {reason}", CHECK_THE_LINE
    else:
        message, advice = message + _proxy_note(api), START_THE_NODE
    failure = UnreachableError(message, advice=advice)
    failure.code = _code_of(error)
    failure.names_node = True
    return failure


def _code_of(error: BaseException | None) -> str:
    if isinstance(error, ssl.SSLCertVerificationError):
        return "untrusted-certificate"
    if isinstance(error, CallerTimeout):
        return "caller-timeout"
    if isinstance(error, ProxyBypassed):
        return "proxy-bypassed"
    is_broken = isinstance(error, ConnectionError | ssl.SSLEOFError)
    is_refused = isinstance(error, ConnectionRefusedError)
    return "connection-dropped" if is_broken and not is_refused else "no-connection"


def has_local_remedy(error: ClientError) -> bool:
    """Return whether an error's advice is about the connection, the proxy or a certificate.

    Callers must not replace such advice with their own.
    """
    return StepKind.CHECKS_CONNECTION in kind_of(advice_of(error)) or isinstance(
        error.__cause__, ssl.SSLCertVerificationError | NoRoute
    )


def _is_refused(cause: BaseException) -> bool:
    """Return whether the host has answered that nothing listens on the port."""
    return _reason(cause) == _reason(ConnectionRefusedError())


def _certificate_advice(code: int) -> str:
    if code in _WRONG_DATE:
        return "check this machine's clock; if the clock is right, ask the node's operator to renew the certificate"
    if code in _WRONG_NAME:
        return "use the host name for which the certificate was issued, or ask the node's operator"
    if code in _WRONG_EXTENSIONS:
        return (
            "ask the node's operator to issue the certificates again with the extensions that RFC 5280 requires. "
            "The authority's needs basicConstraints=critical,CA:true and keyUsage=critical,keyCertSign, and the "
            "node's needs subjectAltName and authorityKeyIdentifier=keyid; `openssl req` adds each with -addext"
        )
    if not (file := os.environ.get("SSL_CERT_FILE")):
        return "if you trust the authority that issued the certificate, set SSL_CERT_FILE to a PEM file with that authority's certificate"
    if not os.access(file, os.R_OK):
        return f"correct SSL_CERT_FILE, because {file} cannot be read"
    return f"if you trust the authority that issued the certificate, add its certificate and any intermediate ones to {file}"


def _proxy_note(api: str) -> str:
    """Return a note that names the proxy variables that are set but had no effect. Values are omitted."""
    names = sorted(name for name, value in os.environ.items() if value and name.lower() in _PROXY_VARIABLES)
    if not names or is_local_link(api):
        return ""
    rule = "only HTTPS_PROXY is used, for https addresses that are not in NO_PROXY"
    return f"; {', '.join(names)} had no effect because {rule}"


def _reason(error: BaseException) -> str:
    """Return a short reason for a connection error, such as `Connection refused`, without the address."""
    if isinstance(error, TimeoutError):
        return "timed out"
    if isinstance(error, ConnectionRefusedError) or "[WinError 1225]" in str(error):
        return "Connection refused"  # on Windows, the error number says "Invalid argument"
    if isinstance(error, ssl.SSLError):
        return getattr(error, "verify_message", "") or str(error)
    number = getattr(error, "errno", None)
    if number is None and (named := _ERROR_NUMBER.search(str(error))):
        number = int(named[1])  # asyncio merges the errors for a host's addresses into one without an errno
    if number is not None and number > 0 and not getattr(error, "winerror", None):
        return os.strerror(number)
    return getattr(error, "strerror", None) or str(error) or type(error).__name__
