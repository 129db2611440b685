"""`POST /v1/marked-images`: on a test network as the manual describes it, after a crash, and with every refusal."""

import asyncio
import hashlib
import io
import json
import os
import re
import signal
import subprocess
import sys
import urllib.error
import urllib.request
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager
from functools import partial
from pathlib import Path
from typing import Any

import pytest
from PIL import Image
from PIL.PngImagePlugin import PngInfo

from facechain.cli.common.certificate_options import write_trial_certificate
from facechain.cli.operate import upload_registration
from facechain.cli.testnet.control_nodes import TrialNetwork
from facechain.cli.testnet.create import create_testnet
from facechain.client.marking.manage_queued_images import backlogs
from facechain.node.api.auth.named_tokens import Scope, Tokens
from facechain.node.settings.config import NodeConfig
from support.api import Served, bearer, serve
from support.chain import STRANGER, SUBMITTER, make_genesis
from support.commands import Capture, failure, output
from support.deadline import wait_until
from support.live_folders import paths_in
from support.lone_node import LoneNode
from support.marking import chain
from support.node_processes import WarmNodeProcess, run_command
from support.pictures import make_picture
from support.portrait import make_portrait, picture_of
from support.programs import needs_program

PATH = "/v1/marked-images"
PROMPT = "a secret portrait, Steps: 20, Sampler: Euler, CFG scale: 7, Seed: 1"


def generated(seed: int) -> bytes:
    file, text = io.BytesIO(), PngInfo()
    text.add_text("parameters", PROMPT)
    picture_of(make_portrait(320, seed=seed)).save(file, "PNG", pnginfo=text)
    return file.getvalue()


def ask(
    url: str, token: str | None = None, image: bytes | None = None, headers: dict[str, str] | None = None
) -> tuple[int, bytes, Any]:
    request = urllib.request.Request(
        url, image, {**bearer(token), "Content-Type": "image/png", **(headers or {})}
    )
    try:
        answer = urllib.request.urlopen(request, timeout=120)
    except urllib.error.HTTPError as error:
        answer = error
    with answer:
        return answer.status, answer.read(), answer.headers


def wait_for_registration(api: str, file: bytes) -> dict[str, Any]:
    url = f"{api}/v1/images/{hashlib.sha256(file).hexdigest()}"
    wait_until(lambda: ask(url)[0] == 200, seconds=120, what="the node has the registration")
    return json.loads(ask(url)[1])


@pytest.fixture(scope="module")
def testnet(tmp_path_factory: pytest.TempPathFactory) -> Iterator[dict[str, Any]]:
    """What `testnet up` prints for two nodes; `token` and `near` are set by the lines that it and the manual give."""
    root = tmp_path_factory.mktemp("marking") / "net"
    up = run_command(
        "testnet", "up", "--nodes", "2", "--mine", "--keep", "--json", "--dir", str(root), seconds=280
    )
    try:
        assert up.returncode == 0, up.stderr
        page = (Path(__file__).parents[3] / "docs/testnet.md").read_text(encoding="utf-8")
        exports = "\n".join(
            re.findall(r"^(?:  export |    export TOKEN=).*$", up.stderr + page, re.MULTILINE)
        )
        shell = subprocess.run(
            ["sh", "-euc", f"{exports}\necho $TOKEN $FACECHAIN_API"],
            capture_output=True,
            text=True,
            check=True,
        )
        token, near = shell.stdout.split()
        made = json.loads(up.stdout)
        yield {**made, "token": token, "near": near, "far": made["nodes"][1]["api"]}
    finally:
        TrialNetwork.open(root).stop()


@needs_program("curl")
def test_an_image_marked_with_curl_is_found_on_another_node_and_served_by_none(
    testnet: dict[str, Any], tmp_path: Path, capsys: Capture
) -> None:
    page = (Path(__file__).parents[3] / "docs/api.md").read_text(encoding="utf-8")
    (steps,) = (
        block for block in re.findall(r"^```sh\n(.*?)^```$", page, re.MULTILINE | re.DOTALL) if PATH in block
    )
    (tmp_path / "image.png").write_bytes(generated(1))
    variables = {
        "TOKEN": testnet["token"],
        "NODE": testnet["near"],
        "FACECHAIN_API": testnet["near"],
        "no_proxy": "*",
    }
    done = subprocess.run(
        ["sh", "-euc", steps],
        check=False,
        cwd=tmp_path,
        env=os.environ | variables,
        capture_output=True,
        text=True,
        timeout=120,
    )
    assert done.returncode == 0, done.stdout + done.stderr
    marked = tmp_path / "marked.png"
    file_hash = hashlib.sha256(marked.read_bytes()).hexdigest()
    assert json.loads(done.stdout)["handle"] == file_hash
    assert PROMPT.encode() in marked.read_bytes()

    wait_for_registration(testnet["far"], marked.read_bytes())
    there = ("--api", testnet["far"], "--data-dir", testnet["wallet"])
    audit = output(capsys, "audit", str(marked), *there)
    assert audit["result"] == "verified"
    assert output(capsys, "detect", str(marked), *there)["registration"]["model"] == "sdxl"
    with Image.open(marked) as image:
        image.convert("RGB").save(tmp_path / "copy.jpg", quality=85)
    copy = output(capsys, "detect", str(tmp_path / "copy.jpg"), *there, code=2)
    assert copy["registration"]["file_hash"] == file_hash
    found_by = {item["layer"] for item in copy["layers"] if item["result"] == "altered"}
    assert (found_by, copy["confirmed"]) == ({"watermark", "look"}, False)
    upload = partial(ask, f"{testnet['near']}/v1/detect", None, (tmp_path / "copy.jpg").read_bytes())
    wait_until(
        lambda: json.loads(upload()[1])["confirmed"], seconds=120, what="the marking node confirms the match"
    )
    for node in testnet["nodes"]:
        assert [ask(f"{node['api']}/{path}/{file_hash}")[0] for path in ("v1/objects", "thumbnail")] == [
            404,
            404,
        ]


def test_publishing_and_leaving_out_the_perceptual_hash_are_explicit(testnet: dict[str, Any]) -> None:
    near, far, token = (testnet[name] for name in ("near", "far", "token"))
    query = f"model=Fl%C3%BCx&model_version=1.1&model_weights={'ab' * 32}&publish=true&remove_prompts=true"
    status, published, headers = ask(f"{near}{PATH}?{query}", token, generated(2))
    assert (status, headers["Content-Type"], headers["Cache-Control"]) == (200, "image/png", "no-store")
    assert PROMPT.encode() not in published
    _, private, _ = ask(f"{near}{PATH}?model=flux&perceptual_hash=false", token, generated(3))

    (claim,) = wait_for_registration(far, published)["claims"]
    assert claim["pixel_hash"] == headers["Facechain-Pixel-Hash"]
    model = claim["model"]
    assert (model["name"], model["details"], model["artifact"]) == (
        "Flüx",
        {"model_version": "1.1"},
        "ab" * 32,
    )
    assert (
        json.loads(ask(f"{near}{headers['Facechain-Receipt']}?wait=1", token)[1])["batch"] == claim["batch"]
    )
    file = f"{near}/v1/objects/{headers['Facechain-File-Hash']}"
    wait_until(lambda: ask(file)[1] == published, seconds=120, what="the published file is served")
    assert [item["public"] for item in wait_for_registration(far, private)["claims"]] == [False]


def test_returned_images_are_registered_once_and_without_a_request_after_the_node_is_killed(
    tmp_path: Path,
) -> None:
    network = create_testnet(tmp_path / "net", count=1, mines=True)
    token, folder = network.signing_token_file.read_text().strip(), network.root / "node-1"
    with WarmNodeProcess(folder, network.genesis_file) as node:
        status, marked, headers = ask(
            f"{node.api}{PATH}?model=sdxl&watermark=false", token, make_picture(1).data
        )
        later = [
            ask(f"{node.api}{PATH}?model=sdxl&watermark=false{more}", token, make_picture(seed).data)[1]
            for seed, more in ((2, ""), (3, "&publish=true"))
        ]
        node.end(signal.SIGKILL)
    assert status == 200
    assert [item.unsent for item in backlogs(folder)] == [3]
    with WarmNodeProcess(folder, network.genesis_file, "--mine", "--mining-key", "producer") as node:
        for file in (marked, *later):
            assert len(wait_for_registration(node.api, file)["claims"]) == 1
        served = f"{node.api}/v1/objects/{hashlib.sha256(later[1]).hexdigest()}"
        wait_until(lambda: ask(served)[1] == later[1], seconds=120, what="the published file is served")
        wait_until(
            lambda: paths_in(folder, f"references/**/{headers['Facechain-File-Hash']}*"),
            seconds=120,
            what="the node keeps the reference",
        )
        assert ask(node.api + headers["Facechain-Receipt"], token)[0] == 200


@asynccontextmanager
async def marking_node(folder: Path, *, certified: bool = True) -> AsyncIterator[tuple[Served, str]]:
    """A node that marks, and a token that signs."""
    config, genesis, tokens = NodeConfig(data_dir=folder), make_genesis(), Tokens(folder / "tokens")
    if certified:
        write_trial_certificate(config.layout, chain())
    token = tokens.add("service", Scope.SUBMIT, SUBMITTER)
    marking = upload_registration.MarkingClients(config, genesis.network_id)
    async with serve(LoneNode(genesis), tokens=tokens, marking=marking) as served:
        yield served, token


async def mark(
    served: Served, token: str | None, query: str, image: bytes | None = None
) -> tuple[int, bytes, Any]:
    return await asyncio.to_thread(
        ask, f"{served.server.url}{PATH}?{query}", token, image or make_picture(1).data
    )


async def refusal(
    served: Served, token: str | None, query: str, image: bytes | None = None
) -> tuple[int, str, str]:
    status, body, _ = await mark(served, token, query, image)
    error = json.loads(body)["error"]
    return status, error["code"], error["message"]


async def test_an_unreadable_watermark_has_its_own_error_and_can_be_left_out(tmp_path: Path) -> None:
    sticker, file = Image.new("RGBA", (256, 256)), io.BytesIO()
    sticker.paste("red", (0, 0, 16, 16))
    sticker.save(file, "PNG")
    async with marking_node(tmp_path) as (served, token):
        status, code, message = await refusal(served, token, "model=a", file.getvalue())
        assert (status, code, "watermark_optional=true" in message) == (400, "watermark-impossible", True)
        status, _, headers = await mark(served, token, "model=a&watermark_optional=true", file.getvalue())
        assert (status, "It has no watermark" in headers["Facechain-Notes"]) == (200, True)
        await served.get(headers["Facechain-Receipt"], headers=bearer(token))


async def test_each_mistake_is_refused_and_registers_nothing(tmp_path: Path) -> None:
    async with marking_node(tmp_path) as (served, token):
        tokens = Tokens(tmp_path / "tokens")
        plain, stranger = tokens.add("plain", Scope.SUBMIT), tokens.add("stranger", Scope.SUBMIT, STRANGER)
        for arguments, status, code, words in (
            ((None, "model=a"), 401, "token-required", "token"),
            ((plain, "model=a"), 403, "no-signer", "node token new"),
            ((stranger, "model=a"), 403, "unauthorized-author", "otherwise, to grant the submitter role"),
            ((token, ""), 400, "bad-request", "?model=NAME"),
            ((token, "model=a%0Ab"), 400, "bad-request", "control characters"),
            ((token, "model=a&model_weights=12"), 400, "bad-request", "64 hex digits"),
            ((token, "model=a&private=true"), 400, "unknown-parameter", "perceptual_hash"),
            ((token, "model=a&publish=no"), 400, "bad-request", "true or false"),
            ((token, "model=a&publish=true&perceptual_hash=false"), 400, "bad-request", "cannot be combined"),
            ((token, "model=a&source_type=camera"), 400, "bad-request", "generated or composite"),
            ((token, "model=a&watermark_strength=3"), 400, "bad-request", "faint or normal or strong"),
            ((token, "model=a"), 400, "image-refused", "add watermark=false"),
            ((token, "model=a", b"no image"), 400, "image-refused", ""),
        ):
            found = await refusal(served, *arguments)
            assert (*found[:2], words in found[2]) == (status, code, True), found
        unknown = await served.get(f"{PATH}/{'ab' * 32}", status=404, headers=bearer(token))
        assert unknown["error"]["code"] == "not-marked"
        await served.get(f"{PATH}/{'ab' * 32}", status=403)
    assert not list(served.node.pool.leaves())


async def test_a_node_without_a_certificate_says_so_and_marks_once_it_has_one(tmp_path: Path) -> None:
    async with marking_node(tmp_path, certified=False) as (served, token):
        status, code, message = await refusal(served, token, "model=a&watermark=false")
        assert (status, code) == (501, "marking-unavailable")
        assert "facechain certificate new" in message
        write_trial_certificate(NodeConfig(data_dir=tmp_path).layout, chain())
        with pytest.MonkeyPatch.context() as patch:
            patch.setitem(sys.modules, "c2pa", None)
            status, _, message = await refusal(served, token, "model=a&watermark=false")
        assert (status, "must install the 'c2pa' extra" in message) == (501, True)
        (tmp_path / "certificate/key.pem").chmod(0o644)
        status, _, message = await refusal(served, token, "model=a&watermark=false")
        assert (status, str(tmp_path) in message) == (501, False)
        (tmp_path / "certificate/key.pem").chmod(0o600)
        assert (await mark(served, token, "model=a&watermark=false"))[0] == 200
    assert any(served.node.pool.get(leaf).header.batch for leaf in served.node.pool.leaves()), (
        "submitted at the end"
    )


async def test_a_full_backlog_is_refused_and_a_receipt_does_not_wait_for_ever(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(
        upload_registration,
        "AsyncMarkingClient",
        partial(upload_registration.AsyncMarkingClient, backlog_max=1),
    )
    monkeypatch.setattr(upload_registration, "RECEIPT_WAIT_SECONDS", 0.05)
    async with marking_node(tmp_path) as (served, token):
        _, _, headers = await mark(served, token, "model=a&watermark=false")
        receipt = await served.get(f"{headers['Facechain-Receipt']}?wait=1", headers=bearer(token))
        assert receipt["confirmations"] == 0
        status, body, headers = await mark(served, token, "model=a&watermark=false", make_picture(2).data)
        assert (status, json.loads(body)["error"]["code"], headers["Retry-After"]) == (
            429,
            "backlog-full",
            "10",
        )
        assert str(tmp_path).encode() not in body


async def test_a_request_with_an_idempotency_key_can_be_repeated(tmp_path: Path) -> None:
    async with marking_node(tmp_path) as (served, token):
        post = partial(asyncio.to_thread, ask, f"{served.server.url}{PATH}?model=a&watermark=false", token)
        first, again, other, reused = [
            await post(make_picture(number).data, {"Idempotency-Key": key})
            for number, key in ((1, "order-1"), (1, '"order-1"'), (1, "order-2"), (2, "order-1"))
        ]
        empty, long = [
            [await post(make_picture(3).data, {"Idempotency-Key": key}) for _ in range(2)]
            for key in ("", "k" * 2_000)
        ]
    assert again[:2] == first[:2] != other[:2]
    assert (reused[0], json.loads(reused[1])["error"]["code"]) == (422, "idempotency-key-reused")
    assert [answer[0] for answer in (*empty, *long)] == [200] * 4
    assert (empty[0][1] == empty[1][1], long[0][1] == long[1][1]) == (False, True)
    assert [item.unconfirmed for item in backlogs(tmp_path)] == [5]


async def test_an_idle_key_is_forgotten_and_opened_again(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(upload_registration, "KEY_IDLE_SECONDS", 0.2)
    async with marking_node(tmp_path) as (served, token):
        for _ in range(2):
            await served.get(f"{PATH}/{'ab' * 32}", status=404, headers=bearer(token))
            holding = [task for task in asyncio.all_tasks() if task.get_name() == "marking client"]
            await asyncio.wait_for(asyncio.gather(*holding), 60)
        assert (await mark(served, token, "model=a&watermark=false"))[0] == 200


def test_a_node_does_not_start_with_the_wrong_key_for_its_certificate(
    tmp_path: Path, capsys: Capture, monkeypatch: pytest.MonkeyPatch
) -> None:
    network = create_testnet(tmp_path / "net", count=1, mines=False)
    write_trial_certificate(network.wallet, chain())
    monkeypatch.setenv("FACECHAIN_NODE_MARK_CERTIFICATE", str(network.wallet.certificate / "chain.pem"))
    arguments = ("--data-dir", str(network.root / "node-1"), "--genesis", str(network.genesis_file))
    code, line = failure(
        capsys, "node", "start", *arguments, "--listen", "127.0.0.1:0", "--api", "127.0.0.1:0"
    )
    assert code == 3
    assert "not the private key for Example GmbH" in line
