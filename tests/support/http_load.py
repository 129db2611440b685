"""Many GETs over a few kept connections, as cheaply as Python can: the machine is to be busy with the server."""

import selectors
import socket
import time
from collections.abc import Iterable, Iterator
from itertools import islice
from urllib.parse import urlsplit

CONNECTIONS = 16
RECEIVE_BYTES = 1 << 18


class _Connection:
    """A socket on which one request at a time is under way."""

    def __init__(self, host: str, port: int) -> None:
        self.socket = socket.create_connection((host, port))
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.received = b""

    def receive(self) -> bool:
        """Read what is there; tell whether the answer is whole. ValueError unless it is a 200."""
        self.received += self.socket.recv(RECEIVE_BYTES)
        head, found, body = self.received.partition(b"\r\n\r\n")
        if not found:
            return False
        if not head.startswith(b"HTTP/1.1 200"):
            raise ValueError(f"expected status 200, got {self.received[:400]!r}")
        length = int(head.lower().partition(b"content-length: ")[2].partition(b"\r\n")[0])
        return len(body) >= length


def gets_per_second(url: str, paths: Iterable[str], *, connections: int = CONNECTIONS) -> float:
    """Ask for every path once and return how many were answered a second."""
    address = urlsplit(url)
    host, port = address.hostname or "", address.port or 80
    requests = iter([f"GET {path} HTTP/1.1\r\nHost: {host}\r\n\r\n".encode() for path in paths])
    with selectors.DefaultSelector() as selector:
        started, answered = time.perf_counter(), 0
        for request in islice(requests, connections):
            opened = _Connection(host, port)
            selector.register(opened.socket, selectors.EVENT_READ, opened)
            opened.socket.sendall(request)
        while selector.get_map():
            for connection in _ready(selector):
                answered += 1
                connection.received = b""
                following = next(requests, None)
                if following is None:
                    selector.unregister(connection.socket)
                    connection.socket.close()
                else:
                    connection.socket.sendall(following)
        return answered / (time.perf_counter() - started)


def _ready(selector: selectors.BaseSelector) -> Iterator[_Connection]:
    """Yield the connections whose answers became whole."""
    for key, _ in selector.select(timeout=60):
        connection: _Connection = key.data
        if connection.receive():
            yield connection
