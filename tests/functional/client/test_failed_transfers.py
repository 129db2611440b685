"""How a transfer ends when the node restarts, a proxy answers in its place, or a file cannot be sent."""

import asyncio
import shutil
import ssl
from contextlib import asynccontextmanager, nullcontext, suppress

import pytest
from aiohttp import web
from aiohttp.test_utils import TestServer

from facechain import __version__
from facechain.cli.main import run
from facechain.client import NodeApi, UnreachableError, UploadResult, UploadState
from facechain.client.base import retries, transport
from facechain.client.submitting.delivering.batch_upload import BatchUpload
from facechain.node.api.base.error_responses import ApiProblem
from facechain.node.api.base.image_file_storage import ImageFileStore
from facechain.node.keys.keystore import Keystore
from support.chain import PRODUCER
from support.commands import output
from support.folder_trees import image, read_tree, write_tree
from support.live_folders import contents_in
from support.nginx import needs_nginx, write_certificate
from support.relay import relay
from support.submitting import submit

FACES = {f"{number}.png": image(number) for number in range(3)}
SET = FACES | {"README.md": b"Faces", "job.log": b"started", "table.csv": b"1,2"}
RESTART_SECONDS = 20


@pytest.fixture(autouse=True)
def pauses(monkeypatch, tmp_path):
    """The pauses between repetitions, which take no time."""
    monkeypatch.chdir(tmp_path)
    made = []

    async def pause(seconds):
        made.append(seconds)

    monkeypatch.setattr(retries, "pause", pause)
    return made


def stored():
    return set(contents_in("objects", "**/" + "[0-9a-f]" * 64).values())


@pytest.mark.parametrize(
    "status, path",
    [(502, "/v1/statements"), (504, "/v1/objects"), (503, "/attachments"), (502, "/withdrawals")],
)
async def test_submit_and_fetch_outlast_a_restart_behind_a_proxy(image_node, capsys, pauses, status, path):
    def restart(asked, body):
        is_down = sum(pauses) < RESTART_SECONDS and (pauses or path in asked)
        return web.Response(status=status, text="Bad Gateway") if is_down else body

    async with relay(image_node.url, restart) as url:
        command = submit(write_tree("ours", SET), "--publish-folder", "--wait", "1", "--api", url)
        receipt = await asyncio.to_thread(output, capsys, *command)
        assert sum(pauses) >= RESTART_SECONDS
        pauses.clear()
        await asyncio.to_thread(output, capsys, "fetch", receipt["link"], "--api", url, "--out", "theirs")
    assert (read_tree("theirs"), sum(pauses) >= RESTART_SECONDS) == (SET, True)


def healthy():
    async def answer(_request):
        return web.json_response({"height": 1})

    app = web.Application()
    app.router.add_get("/healthz", answer)
    return app


async def test_refused_connection_is_repeated_only_once_the_node_has_answered(pauses, monkeypatch):
    async def start_again(seconds):
        pauses.append(seconds)
        if sum(pauses) >= RESTART_SECONDS:
            await second.start_server()

    async with TestServer(healthy()) as first, NodeApi(url := str(first.make_url(""))) as client:
        second = TestServer(healthy(), port=first.port)
        await client.get("/healthz")
        await first.close()
        async with NodeApi(url) as fresh:
            with pytest.raises(UnreachableError) as refused:
                await fresh.persistent().get("/healthz")
        assert (refused.value.code, pauses) == ("no-connection", [])
        monkeypatch.setattr(retries, "pause", start_again)
        assert await client.persistent().get("/healthz") == {"height": 1}
        await second.close()


@pytest.mark.parametrize(
    "path, closes, requests",
    [("/v1/evidence", 1, 2), ("/v1/objects/missing", 1, 2), ("/v1/evidence", 9, 2), ("/v1/statements", 1, 1)],
)
async def test_only_a_post_that_changes_nothing_is_repeated_once_after_a_close(path, closes, requests):
    arrived = []

    async def answer(request):
        if request.method == "POST":
            arrived.append(await request.json())
            if len(arrived) <= closes:
                request.transport.close()
        return web.json_response({"version": __version__})

    app = web.Application()
    app.router.add_route("*", "/{path:.*}", answer)
    async with TestServer(app) as server, NodeApi(str(server.make_url(""))) as client:
        await client.check_version()
        with pytest.raises(UnreachableError) if closes >= requests else nullcontext():
            await client.call("POST", path, content={"some": 1})
    assert arrived == [{"some": 1}] * requests


async def test_bad_gateway_fails_at_once_if_the_node_has_never_answered(image_node, pauses):
    async with relay(image_node.url, lambda *_: web.Response(status=502)) as url, NodeApi(url) as client:
        with pytest.raises(UnreachableError) as failed:
            await client.persistent().status()
    assert (failed.value.code, pauses) == ("bad-gateway", [])


@pytest.mark.parametrize(
    "name, options", [("job.log", ["--publish-folder"]), ("0.png", ["--publish-folder"]), ("0.png", [])]
)
def test_changed_file_fails_the_command_and_stops_no_other(image_node, capsys, monkeypatch, name, options):
    upload = BatchUpload.run

    def change_first(self):
        write_tree("ours", {name: b"changed"})
        return upload(self)

    with monkeypatch.context() as patch:
        patch.setattr(BatchUpload, "run", change_first)
        assert run(submit(write_tree("ours", SET), "--wait", "1", *options)) == 2
    first = capsys.readouterr().out.splitlines()[0]
    assert (first.startswith("UPLOAD FAILED: "), first.endswith(name)) == (True, True)
    expected = set((SET if options else FACES).values())
    assert expected - stored() == {SET[name]}
    output(capsys, "submit", "--resume", code=2)
    write_tree("ours", SET)
    output(capsys, "submit", "--resume")
    assert expected <= stored()


@pytest.mark.parametrize("status, cause, code", [(503, "storage-unavailable", 4), (507, "object-folder", 5)])
def test_node_that_stores_no_image_fails_the_command_and_gets_the_attachments(
    image_node, capsys, monkeypatch, *, status, cause, code
):
    def fail(*_):
        raise ApiProblem(status, cause, "no place for images")

    for method in ("keep_all", "put"):
        monkeypatch.setattr(ImageFileStore, method, fail)
    assert run(submit(write_tree("ours", SET), "--publish-folder", "--wait", "1")) == code
    assert capsys.readouterr().out.startswith(f"UPLOAD FAILED: {cause}")
    assert set(SET.values()) - stored() == set(FACES.values())


def test_image_that_another_batch_keeps_private_stops_no_other(image_node, capsys, data_dir):
    Keystore(data_dir / "keys").add("other", PRODUCER, None)
    first = write_tree("theirs", {"0.png": FACES["0.png"]})
    output(
        capsys,
        "submit",
        "--batch",
        str(first),
        "--unpublished",
        "--disclose",
        "previews",
        "--key",
        "other",
        "--data-dir",
        str(shutil.copytree(data_dir, "their data")),
        "--wait",
        "1",
    )
    objects = output(capsys, *submit(write_tree("ours", FACES), "--wait", "1"), code=5)["objects"]
    assert (objects["sent"], objects["failed"], "0.png: not-published" in objects["skipped"]) == (2, 1, True)


@pytest.mark.parametrize(
    "labels, state, is_lasting",
    [
        ("not uploaded, because this node takes no labels; submit it", UploadState.NOT_TAKEN, False),
        (
            "not uploaded, because published-labels.json in b is missing or changed",
            UploadState.UNREADABLE,
            False,
        ),
        ("not uploaded: oversized: too large", UploadState.UNKNOWN, True),
        (
            "not uploaded: PUT was answered with status 403 by a server that is not a facechain node",
            UploadState.UNKNOWN,
            True,
        ),
    ],
)
def test_receipt_of_an_earlier_release_is_read_by_its_sentences(labels, state, is_lasting):
    result = UploadResult.from_json({"sent": 1, "labels": labels})
    reworded = UploadResult.from_json(result.to_json() | {"labels": "other words"})
    assert {(item.labels_state, item.is_refusal_lasting) for item in (result, reworded)} == {
        (state, is_lasting)
    }


@asynccontextmanager
async def inspecting_proxy(context, status):
    """Accept every tunnel, and send an error page inside it."""

    async def answer(reader, writer):
        with suppress(OSError, asyncio.IncompleteReadError):
            await reader.readuntil(b"\r\n\r\n")
            writer.write(b"HTTP/1.1 200 OK\r\n\r\n")
            await writer.start_tls(context)
            await reader.readuntil(b"\r\n\r\n")
            writer.write(b"HTTP/1.1 %d No\r\nContent-Type: text/html\r\nContent-Length: 2\r\n\r\nno" % status)
            await writer.drain()
        writer.close()

    async with await asyncio.start_server(answer, "127.0.0.1", 0) as server:
        yield f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}"


@needs_nginx
@pytest.mark.parametrize("status", [200, 403, 503])
async def test_client_connects_directly_if_a_proxy_sends_its_own_page(tmp_path, monkeypatch, silent, status):
    certificate, key = write_certificate(tmp_path, "IP:127.0.0.1")
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificate, key)
    monkeypatch.setattr(transport, "is_local_link", lambda _: False)
    monkeypatch.setenv("SSL_CERT_FILE", str(certificate))
    monkeypatch.setenv("no_proxy", "")
    node = TestServer(healthy())
    await node.start_server(ssl=context)
    async with node, inspecting_proxy(context, status) as proxy:
        monkeypatch.setenv("https_proxy", proxy)
        async with NodeApi(str(node.make_url(""))) as client:
            assert await client.get("/healthz") == {"height": 1}
        if status != 200:
            async with NodeApi(silent.replace("http", "https")) as client:
                with pytest.raises(UnreachableError, match="HTTPS_PROXY"):
                    await client.get("/healthz")
