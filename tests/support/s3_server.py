"""A real S3 server on loopback, SeaweedFS, behind a relay that a test can close to cause an outage.

`FaultyProxy` adds the errors of other providers, which SeaweedFS does not give on demand.
"""

import contextlib
import http.client
import http.server
import json
import os
import select
import socket
import socketserver
import subprocess
import threading
import time
from collections.abc import Iterator
from pathlib import Path

from .ports import free_ports

ACCESS_KEY, SECRET_KEY = "facechain-test", "not-a-secret"
START_SECONDS = 90
PARTS = ("master", "volume", "filer", "s3")


class Relay(socketserver.ThreadingTCPServer):
    """Passes connections on to a local port. While `is_down`, it drops them."""

    daemon_threads = True

    def __init__(self, port: int) -> None:
        super().__init__(("127.0.0.1", 0), _Pipe)
        self.target = ("127.0.0.1", port)
        self.is_down = False
        self.url = f"http://127.0.0.1:{self.server_address[1]}"


class _Pipe(socketserver.BaseRequestHandler):
    server: Relay

    def handle(self) -> None:
        with contextlib.suppress(OSError), socket.create_connection(self.server.target) as far:
            other = {self.request: far, far: self.request}
            while True:
                for end in select.select(list(other), [], [])[0]:
                    data = end.recv(2**16)
                    if not data or self.server.is_down:
                        return
                    other[end].sendall(data)


CUT = "send half of the answer, and close the connection"
SILENT = "never answer"


class FaultyProxy(http.server.ThreadingHTTPServer):
    """Passes requests on to a local port, unless `fault(request)` returns CUT, SILENT or (status, code, message)."""

    def __init__(self, target: tuple[str, int]) -> None:
        super().__init__(("127.0.0.1", 0), _Request)
        self.target = target
        self.fault = lambda _request: None
        self.headers: dict[str, str] = {}
        """Headers to set in every answer."""
        self.url = f"http://127.0.0.1:{self.server_address[1]}"


class _Request(http.server.BaseHTTPRequestHandler):
    server: FaultyProxy
    protocol_version = "HTTP/1.1"

    def log_message(self, *_) -> None:
        pass

    def pass_on(self) -> None:
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        self.kind = "LIST" if self.command == "GET" and "prefix=" in self.path else self.command
        fault = self.server.fault(self)
        if fault == SILENT:
            self.rfile.read()
            return
        if isinstance(fault, tuple):
            status, code, message = fault
            headers, content = [], f"<Error><Code>{code}</Code><Message>{message}</Message></Error>".encode()
        else:
            with contextlib.closing(http.client.HTTPConnection(*self.server.target)) as far:
                far.request(self.command, self.path, body, dict(self.headers))
                answer = far.getresponse()
                status, headers, content = answer.status, answer.getheaders(), answer.read()
        with contextlib.suppress(OSError):
            self.send_response_only(status)
            kept = [item for item in headers if item[0].lower() not in self.server.headers]
            for name, value in (*kept, *self.server.headers.items()):
                if name.lower() not in {"content-length", "transfer-encoding"}:
                    self.send_header(name, value)
            self.send_header("Content-Length", str(len(content)))
            self.send_header("Connection", "close")
            self.end_headers()
            self.wfile.write(content[: len(content) // 2] if fault == CUT else content)

    do_GET = do_PUT = do_DELETE = pass_on  # noqa: N815 - the names that the server looks for


def environment(url: str) -> dict[str, str]:
    """Return variables that leave an S3 client nothing to look up: no files, no metadata service, no proxy."""
    return {
        "AWS_ENDPOINT_URL": url,
        "AWS_ENDPOINT_URL_S3": url,
        "AWS_ACCESS_KEY_ID": ACCESS_KEY,
        "AWS_SECRET_ACCESS_KEY": SECRET_KEY,
        "AWS_SESSION_TOKEN": "",
        "AWS_DEFAULT_REGION": "us-east-1",
        "AWS_EC2_METADATA_DISABLED": "true",
        "AWS_CONFIG_FILE": os.devnull,
        "AWS_SHARED_CREDENTIALS_FILE": os.devnull,
        "NO_PROXY": "127.0.0.1",
        "no_proxy": "127.0.0.1",
    }


def command(folder: Path, ports: list[int]) -> list[str]:
    """Return the command of a server that keeps everything in a folder. It takes eight ports; S3 is on the first."""
    identity = {
        "name": "test",
        "credentials": [{"accessKey": ACCESS_KEY, "secretKey": SECRET_KEY}],
        "actions": ["Admin", "Read", "Write", "List"],
    }
    (folder / "s3.json").write_text(json.dumps({"identities": [identity]}))
    names = [f"{part}.port{kind}" for part in reversed(PARTS) for kind in ("", ".grpc")]
    return [
        *("weed", "server", "-s3", f"-dir={folder}", f"-s3.config={folder}/s3.json"),
        *("-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-s3.ip.bind=127.0.0.1", "-master.telemetry=false"),
        *("-s3.port.iceberg=0", "-s3.localSocket=s3.sock", "-filer.localSocket=filer.sock"),
        *("-master.volumeSizeLimitMB=64", "-volume.max=200", "-volume.minFreeSpace=0"),
        *(f"-{name}={port}" for name, port in zip(names, ports, strict=True)),
    ]


@contextlib.contextmanager
def s3_server(folder: Path) -> Iterator[Relay]:
    """Run the server until the context ends."""
    ports = free_ports(2 * len(PARTS))
    with (
        (folder / "log").open("wb") as log,
        subprocess.Popen(command(folder, ports), cwd=folder, stdout=log, stderr=log) as server,
        Relay(ports[0]) as relay,
    ):
        threading.Thread(target=relay.serve_forever, daemon=True).start()
        try:
            deadline = time.monotonic() + START_SECONDS
            while not _is_listening(ports[0]):
                assert server.poll() is None, (folder / "log").read_text()
                assert time.monotonic() < deadline, (folder / "log").read_text()
                time.sleep(0.1)
            yield relay
        finally:
            server.kill()
            relay.shutdown()


def _is_listening(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0
