"""Transfers over lines that are slow, drop or fall silent. The limits are short, so that nothing waits for long."""

import asyncio
import random
from contextlib import suppress
from pathlib import Path

import aiohttp
import pytest

from facechain.cli.main import run
from facechain.client.base import node_requests, retries, transport
from facechain.client.base.errors import UnreachableError
from facechain.client.base.low_level_client import NodeApi
from facechain.consensus.base.hashing import sha256
from facechain.consensus.statement import Statement
from facechain.media.dataset.attachments import RecordedFile
from facechain.node.api.base.error_responses import ApiProblem
from facechain.node.api.base.image_file_storage import ImageFileStore
from facechain.node.wire import stall_limit
from support.api import serve
from support.commands import output
from support.deadline import eventually
from support.live_folders import contents_in
from support.noise import contents, noise
from support.slow_line import SlowLine
from support.submitting import submit

STALL_SECONDS = 0.5


@pytest.fixture(autouse=True)
def short_pauses(monkeypatch, tmp_path):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(node_requests, "DROP_DELAYS_SECONDS", (0.0,) * 8)


@pytest.fixture
def short_stalls(monkeypatch):
    monkeypatch.setattr(node_requests, "REQUEST_SECONDS", STALL_SECONDS)
    monkeypatch.setattr(transport, "BUFFERED_BYTES_PER_SECOND", 2**20)


def there_and_back(capsys, line, folder, *options):
    receipt = output(capsys, *submit(folder, "--api", line.url, "--wait", "1", *options))
    uploading = line.drops
    output(capsys, "fetch", receipt["link"], "--out", "copy")
    assert 0 < uploading < line.drops
    assert contents(folder) <= contents(Path("copy"))


def die_after(monkeypatch, line, method, calls):
    """Drop the line after some successful calls of a method of the client."""
    real, left = getattr(NodeApi, method), iter(range(calls))

    async def dropping(client, *arguments):
        if next(left, None) is None:
            line.drop()
            await eventually(lambda: line.drops, seconds=5, what="the drop")
        return await real(client, *arguments)

    monkeypatch.setattr(NodeApi, method, dropping)


def pieces():
    return [len(data) for data in contents_in("objects", "**/*.part").values()]


@pytest.mark.parametrize("count,side", [(1, 800), (100, 80)])
def test_images_are_uploaded_and_fetched_over_a_connection_that_drops_often(image_node, capsys, count, side):
    with SlowLine(image_node.server.port, mean_bytes_between_drops=250_000) as line:
        there_and_back(capsys, line, noise(count, side))
    assert pieces() == []


def test_attachments_arrive_despite_drops(image_node, capsys):
    folder = noise(1, 8)
    for number, size in enumerate((1_500_000, *[30_000] * 40)):
        (folder / f"{number}.bin").write_bytes(random.Random(number).randbytes(size))
    with SlowLine(image_node.server.port, mean_bytes_between_drops=500_000) as line:
        there_and_back(capsys, line, folder, "--publish-folder")


def test_encrypted_image_travels_in_pieces(image_node, capsys):
    with SlowLine(image_node.server.port, mean_bytes_between_drops=250_000) as line:
        assert output(capsys, *submit(noise(1, 500), "--api", line.url, "--encrypt"))["objects"] == {
            "sent": 1
        }


@pytest.mark.usefixtures("short_stalls")
def test_transfer_continues_after_the_line_falls_silent(image_node, capsys):
    with SlowLine(image_node.server.port, mean_bytes_between_drops=500_000, silent=True) as line:
        there_and_back(capsys, line, noise(1, 520))


def test_statement_arrives_although_the_line_never_lasts_for_all_of_it(image_node, capsys):
    with SlowLine(image_node.server.port, mean_bytes_between_drops=40_000, bytes_per_second=400_000) as line:
        receipt = output(capsys, *submit(noise(800, 8), "--api", line.url, "--no-objects"))
        name = bytes.fromhex(receipt["parts"][0]["id"])

        async def download():
            async with NodeApi(line.url) as client:
                return await client.persistent().statement_bytes(name)

        assert Statement.decode(asyncio.run(download())).id == name


@pytest.mark.parametrize("part", ["everything", "payload", "signature"])
def test_statement_is_sent_again_if_the_node_has_wrong_pieces(image_node, capsys, monkeypatch, part):
    finish, spoiled = NodeApi.submit_uploaded, []

    async def spoil_once(client, statement):
        if not spoiled:
            data = statement.encode()
            right = getattr(statement, part, data)
            async with NodeApi(image_node.url, token=image_node.token) as direct:
                spoiled.append(
                    await direct.put_statement_piece(statement.id, 0, data.replace(right, right[::-1]))
                )
        return await finish(client, statement)

    monkeypatch.setattr(NodeApi, "submit_uploaded", spoil_once)
    with SlowLine(image_node.server.port, mean_bytes_between_drops=40_000, bytes_per_second=400_000) as line:
        assert output(capsys, *submit(noise(800, 8), "--api", line.url, "--no-objects"))["complete"]
    assert spoiled


def test_thumbnails_arrive_despite_drops(image_node, capsys):
    with SlowLine(image_node.server.port, mean_bytes_between_drops=60_000) as line:
        receipt = output(
            capsys, *submit(noise(20, 128), "--api", line.url, "--unpublished", "--disclose", "previews")
        )
    assert line.drops
    assert "transfer_error" not in receipt["objects"]


def test_statement_is_sent_again_after_a_drop(image_node, capsys, monkeypatch):
    accept = image_node.node.submit

    async def lose_the_answer(statements):
        answers = await accept(statements)
        line.drop()
        return answers

    monkeypatch.setattr(image_node.node, "submit", lose_the_answer)
    with SlowLine(image_node.server.port) as line:
        receipt = output(capsys, *submit(noise(2, 8), "--api", line.url))
    assert (receipt["complete"], line.drops) == (True, len(receipt["stages"]) + 1)


@pytest.mark.parametrize("then", ["resumed", "damaged"])
def test_failed_upload_is_reported_first_and_its_pieces_are_kept(image_node, capsys, monkeypatch, then):
    folder = noise(1, 400)
    with SlowLine(image_node.server.port, outage_seconds=1e9) as line, monkeypatch.context() as patch:
        die_after(patch, line, "put_object_piece", 1)
        assert run(submit(folder, "--api", line.url, "--wait", "0")) == UnreachableError.exit_code
    out, err = capsys.readouterr()
    assert out.startswith("UPLOAD FAILED: ")
    assert f"connection to the node at {line.url}" in out.splitlines()[0]
    assert "next: check your network connection, and then run `facechain submit --resume --api" in err
    assert pieces() == [node_requests.FIRST_UPLOAD_BYTES]
    if then == "damaged":
        next(Path("objects").rglob("*.part")).write_bytes(bytes(node_requests.FIRST_UPLOAD_BYTES))
    with SlowLine(image_node.server.port) as line:
        assert output(capsys, "submit", "--resume", "--api", line.url)["receipts"][0]["objects"] == {
            "sent": 1
        }
    assert (line.up.carried_bytes < 250_000) == (then == "resumed")
    assert contents(Path("objects")) == contents(folder)


@pytest.mark.parametrize(
    "method,options",
    [
        ("put_objects", ()),
        ("put_references", ("--unpublished", "--disclose", "previews")),
        ("put_attachments", ("--publish-folder",)),
    ],
)
def test_submit_and_resume_fail_until_the_files_get_through(image_node, capsys, monkeypatch, method, options):
    for command in (submit(noise(2, 32), "--wait", "1", *options), ["submit", "--resume"]):
        with SlowLine(image_node.server.port, outage_seconds=1e9) as line, monkeypatch.context() as patch:
            die_after(patch, line, method, 0)
            assert run([*command, "--api", line.url]) == UnreachableError.exit_code
        assert capsys.readouterr().out.startswith("UPLOAD FAILED: ")
    assert "transfer_error" not in output(capsys, "submit", "--resume")["receipts"][0]["objects"]


def test_pieces_count_against_the_quota_and_go_with_their_image(tmp_path):
    (data,) = contents(noise(1, 32))
    file, store = RecordedFile.of(data), ImageFileStore(tmp_path / "objects", quota_bytes=len(data)).open()
    assert (store.put_piece(file, 0, data[:100]), store.space().used_bytes) == (100, 100)
    with pytest.raises(ApiProblem, match="offset 200"):
        store.put_piece(file, 200, data[200:])
    assert list(store.files.attached.unfinished_images()) == [file.digest]
    store.files.remove([file.digest])
    assert (store.put_piece(file, 0, b""), store.space().used_bytes) == (0, 0)
    store.put_piece(file, 0, data[:100])
    store.put_piece(file, 100, data[100:])
    assert (store.get(file.digest), store.put_piece(file, 0, b"")) == (data, len(data))


@pytest.mark.parametrize("option,code", [("--private", "not-registered"), ("--unpublished", "not-published")])
async def test_node_takes_no_piece_of_an_image_that_is_not_published(image_node, capsys, option, code):
    await asyncio.to_thread(output, capsys, *submit(folder := noise(1, 32), option))
    (data,) = contents(folder)
    async with NodeApi(image_node.url, token=image_node.token) as client:
        with pytest.raises(node_requests.NodeRefused, match=code):
            await client.put_object_piece(RecordedFile.of(data), 0, data[:100])


@pytest.fixture
def stored():
    """A file of 270 kB in the folder `objects`."""
    (data,) = contents(noise(1, 300))
    ImageFileStore(Path("objects")).open().put(sha256(data), data)
    return data


@pytest.mark.usefixtures("short_stalls")
async def test_steady_download_outlasts_the_stall_limit_but_not_the_callers_timeout(stored):
    async with serve(objects=Path("objects"), read_body_seconds=STALL_SECONDS) as served:
        with SlowLine(served.server.port, bytes_per_second=200_000) as line:
            async with NodeApi(line.url) as client:
                assert await client.image_object(sha256(stored)) == stored
            async with NodeApi(line.url, request_seconds=STALL_SECONDS) as client:
                with pytest.raises(UnreachableError, match="timed out"):
                    await client.persistent().image_object(sha256(stored))
            assert line.connections == 2


@pytest.mark.usefixtures("short_stalls")
async def test_download_below_the_lowest_rate_names_the_line(stored, monkeypatch):
    monkeypatch.setattr(stall_limit, "LOWEST_BYTES_PER_SECOND", 10**6)
    monkeypatch.setattr(retries, "PROGRESS_BYTES", 10**6)
    async with serve(objects=Path("objects")) as served:
        with SlowLine(served.server.port, bytes_per_second=20_000) as line:
            async with NodeApi(line.url) as client:
                with pytest.raises(UnreachableError, match=r"slower than.*check your network connection"):
                    await client.image_object(sha256(stored))


async def test_node_drops_a_reader_below_the_lowest_rate(monkeypatch):
    monkeypatch.setattr(stall_limit, "LOWEST_BYTES_PER_SECOND", 10**9)
    (data,) = contents(noise(1, 1_500))
    ImageFileStore(Path("objects")).open().put(sha256(data), data)
    async with serve(objects=Path("objects"), read_body_seconds=0.1) as served:
        with SlowLine(served.server.port, bytes_per_second=10**6) as line, pytest.raises(aiohttp.ClientError):
            await (await served.session.get(f"{line.url}/v1/objects/{sha256(data).hex()}")).read()


@pytest.mark.parametrize(
    "headers,start",
    [
        ({"Range": "bytes=7-"}, 7),
        ({"Range": "bytes=7-", "If-Range": '"other"'}, 0),
        ({"Range": "bytes=999999-"}, 0),
    ],
)
async def test_range_gives_the_rest_of_the_same_file(stored, headers, start):
    async with serve(objects=Path("objects")) as served:
        answer = await served.session.get(
            f"{served.server.url}/v1/objects/{sha256(stored).hex()}", headers=headers
        )
        assert (answer.status, await answer.read()) == (206 if start else 200, stored[start:])


@pytest.mark.parametrize("path", ["/audit", "/v1/detect"])
async def test_steady_upload_outlasts_the_stall_limit(path):
    (image,), form = contents(noise(1, 100)), aiohttp.FormData()
    form.add_field("image", image, filename="image.png")
    async with serve(read_body_seconds=STALL_SECONDS) as served:
        with SlowLine(served.server.port, bytes_per_second=25_000) as line:
            async with served.session.post(
                line.url + path, data=form if path == "/audit" else image
            ) as answer:
                assert answer.status == 200


@pytest.mark.parametrize("lowest_rate,places", [(10**6, 8), (5_000, 1)], ids=["trickling", "crowded"])
async def test_slow_upload_is_cut_below_the_lowest_rate_or_in_a_crowd(monkeypatch, lowest_rate, places):
    monkeypatch.setattr(stall_limit, "LOWEST_BYTES_PER_SECOND", lowest_rate)
    async with serve(read_body_seconds=STALL_SECONDS, requests_max=places) as served:
        # The reset may overtake the answer.
        with SlowLine(served.server.port, bytes_per_second=20_000) as line, suppress(aiohttp.ClientError):
            (await served.session.post(f"{line.url}/v1/detect", data=bytes(200_000))).close()
        assert '="408"' in await served.page("/metrics")
