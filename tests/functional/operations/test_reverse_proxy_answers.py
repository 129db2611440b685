"""What a reverse proxy answers in the node's place is never taken for an answer about an image."""

import threading
import time
from collections.abc import Iterator
from dataclasses import dataclass, field
from email.utils import formatdate
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest

from facechain.cli.main import run
from facechain.client import NodeBusy, NodeClient
from facechain.client.base import node_requests
from support.commands import Capture
from support.ports import free_ports

HASH = "ab" * 32

pytestmark = pytest.mark.usefixtures("data_dir")


@dataclass
class Proxy:
    """Gives its answers in order, and the last one from then on."""

    address: str = ""
    answers: list[tuple[int, dict[str, str]]] = field(default_factory=list)
    credentials: list[str | None] = field(default_factory=list)
    """The header `Authorization` of each request."""


@pytest.fixture
def proxy(monkeypatch: pytest.MonkeyPatch) -> Iterator[Proxy]:
    monkeypatch.setattr(node_requests, "RETRY_SECONDS_MIN", 0.001)
    monkeypatch.delenv("FACECHAIN_API_TOKEN", raising=False)
    state = Proxy()

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            status, headers = state.answers[min(len(state.credentials), len(state.answers) - 1)]
            state.credentials.append(self.headers["Authorization"])
            self.send_response_only(status)
            for name, value in {**headers, "Content-Length": "0"}.items():
                self.send_header(name, value)
            self.end_headers()

    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        state.address = f"127.0.0.1:{server.server_port}"
        thread = threading.Thread(target=server.serve_forever, args=(0.01,))
        thread.start()
        yield state
        server.shutdown()
        thread.join()


@pytest.mark.parametrize("status", [301, 308, 401, 404, 413, 429, 500, 502, 503, 504])
def test_a_refusal_by_a_proxy_means_unreachable(status: int, proxy: Proxy, capsys: Capture) -> None:
    proxy.answers = [(status, {"Retry-After": "3600"})]
    assert run(["audit", HASH, "--api", proxy.address]) == 4
    assert f"status {status}" in capsys.readouterr().err
    assert len(proxy.credentials) == 1, "an hour is too long to wait"


@pytest.mark.parametrize("status", [429, 502, 503])
@pytest.mark.parametrize("when", ["0", "Sun, 06 Nov 1994 08:49:37 GMT"])
def test_a_command_asks_again_when_it_is_told_to(
    status: int, when: str, proxy: Proxy, capsys: Capture
) -> None:
    proxy.answers = [(status, {"Retry-After": when})] * 2 + [(504, {})]
    assert run(["audit", HASH, "--api", proxy.address]) == 4
    assert "status 504" in capsys.readouterr().err
    assert len(proxy.credentials) == 3


def test_a_date_to_retry_is_compared_with_the_proxys_own_clock(proxy: Proxy) -> None:
    proxy.answers = [(503, {"Date": formatdate(0, usegmt=True), "Retry-After": formatdate(90, usegmt=True)})]
    with NodeClient(proxy.address) as node, pytest.raises(NodeBusy) as busy:
        node.status()
    assert busy.value.retry_after_seconds == 90


def test_a_program_learns_how_long_to_wait(proxy: Proxy) -> None:
    tomorrow = formatdate(time.time() + 86_400, usegmt=True)
    proxy.answers = [(503, {"Retry-After": text}) for text in (tomorrow, "soon", "1 Jan 99999 00:00 GMT")]
    waits = []
    with NodeClient(proxy.address) as node:
        for _ in proxy.answers:
            with pytest.raises(NodeBusy) as busy:
                node.status()
            waits.append(busy.value.retry_after_seconds)
    assert waits == [pytest.approx(86_400, rel=0.01), None, None]


def test_a_redirect_is_named_as_text(proxy: Proxy, capsys: Capture) -> None:
    proxy.answers = [(308, {"Location": f"https://name:s3cret@{proxy.address}/\x9b2J"})]
    assert run(["audit", HASH, "--api", proxy.address]) == 4
    assert f"'https://{proxy.address}/\\udc9b2J'" in capsys.readouterr().err


@pytest.mark.parametrize(
    "start, end, code",
    [
        ("http://name:s3cret@", "", 4),
        ("name:s3@cret@", "", 4),
        ("http://name:s3/cret@", "", 3),
        ("http://name:s3cret@", "?x", 3),
        ("ftp://name:s3cret@", "", 3),
    ],
)
def test_a_password_is_sent_but_never_printed(
    start: str, end: str, code: int, proxy: Proxy, capsys: Capture
) -> None:
    proxy.answers = [(502, {})]
    assert run(["audit", HASH, "--api", f"{start}{proxy.address}{end}"]) == code
    printed = "".join(capsys.readouterr())
    assert proxy.address in printed
    assert "cret" not in printed
    assert [str(item).split()[0] for item in proxy.credentials] == ["Basic"] * (code == 4)


def test_http_proxy_is_not_used(proxy: Proxy, monkeypatch: pytest.MonkeyPatch, capsys: Capture) -> None:
    (port,) = free_ports(1)
    monkeypatch.setenv("HTTP_PROXY", f"http://name:s3cret@{proxy.address}")
    assert run(["audit", HASH, "--api", f"http://name:s3cret@127.0.0.1:{port}"]) == 4
    printed = capsys.readouterr().err
    assert "Connection refused" in printed
    assert "s3cret" not in printed
    assert proxy.credentials == []
