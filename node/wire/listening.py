"""Opens the listening TCP sockets of the peer port and the HTTP API."""

import asyncio
import socket
from typing import Final

ANY_IPV6: Final = "::"


async def open_socket(host: str, port: int, *, backlog: int) -> socket.socket:
    """Return a non-blocking listening socket. The host `::` also accepts IPv4 if the system supports that.

    Raises:
        OSError: the address is in use or does not belong to this machine.
    """
    addresses = await asyncio.get_running_loop().getaddrinfo(
        host, port, type=socket.SOCK_STREAM, flags=socket.AI_PASSIVE
    )
    family, _, _, _, address = addresses[0]
    dual_stack = str(address[0]) == ANY_IPV6 and socket.has_dualstack_ipv6()
    listening = socket.create_server(
        (str(address[0]), port), family=family, backlog=backlog, dualstack_ipv6=dual_stack
    )
    listening.settimeout(0)
    return listening
