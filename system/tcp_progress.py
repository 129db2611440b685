"""Asks the kernel how many bytes a TCP connection has sent and received.

These counters show whether a slow transfer is still making progress. The program cannot tell that by itself:
it receives only whole messages, and megabytes of what it sends can wait in buffers.
"""

import socket
import struct
import sys
from dataclasses import dataclass
from typing import Final

_LINUX: Final = struct.Struct("=120xQQ8xI")
"""`tcpi_bytes_acked`, `tcpi_bytes_received` and `tcpi_notsent_bytes` of `struct tcp_info`, from Linux 4.6 on."""
_MACOS: Final = struct.Struct("=32xI28xQ16xQ")
"""`tcpi_snd_sbbytes`, `tcpi_txbytes` and `tcpi_rxbytes` of `struct tcp_connection_info`."""


@dataclass(frozen=True, slots=True, kw_only=True)
class TcpProgress:
    """The byte counters of a TCP connection since it was opened."""

    sent_bytes: int
    received_bytes: int
    unsent_bytes: int
    """The number of bytes that the program has written, but the kernel has not yet sent."""


def tcp_progress(connection: socket.socket) -> TcpProgress | None:
    """Return the connection's counters, or None if it is closed or the system has none."""
    try:
        if sys.platform == "linux":
            info = connection.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _LINUX.size)
            sent, received, unsent = _LINUX.unpack(info)
            return TcpProgress(sent_bytes=sent, received_bytes=received, unsent_bytes=unsent)
        if sys.platform == "darwin":
            info = connection.getsockopt(socket.IPPROTO_TCP, socket.TCP_CONNECTION_INFO, _MACOS.size)
            unsent, sent, received = _MACOS.unpack(info)
            return TcpProgress(sent_bytes=sent, received_bytes=received, unsent_bytes=unsent)
    except AttributeError, OSError, struct.error:
        pass
    return None
