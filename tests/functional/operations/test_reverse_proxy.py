"""docker/nginx.conf, run by a real nginx in front of a real node."""

import hashlib
import io
import socket
import ssl
import subprocess
from collections.abc import Iterator
from contextlib import closing, suppress
from http.client import HTTPSConnection
from pathlib import Path

import numpy as np
import pytest
from PIL import Image

from facechain.cli.testnet.create import create_testnet
from facechain.node.wire.limits import MAX_HTTP_BODY_BYTES
from support.deadline import wait_until
from support.nginx import CONFIG, needs_nginx, nginx_command
from support.node_processes import WarmNodeProcess
from support.portrait import make_portrait, picture_of
from support.ports import free_ports

pytestmark = needs_nginx


def is_listening(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


@pytest.fixture(scope="module")
def proxy(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[str, Path]]:
    """The proxy's address and its certificate."""
    folder = tmp_path_factory.mktemp("proxy")
    network = create_testnet(folder / "network", count=1, mines=False)
    (port,) = free_ports(1)
    with WarmNodeProcess(network.root / "node-1", network.genesis_file) as node:
        site = CONFIG.replace("127.0.0.1:7441", node.api.removeprefix("http://"))
        site = site.replace("listen 443", f"listen 127.0.0.1:{port}")
        with subprocess.Popen(nginx_command(folder, site, "IP:127.0.0.1")) as nginx:
            try:
                wait_until(lambda: is_listening(port), seconds=20, what="nginx listens")
                yield f"127.0.0.1:{port}", folder / "fullchain.pem"
            finally:
                nginx.terminate()


@pytest.fixture
def visitor(proxy: tuple[str, Path]) -> Iterator[HTTPSConnection]:
    context = ssl.create_default_context(cafile=proxy[1])
    with closing(HTTPSConnection(proxy[0], context=context, timeout=60)) as connection:
        yield connection


def test_a_generated_image_of_full_size_is_checked(visitor: HTTPSConnection) -> None:
    file = io.BytesIO()
    Image.fromarray(np.random.default_rng(1).integers(0, 256, (1024, 1024, 3), np.uint8)).save(file, "PNG")
    assert file.tell() > 3_000_000
    head = b'--part\r\nContent-Disposition: form-data; name="image"; filename="noise.png"\r\n\r\n'
    form = head + file.getvalue() + b"\r\n--part--\r\n"
    visitor.request("POST", "/detect", form, {"Content-Type": "multipart/form-data; boundary=part"})
    with visitor.getresponse() as answer:
        assert answer.status == 200
        assert b"data-finding" in answer.read()


def test_an_image_is_marked_through_the_proxy(proxy: tuple[str, Path], visitor: HTTPSConnection) -> None:
    token = (proxy[1].parent / "network/wallet/signing-token").read_text().strip()
    file = io.BytesIO()
    picture_of(make_portrait(512)).save(file, "PNG")
    headers = {"Authorization": f"Bearer {token}", "Content-Type": "image/png"}
    visitor.request("POST", "/v1/marked-images?model=sdxl", file.getvalue(), headers)
    with visitor.getresponse() as answer:
        assert answer.status == 200
        assert hashlib.sha256(answer.read()).hexdigest() == answer.headers["Facechain-File-Hash"]


@pytest.mark.parametrize("path", ["/v1/detect", "/detect", "/audit", "/v1/references", "/v1/marked-images"])
def test_no_upload_is_written_to_a_temporary_file(
    proxy: tuple[str, Path], visitor: HTTPSConnection, path: str
) -> None:
    with suppress(OSError):  # the node may refuse the request before it has read the body
        visitor.request("POST", path, bytes(200_000), {"Content-Type": "image/png"})
        visitor.getresponse().close()
    assert "temporary file" not in (proxy[1].parent / "log").read_text()


def test_login_cookies_of_32_kib_pass(visitor: HTTPSConnection) -> None:
    visitor.request("GET", "/", headers={"Cookie": "a" * (32_768 - len("Cookie")), "X-Groups": "b" * 20_000})
    with visitor.getresponse() as answer:
        assert answer.status == 200


def test_the_proxy_takes_requests_as_large_as_the_node_does() -> None:
    assert f"client_max_body_size {MAX_HTTP_BODY_BYTES >> 20}m;" in CONFIG


@pytest.mark.parametrize(
    "path, status",
    [
        *((path, 200) for path in ("/", "/healthz", "/v1/status", "/v1/events")),
        *(
            (path, 403)
            for path in ("/metrics", "/%6detrics", "/v1/peers", "/v1//peers", "/v1/bans", "/network")
        ),
    ],
)
def test_only_public_routes_pass(visitor: HTTPSConnection, path: str, status: int) -> None:
    visitor.request("GET", path)
    with visitor.getresponse() as answer:
        assert answer.status == status


def test_access_log_has_no_query_strings(proxy: tuple[str, Path], visitor: HTTPSConnection) -> None:
    visitor.request("GET", "/v1/looks?hash=c0ffee", headers={"Referer": "https://node.example/?hash=c0ffee"})
    visitor.getresponse().close()
    log = proxy[1].parent / "access.log"
    wait_until(lambda: "GET /v1/looks" in log.read_text(), seconds=20, what="nginx logs the request")
    assert "c0ffee" not in log.read_text()
