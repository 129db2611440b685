"""Programs that keep a client open while their single server restarts."""

import json
import re
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path
from urllib.error import HTTPError, URLError
from urllib.request import urlopen

import pytest

from facechain.cli.main import run
from facechain.client import NodeClient, read_key
from facechain.node.keys.keystore import write_key_file
from facechain.system.data_dir import DataDir
from support.deadline import wait_until
from support.node_processes import WarmNodeProcess
from support.pictures import make_picture
from support.ports import free_ports

PAGE = (Path(__file__).parents[3] / "docs/client.md").read_text(encoding="utf-8")
BLOCKS = re.findall(r"^```python\n(.*?)^```$", PAGE, re.MULTILINE | re.DOTALL)
SECONDS = 90.0


class Server:
    def __init__(self, folder):
        self.layout, self.port = DataDir(root=folder), free_ports(1)[0]
        self.key = read_key(self.layout.keys / "publisher.pem")

    def running(self, *options):
        address = ("--api", f"127.0.0.1:{self.port}")
        return WarmNodeProcess(self.layout.root, self.layout.genesis_file, *address, *options)


@pytest.fixture
def server(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("FACECHAIN_DATA_DIR", str(tmp_path / "lab"))
    cheap = ("--param", "pow-limit-bits=0x1f100000")
    assert run(["network", "init", "--name", "Lab", "--single-server", "--no-passphrase", *cheap]) == 0
    server = Server(tmp_path / "lab")
    monkeypatch.setenv("FACECHAIN_API", f"http://127.0.0.1:{server.port}")
    write_key_file(Path("alice.pem"), server.key, b"correct horse")
    return server


def post(port, path, data):
    try:
        with urlopen(f"http://127.0.0.1:{port}{path}", data, timeout=SECONDS) as response:
            return response.status, json.load(response)
    except HTTPError as error:
        with error:
            return error.code, json.load(error)


def test_wait_for_finality_outlasts_a_restart(server):
    with ThreadPoolExecutor() as pool, NodeClient() as client:
        with server.running("--no-mine") as node:
            receipt = client.submit([make_picture(1).data], key=server.key)
            node.end()
        waiting = pool.submit(client.wait, receipt, confirmations="final", timeout_seconds=SECONDS)
        with server.running():
            height = waiting.result().parts[0].height
            assert client.ask(lambda api: api.checkpoints()).final_height >= height
            client.retract(make_picture(1).data, key=server.key, reason="a test", wait="final")
            assert client.audit(make_picture(1).data).result == "withdrawn"


def test_manuals_service_outlasts_a_restart_with_a_new_token(server):
    pytest.importorskip("uvloop")
    (service,) = (block for block in BLOCKS if "FastAPI" in block)
    Path("service.py").write_text(service)
    first, second, port = make_picture(1).data, make_picture(2).data, free_ports(1)[0]
    command = [sys.executable, "-m", "uvicorn", "service:app", "--port", str(port), "--loop", "uvloop"]

    def answer():
        with suppress(URLError):
            return post(port, "/audits", b"no image")

    with server.running() as node, subprocess.Popen(command) as uvicorn:
        try:
            assert wait_until(answer, seconds=SECONDS, what="the service answers")[0] == 422
            assert post(port, "/images", first)[0] == 200
            node.end()
            assert post(port, "/audits", first)[0] == 503
            server.layout.api_token_file.unlink()
            with server.running():
                assert post(port, "/images", second)[0] == 200
                assert post(port, "/audits", first)[1]["result"] == "verified"
        finally:
            uvicorn.kill()


def test_the_manuals_first_lines_make_register_prove_and_load_portraits(server):
    assert len(BLOCKS[0].splitlines()) <= 10
    Path("example.py").write_text(BLOCKS[0] + "print(*(len(pixels) for pixels, _ in loader))\n")
    with server.running():
        done = subprocess.run([sys.executable, "example.py"], capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    proven, sizes = done.stdout.splitlines()
    assert (proven, sum(map(int, sizes.split()))) == ("proven synthetic: True", 1000)
