"""Puts the usual reasons why a peer cannot be reached into words, each with what to do about it."""

import errno
import os
import socket
import ssl
from typing import Final

import aiohttp

from .address_groups import host_and_port
from .errors import ConnectFailed, DisconnectReason

PROXY_VARIABLES: Final = ("HTTPS_PROXY", "https_proxy")

_NOT_TLS: Final = frozenset({"WRONG_VERSION_NUMBER", "RECORD_LAYER_FAILURE", "PACKET_LENGTH_TOO_LONG"})
"""The reasons that OpenSSL's releases give for a reply that is not TLS."""

_USE_PEER_PORT: Final = "use the node's peer port (7440 by default), not the port of its API and explorer"
_CHECK_FIREWALLS: Final = "check the address, and that the firewalls on the way let this port through"
_CHECK_NAME_SERVER: Final = "check this machine's DNS settings, or use the peer's IP address"


def dial_failure(host: str, port: int, error: BaseException) -> ConnectFailed:
    """Return the error to report after `error` ended an attempt to connect to a peer."""
    cause, advice = _explain(error.os_error if isinstance(error, aiohttp.ClientConnectorError) else error)
    return _failure(f"cannot reach a facechain peer at {host_and_port(host, port)}: {cause}", advice)


def dial_timeout(host: str, port: int, seconds: float, *, is_looking_up: bool = False) -> ConnectFailed:
    """Return the error to report when a peer, or the name server that was asked for its address, is silent."""
    if is_looking_up:
        text = f"the name server did not respond within {seconds:g} s"
        return _failure(f"cannot look up {host_and_port(host, port)}: {text}", _CHECK_NAME_SERVER)
    return _failure(f"{host_and_port(host, port)} did not respond within {seconds:g} s", _CHECK_FIREWALLS)


def proxy_note() -> str:
    """Return a remark to append to a failed dial's message if a proxy is set. It omits the value, which may be secret."""
    name = next((name for name in PROXY_VARIABLES if os.environ.get(name)), None)
    return "" if name is None else f" (peer connections do not use {name}, and need a direct route)"


def _failure(message: str, advice: str) -> ConnectFailed:
    return ConnectFailed(DisconnectReason.UNREACHABLE, message + proxy_note(), advice=advice)


def _explain(error: BaseException) -> tuple[str, str]:
    if isinstance(error, socket.gaierror):
        if error.errno == socket.EAI_AGAIN:
            return "the name server did not respond", _CHECK_NAME_SERVER
        return "the host name was not found", "check its spelling"
    if isinstance(error, ssl.SSLError) and getattr(error, "reason", None) in _NOT_TLS:
        return "that port does not use TLS, so it is probably the API's port", _USE_PEER_PORT
    if isinstance(error, aiohttp.WSServerHandshakeError):
        return f"a web server responded with HTTP status {error.status}", _USE_PEER_PORT
    if isinstance(error, ConnectionResetError | ssl.SSLEOFError | aiohttp.ServerDisconnectedError):
        return (
            "the other end closed the connection at once",
            "check the port, and ask the peer's operator whether their node admits this machine's address",
        )
    return _explain_system_error(error)


def _explain_system_error(error: BaseException) -> tuple[str, str]:
    number = getattr(error, "errno", None)
    if number == errno.ECONNREFUSED:
        return (
            "the connection was refused, so nothing is listening on that port",
            "check the port, and that the peer is running and listens on that address",
        )
    if isinstance(error, TimeoutError):
        return "the connection timed out", _CHECK_FIREWALLS
    if number in {errno.ENETUNREACH, errno.EHOSTUNREACH}:
        return "there is no route to that address", _CHECK_FIREWALLS
    return str(error) or type(error).__name__, "check the address, or contact that peer's operator"
