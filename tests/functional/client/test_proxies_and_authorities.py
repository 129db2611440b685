"""Commands reach a node behind the shipped nginx through a real tinyproxy, and explain each way of failing."""

import asyncio
import platform
import re
import shutil
import socket
import ssl
import subprocess
from contextlib import ExitStack
from pathlib import Path
from urllib.parse import urlsplit

import pytest
import truststore
from aiohttp import web
from aiohttp.test_utils import TestServer

from facechain.client import NodeApi, UnreachableError
from facechain.client.base import node_requests, transport
from facechain.client.base.transport import proxy_for
from facechain.system.authorities import client_context
from facechain.version import RELEASED
from support.commands import failure, output
from support.deadline import wait_until
from support.nginx import CONFIG, needs_nginx, nginx_command, write_certificate
from support.noise import contents, noise
from support.ports import free_ports
from support.slow_line import SlowLine
from support.submitting import submit

needs_tinyproxy = pytest.mark.skipif(
    shutil.which("tinyproxy") is None, reason="needs tinyproxy (apt-get install tinyproxy-bin)"
)
PAGE = f"/statement/{'a' * 64}?network={'b' * 64}"


@pytest.fixture(autouse=True)
def no_variables(monkeypatch, tmp_path):
    monkeypatch.chdir(tmp_path)
    for name in ("https_proxy", "HTTPS_PROXY", "no_proxy", "NO_PROXY", "SSL_CERT_FILE", "SSL_CERT_DIR"):
        monkeypatch.delenv(name, raising=False)


def refuse_direct_connections(monkeypatch, url):
    connect, port = asyncio.SelectorEventLoop.sock_connect, urlsplit(url).port

    async def connect_elsewhere(loop, connection, address):
        if address[1] == port:
            raise ConnectionRefusedError
        await connect(loop, connection, address)

    monkeypatch.setattr(asyncio.SelectorEventLoop, "sock_connect", connect_elsewhere)


@pytest.fixture
def start():
    def is_listening(port):
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", port)) == 0

    def started(command, port):
        stack.callback(stack.enter_context(subprocess.Popen(command, stdout=subprocess.DEVNULL)).kill)
        wait_until(lambda: is_listening(port), seconds=20, what=f"{command[0]} listens")
        return port

    with ExitStack() as stack:
        yield started


@pytest.fixture
def secure(image_node, start, tmp_path, monkeypatch):
    """The address of a node behind nginx, whose certificate is trusted."""
    (port,) = free_ports(1)
    site = CONFIG.replace(":7441", f":{image_node.server.port}").replace(
        "listen 443", f"listen 127.0.0.1:{port}"
    )
    monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "fullchain.pem"))
    return f"https://127.0.0.1:{start(nginx_command(tmp_path, site, 'IP:127.0.0.1'), port)}"


@pytest.fixture
def plain(image_node, start, tmp_path):
    """Starts nginx with its defaults and some further settings, and returns its address."""

    def started(settings=""):
        (port,) = free_ports(1)
        target = f"location / {{ proxy_pass {image_node.url}; }}"
        site = f"server {{ listen 127.0.0.1:{port}; {settings} {target} }}"
        return f"http://127.0.0.1:{start(nginx_command(tmp_path, site, 'IP:127.0.0.1'), port)}"

    return started


@needs_nginx
@pytest.mark.parametrize(
    "limit, count, side",
    [("", 3, 700), ("client_max_body_size 40k;", 2, 200), ("client_max_body_size 40k;", 700, 4)],
    ids=["default", "large files", "large statement"],
)
def test_uploads_shrink_below_a_proxys_size_limit(plain, capsys, *, limit, count, side):
    folder = noise(count, side)
    (folder / "points.bin").write_bytes(b"points" * 20_000)
    options = ("--publish-folder", "--api", plain(limit), "--wait", "1")
    output(capsys, "fetch", output(capsys, *submit(folder, *options))["link"], "--out", "copy")
    assert contents(folder) <= contents(Path("copy"))
    assert Path("log").read_text().count("too large body") < 20


@needs_nginx
def test_error_names_the_proxys_limit_if_the_smallest_piece_is_refused(plain, capsys):
    command = submit(noise(1, 200), "--api", plain("client_max_body_size 8k;"), "--wait", "1")
    assert "client_max_body_size" in output(capsys, *command, code=5)["objects"]["skipped"]


@needs_nginx
def test_client_names_itself_and_accepts_a_large_header(plain, capsys):
    policy = f"set $some {'a' * 3_000}; add_header Content-Security-Policy {'$some' * 10};"
    firewall = f'if ($http_user_agent != "facechain/{RELEASED}") {{ return 403; }}'
    assert output(capsys, *submit(noise(1, 8), "--api", plain(policy + firewall)))["objects"] == {"sent": 1}


@pytest.fixture
def proxy(start, monkeypatch):
    """Starts a proxy with further settings, and returns its port. Loopback stands in for a remote host."""
    monkeypatch.setattr(transport, "is_local_link", lambda _: False)

    def started(settings=""):
        (port,) = free_ports(1)
        Path("proxy.conf").write_text(
            f"Port {port}\nListen 127.0.0.1\nTimeout 60\nBasicAuth ann s3cret.x\n{settings}\n"
        )
        return start(["tinyproxy", "-d", "-c", "proxy.conf"], port)

    return started


@needs_nginx
@needs_tinyproxy
def test_submit_and_fetch_go_through_the_proxy_despite_drops(secure, proxy, monkeypatch, capsys):
    """Direct connections fail here. After a drop while a tunnel opens, the client would otherwise avoid the proxy."""
    refuse_direct_connections(monkeypatch, secure)
    monkeypatch.setattr(node_requests, "DROP_DELAYS_SECONDS", (0.0,) * 8)
    with SlowLine(proxy(), mean_bytes_between_drops=600_000) as line:
        monkeypatch.setenv("HTTPS_PROXY", f"http://ann:s3cret%2Ex@127.0.0.1:{line.port}")
        receipt = output(capsys, *submit(folder := noise(1, 800), "--api", secure, "--wait", "1"))
        output(capsys, "fetch", receipt["link"], "--out", "copy")
    assert contents(Path("copy/images")) == contents(folder)
    assert min(line.up.carried_bytes, line.down.carried_bytes) > 3 * 800 * 800


@needs_nginx
@needs_tinyproxy
def test_client_connects_directly_if_the_proxy_refuses(secure, proxy, monkeypatch, capsys):
    with SlowLine(proxy("ConnectPort 443")) as line:
        monkeypatch.setenv("https_proxy", f"ann:s3cret.x@127.0.0.1:{line.port}")
        assert output(capsys, *submit(noise(2, 8), "--api", secure))["objects"] == {"sent": 2}
    assert line.connections == 1


@needs_tinyproxy
@pytest.mark.parametrize(
    "value,settings,expected",
    [
        ("http://{proxy}", "", "valid user name"),
        ("http://ann:s3cret@{proxy}", "", "valid user name"),
        ("http://ann:s3cret.x@{proxy}", "ConnectPort 443", "ask the proxy's administrator"),
        ("http://ann:s3cret.x@{proxy}", "", "it could not connect to the node"),
        ("http://ann:s3cret.x@{closed}", "", "check the host and the port in HTTPS_PROXY"),
        ("http://ann:s3cret/x@{proxy}", "", "percent-encoded"),
        ("socks5://ann:s3cret@{proxy}", "", "not the URL of an HTTP proxy"),
    ],
)
@pytest.mark.usefixtures("image_node")
def test_proxy_failure_has_its_cause_and_no_password(
    proxy, silent, monkeypatch, capsys, *, value, settings, expected
):
    closed = silent.removeprefix("http://")
    monkeypatch.setenv("HTTPS_PROXY", value.format(proxy=f"127.0.0.1:{proxy(settings)}", closed=closed))
    code, text = failure(capsys, "fetch", f"https://{closed}{PAGE}")
    assert (code, expected in text, "s3cret" in text, "ann:" in text) == (4, True, False, False), text


@needs_nginx
@pytest.mark.parametrize("system", ["Linux", "Darwin"])
@pytest.mark.parametrize("command", ["fetch", "audit"])
def test_unknown_authority_is_refused_and_the_next_step_names_the_variable(
    secure, monkeypatch, capsys, system, command
):
    monkeypatch.delenv("SSL_CERT_FILE")
    monkeypatch.setattr(platform, "system", lambda: system)
    code, text = failure(capsys, command, secure + PAGE)
    assert (code, "is not trusted" in text, "set SSL_CERT_FILE" in text) == (4, True, True), text


@needs_nginx
def test_advice_does_not_repeat_the_variable_that_is_set(secure, tmp_path, monkeypatch, capsys):
    (other := tmp_path / "other").mkdir()
    monkeypatch.setenv("SSL_CERT_FILE", file := str(write_certificate(other, "IP:127.0.0.1")[0]))
    assert f"intermediate ones to {file}" in failure(capsys, "fetch", secure + PAGE)[1]


@needs_nginx
async def test_authority_without_a_key_usage_is_refused_until_the_advice_is_followed(monkeypatch):
    def openssl(words):
        subprocess.run(
            ["openssl", "req", "-config", "bare.cnf", *words.split()], check=True, capture_output=True
        )

    Path("bare.cnf").write_text("[req]\ndistinguished_name=name\n[name]\n")
    authority = "-x509 -subj /CN=Lab -out ca.pem -addext basicConstraints=critical,CA:true"
    openssl(f"{authority} -newkey ed25519 -nodes -keyout ca.key")
    openssl(
        "-CA ca.pem -CAkey ca.key -subj /CN=node -newkey ed25519 -nodes -keyout node.key -out node.pem "
        "-addext subjectAltName=IP:127.0.0.1 -addext authorityKeyIdentifier=keyid"
    )
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain("node.pem", "node.key")
    monkeypatch.setenv("SSL_CERT_FILE", "ca.pem")

    async def status_of(url):
        async with NodeApi(url) as client:
            with pytest.raises(UnreachableError) as failed:
                await client.status()
        return failed.value

    node = TestServer(web.Application())
    await node.start_server(ssl=context)
    async with node:
        refusal = await status_of(url := str(node.make_url("")))
        assert refusal.code == "untrusted-certificate"
        usage = re.search(r"keyUsage=[\w,]+\w", refusal.advice)[0]
        await asyncio.to_thread(openssl, f"{authority} -key ca.key -addext {usage}")
        assert (await status_of(url)).status == 404


@needs_nginx
def test_certificate_of_another_host_gets_other_advice(secure, capsys):
    assert "use the host name" in failure(capsys, "fetch", secure.replace("127.0.0.1", "localhost") + PAGE)[1]


@pytest.mark.parametrize("system", ["Darwin", "Windows"])
def test_system_store_is_asked_unless_the_user_names_authorities(monkeypatch, system):
    monkeypatch.setattr(platform, "system", lambda: system)
    context = client_context()
    assert (type(context), context.verify_mode, context.check_hostname) == (
        truststore.SSLContext,
        ssl.CERT_REQUIRED,
        True,
    )
    monkeypatch.setenv("SSL_CERT_FILE", "own.pem")
    assert type(client_context()) is ssl.SSLContext


@pytest.mark.parametrize(
    "host,exempt,is_proxied",
    [
        *((host, "", False) for host in ("localhost", "a.localhost", "127.0.0.2", "::1")),
        *(
            ("node.lab.example", names, False)
            for names in ("*", "x, LAB.example", ".lab.example", "*.example", "node.lab.example:443")
        ),
        *(("node.lab.example", names, True) for names in ("", "ab.example", "node.lab.example:8443")),
        ("192.0.2.7", "192.0.2.0/24", False),
        ("192.0.2.7", "192.0.2.8", True),
        ("2001:db8::1", "2001:db8::/32", False),
    ],
)
def test_loopback_and_no_proxy_are_not_proxied(monkeypatch, host, exempt, is_proxied):
    monkeypatch.setenv("HTTPS_PROXY", "http://proxy.example")
    monkeypatch.setenv("NO_PROXY", exempt)
    assert (proxy_for(host, 443) is not None) == is_proxied
