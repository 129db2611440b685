"""Listening sockets for peers and API."""

import asyncio
import socket

import pytest

from facechain.node.wire.listening import open_socket


@pytest.mark.parametrize(
    "host, families", [("::", ("127.0.0.1", "::1")), ("127.0.0.1", ("127.0.0.1",)), ("::1", ("::1",))]
)
async def test_a_socket_takes_the_families_that_its_address_means(host, families) -> None:
    try:
        listening = await open_socket(host, 0, backlog=8)
    except OSError as error:
        pytest.skip(f"no right to listen on IPv6: {error}")
    with listening:
        port = listening.getsockname()[1]
        for address in ("127.0.0.1", "::1"):
            reached = True
            try:
                _, writer = await asyncio.open_connection(address, port)
                writer.close()
            except OSError:
                reached = False
            assert reached == (address in families)


async def test_a_taken_address_is_an_error() -> None:
    with socket.create_server(("127.0.0.1", 0)) as taken, pytest.raises(OSError, match="in use"):
        await open_socket("127.0.0.1", taken.getsockname()[1], backlog=8)
