"""A node sends a published batch as a zip that equals a fetched folder, within its limits."""

import html
import io
import itertools
import json
import re
import shlex
import threading
import zipfile
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from http.client import IncompleteRead
from pathlib import Path
from urllib.error import HTTPError
from urllib.request import Request, urlopen

import pytest

from facechain.cli.main import run
from facechain.client import NodeClient, verify_data_set
from facechain.consensus.audit.batch_evidence import BatchEvidence
from facechain.consensus.payloads import Retract
from facechain.consensus.withhold_or_erase_requests import Erasure
from facechain.media.dataset.table import write_metadata
from facechain.node.api.base import download_places
from facechain.node.api.handlers import batch_downloads
from facechain.node.api.handlers.batch_contents import BatchContents
from facechain.node.http_server import ApiServer
from facechain.node.image_store.due.unservable_files import WithheldFiles
from facechain.node.image_store.storage.combined_store import ImageFolders
from facechain.node.image_store.storage.operator_hidden import hide, hide_statement
from support.api_thread import ApiThread
from support.chain import SUBMITTER, make_genesis
from support.deadline import wait_until
from support.portrait_batches import checkpoint, photograph, put, register
from support.submitting import PAST_MS, images

HIDDEN = Path("hidden")


class OperatedNode(ApiThread):
    """A node whose operator hides what is in the folder `HIDDEN`."""

    async def _serve(self):
        async with self.node as running:
            hidden = WithheldFiles(running.chain, HIDDEN.absolute())
            folders = replace(ImageFolders.at(self.config.objects, fetched_bytes=0), hidden=hidden)
            async with ApiServer(running, replace(self.config, images=folders)) as server:
                self.server, self.url = server, server.url
                self._ready.set()
                await self._leave.wait()


@pytest.fixture(autouse=True)
def _in_a_folder(tmp_path, monkeypatch, silent):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("FACECHAIN_DATA_DIR", str(tmp_path / "visitor"))
    monkeypatch.setenv("FACECHAIN_API", silent)


@contextmanager
def serving(**config):
    genesis = make_genesis(heartbeat_ms=0, time_ms=PAST_MS)
    with OperatedNode(genesis, objects=Path("objects").absolute(), **config) as thread:
        yield thread


@pytest.fixture
def node():
    with serving() as thread:
        yield thread


def upload(node, batch, count=None):
    for file, record in zip(batch.files[:count], batch.records, strict=False):
        headers = {"Authorization": f"Bearer {node.token}", "Content-Type": "image/png"}
        url = f"{node.url}/v1/objects/{record.file_hash.hex()}"
        urlopen(Request(url, file.read_bytes(), headers, method="PUT")).close()


def get(node, batch, name="dataset.zip", **options):
    with urlopen(Request(f"{node.url}/v1/batches/{batch.hex()}/{name}", **options)) as answer:
        return answer.read()


def refusal(node, batch, name="dataset.zip"):
    with pytest.raises(HTTPError) as caught:
        get(node, batch, name)
    with caught.value as answer:
        return answer.code, json.load(answer)["error"]["code"]


def unzipped(node, batch):
    with zipfile.ZipFile(io.BytesIO(get(node, batch))) as archive:
        archive.extractall("unpacked")
        return {name: archive.read(name) for name in archive.namelist()}


def fetched(node, batch):
    with NodeClient(node.url, network=node.genesis.network_id.hex()) as client:
        client.fetch(batch, Path("fetched"))
    files = (path for path in Path("fetched").rglob("*") if path.is_file())
    return {path.relative_to("fetched").as_posix(): path.read_bytes() for path in files}


def page(node, batch):
    with urlopen(f"{node.url}/statement/{batch.hex()}") as answer:
        return answer.read().decode()


def submit(node, **options):
    node.node.blocks_after_submit = 1
    with NodeClient(node.url, token=node.token, data_dir=Path("author")) as client:
        return client.submit(images(Path("own")), key=SUBMITTER, wait=1, **options).batch


@pytest.mark.parametrize("held", [0, 1, 4])
def test_zip_equals_the_fetched_folder_and_its_card_proves_it(node, held, monkeypatch, capsys):
    batch = register(node, Path("batch"), 4, parts=2)
    upload(node, batch, held)
    checkpoint(node)
    files = unzipped(node, batch.parts[1])
    assert files == fetched(node, batch.group)
    for name in ("metadata.jsonl", "batch.fcproof"):
        assert get(node, batch.group, name) == files[name]
    assert get(node, batch.group, method="HEAD") == b""
    assert sum(path.is_file() and len(path.name) > 60 for path in Path("objects").rglob("*")) == held
    monkeypatch.chdir("unpacked")
    lines = files["README.md"].decode().splitlines()
    for command in ("verify", "audit"):
        (line,) = (line for line in lines if line.startswith(f"    facechain {command} "))
        assert run([*shlex.split(line)[1:], "--exact"]) == 0
        assert "no image in this folder is a photograph" in " ".join(capsys.readouterr().out.split())


def test_zip_of_other_images_before_a_checkpoint_equals_the_fetched_folder(node):
    batch = submit(node, title='Zoë "<b>"')
    files = unzipped(node, batch)
    assert files == fetched(node, batch)
    described = json.loads(files["croissant.json"])
    assert (described["name"], described["identifier"]) == ('Zoë "<b>"', batch.hex())
    assert described["url"].startswith(f"{node.url}/statement/{batch.hex()}?network=")
    assert all(
        described[name] for name in ("license", "creator", "datePublished", "description", "distribution")
    )


def test_published_labels_are_in_the_zip_and_on_the_page_until_an_erasure(node, capsys):
    folder = images(Path("own"), 4)
    rows = [
        {"file_name": path.name, "person": f"Ms Secret {number // 2}", "mood": "<b>calm"}
        for number, path in enumerate(sorted(folder.iterdir()))
    ]
    write_metadata(folder, rows)
    making = (
        "--images",
        "own",
        "--model",
        "Mine",
        "--publish-labels",
        "--cluster-by",
        "pixels",
        "--clusters",
        "1",
    )
    assert run(["produce", *making, "--out", "batch", "--no-submit"]) == 0, capsys.readouterr()
    node.node.blocks_after_submit = 1
    with NodeClient(node.url, token=node.token) as client:
        batch = client.submit(Path("batch"), key=SUBMITTER, wait=1).batch
    files, text = unzipped(node, batch), page(node, batch)
    assert files == fetched(node, batch)
    assert b"calm" in files["published-labels.json"]
    assert ("&lt;b&gt;calm" in text, "2 different values" in text, "Ms Secret" in text) == (True, True, False)
    with urlopen(f"{node.url}/v1/accounts/{SUBMITTER.public.hex()}") as answer:
        sequence = json.load(answer)["next_sequence_with_mempool"]
    erasure = node.node.sign(SUBMITTER, Erasure(batch=batch, record=0).payload(), sequence=sequence)
    node._call(node.node.submit([erasure]))
    assert not any(b"calm" in data for data in (*unzipped(node, batch).values(), page(node, batch).encode()))


def test_page_has_the_card_and_keeps_users_text_out_of_its_markup():
    title, address = '</script><script>alert("x")</script>', 'https://lab.example/?a="<b>'
    with serving(operator_url=address, public_url="https://node.example") as node:
        portraits, own = register(node, Path("batch"), 2).parts[0], submit(node, title=title)
        text, other = page(node, own), page(node, portraits)
    assert (title in text, address in text, "not confirmed by the chain" in text) == (False, False, True)
    assert html.unescape(re.search(r'href="(https://lab[^"]*)"', text)[1]) == address
    described = json.loads(re.search(r'ld\+json">(.*?)</script>', text)[1])
    assert (described["name"], described["identifier"]) == (title, own.hex())
    assert (
        described["distribution"][0]["contentUrl"]
        == f"https://node.example/v1/batches/{own.hex()}/dataset.zip"
    )
    preview = dict(re.findall(r'property="og:(\w+)" content="([^"]*)"', text))
    assert html.unescape(preview["title"]).startswith(title)
    assert preview["url"] == described["url"]
    assert preview["image"].startswith("https://node.example/thumbnail/")
    assert f'<time datetime="{described["datePublished"]}' in text
    for words in ("load_dataset", "somebody else&#39;s project", "pip install ./", "not final yet"):
        assert words in text
    for words in ("WIDER FACE", "largely dim light", "much of their background"):
        assert (words in other, words in text) == (True, False)


def test_zip_has_no_withdrawn_erased_or_hidden_image(node):
    batch = register(node, Path("batch"), 6)
    upload(node, batch, 4)
    (part,) = batch.parts
    put(node, Retract(target=part, record=0, reason="wrong"))
    put(node, Erasure(batch=part, record=1).payload())
    for index in (2, 5):
        hide(HIDDEN, batch.records[index].file_hash)
    files = unzipped(node, part)
    kept = ["images/00000003.png", "images/00000004.png"]
    assert [name for name in files if name.startswith("images/")] == kept
    assert [json.loads(line)["file_name"] for line in files["metadata.jsonl"].splitlines()] == kept
    assert get(node, part, "metadata.jsonl") == files["metadata.jsonl"]
    (proven,) = BatchEvidence.decode(files["batch.fcproof"]).parts
    assert (0 in proven.withdrawn, proven.erased) == (True, {1})


@pytest.mark.parametrize("target", ["batch", "model", "clustering"])
def test_hidden_batch_or_text_has_no_zip(node, target):
    batch = register(node, Path("batch"), 2)
    hide_statement(HIDDEN, batch.parts[0] if target == "batch" else getattr(batch, target))
    assert refusal(node, batch.group) == (404, "hidden")
    assert "dataset.zip" not in page(node, batch.group)


def test_withdrawn_private_and_unknown_batches_have_no_zip(node):
    batch, private = register(node, Path("a"), 2), register(node, Path("b"), 2, first=2, public=False)
    put(node, Retract(target=batch.model, record=None, reason="wrong"))
    assert refusal(node, batch.group) == (410, "withdrawn")
    assert (
        refusal(node, private.group)
        == refusal(node, private.group, "metadata.jsonl")
        == (404, "not-published")
    )
    assert (
        refusal(node, batch.model)
        == refusal(node, bytes(32), "batch.fcproof")
        == (404, "statement-not-found")
    )
    assert not any("dataset.zip" in page(node, item.group) for item in (batch, private))


def test_missing_files_of_another_generator_are_refused_before_the_first_byte(node):
    batch = register(node, Path("batch"), 2, model=bytes(range(32)))
    upload(node, batch, 1)
    assert refusal(node, batch.group) == (404, "object-not-available")
    text = page(node, batch.group)
    assert ("dataset.zip" in text, "/batch.fcproof" in text, "missing some of the files" in text) == (
        False,
        True,
        True,
    )


def test_only_missing_portraits_count_against_the_limit():
    with serving(download_portraits_max=1) as node:
        batch = register(node, Path("batch"), 2)
        assert refusal(node, batch.group) == (403, "too-many-portraits")
        for text in (
            page(node, batch.group),
            get(node, batch.group, headers={"Accept": "text/html"}).decode(),
        ):
            assert "dataset.zip" not in text
            assert all(
                word in text
                for word in ("/batch.fcproof", "/metadata.jsonl", "facechain fetch", "at most 1 ")
            )
        assert len(get(node, batch.group, "metadata.jsonl").splitlines()) == 2
        upload(node, batch, 1)
        assert "dataset.zip" in page(node, batch.group)
        assert "images/00000001.png" in unzipped(node, batch.group)


def test_operator_turns_downloads_off():
    with serving(downloads_at_once=0) as node:
        batch = register(node, Path("batch"), 2)
        assert refusal(node, batch.group) == (403, "downloads-off")
        assert "dataset.zip" not in page(node, batch.group)
        assert get(node, batch.group, "batch.fcproof").startswith(b"FCBATCH")


@contextmanager
def paused_download(node, batch, monkeypatch):
    """Start a download, and hold the node before it reads the second image. Yield the download's future."""
    has_begun, may_go_on, stored = threading.Event(), threading.Event(), BatchContents._stored

    def held_back(contents, image, *size):
        if image.index == 1:
            has_begun.set()
            assert may_go_on.wait(60)
        return stored(contents, image, *size)

    monkeypatch.setattr(batch_downloads, "STEP_BYTES", 1)
    monkeypatch.setattr(BatchContents, "_stored", held_back)
    with ThreadPoolExecutor(1) as pool:
        download = pool.submit(get, node, batch.group)
        try:
            assert has_begun.wait(60)
            yield download
        finally:
            may_go_on.set()


def test_busy_node_mines_and_answers_and_offers_the_proof(monkeypatch):
    with serving(downloads_at_once=1) as node:
        batch = register(node, Path("batch"), 2)
        upload(node, batch)
        with paused_download(node, batch, monkeypatch) as download:
            checkpoint(node)
            assert refusal(node, batch.group) == refusal(node, batch.group, "metadata.jsonl") == (503, "busy")
            text = get(node, batch.group, headers={"Accept": "text/html"}).decode()
            assert all(
                word in text for word in ("busy with other downloads", "/batch.fcproof", "facechain fetch")
            )
            assert BatchEvidence.decode(get(node, batch.group, "batch.fcproof")).is_final
        assert zipfile.is_zipfile(io.BytesIO(download.result()))
        unzipped(node, batch.group)
        assert verify_data_set(Path("unpacked"), network=node.genesis.network_id.hex()).is_exact


@pytest.mark.parametrize("change", ["model", "withdraw sent", "erase sent", "hide sent", "hide text"])
def test_download_is_cut_within_an_entry_when_what_it_holds_may_no_longer_be_sent(node, monkeypatch, change):
    batch = register(node, Path("batch"), 2)
    upload(node, batch)
    (part,) = batch.parts
    with paused_download(node, batch, monkeypatch) as download:
        {
            "model": lambda: put(node, Retract(target=batch.model, record=None, reason="wrong")),
            "withdraw sent": lambda: put(node, Retract(target=part, record=0, reason="wrong")),
            "erase sent": lambda: put(node, Erasure(batch=part, record=0).payload()),
            "hide sent": lambda: hide(HIDDEN, batch.records[0].file_hash),
            "hide text": lambda: hide_statement(HIDDEN, batch.clustering),
        }[change]()
    with pytest.raises(IncompleteRead) as cut:
        download.result()
    assert any(cut.value.partial.endswith(file.read_bytes()[:-2]) for file in batch.files)


def test_a_refusal_in_the_address_is_shown_as_past_and_removes_no_button(node):
    batch = register(node, Path("batch"), 2)
    for code in ("hidden", "withdrawn", "%3Cb%3Emade-up"):
        with urlopen(f"{node.url}/statement/{batch.group.hex()}?download={code}") as answer:
            text = answer.read().decode()
        assert ("The last download was refused" in text, "Download the zip" in text) == (True, True)
        assert "made-up" not in text


def test_two_slow_visitors_give_one_place_to_a_third(node, monkeypatch):
    monkeypatch.setattr(download_places, "SEVERAL_PLACES_SECONDS", 0)
    monkeypatch.setattr(BatchContents, "archive", lambda *_: itertools.repeat(bytes(2**20), 48))
    batch = register(node, Path("batch"), 2)
    url = f"{node.url}/v1/batches/{batch.group.hex()}/dataset.zip"
    ann, bob, third = ({"X-Forwarded-For": f"127.0.0.{number}"} for number in (2, 3, 4))
    with ExitStack() as stack:
        *older, newest = (stack.enter_context(urlopen(Request(url, headers=who))) for who in (ann, bob) * 2)
        assert "dataset.zip" in page(node, batch.group)
        assert len(get(node, batch.group, "metadata.jsonl", headers=third).splitlines()) == 2
        assert [len(download.read()) for download in older] == [48 * 2**20] * 3
        with pytest.raises((IncompleteRead, ConnectionError)):
            newest.read()


def test_download_is_cut_when_an_image_is_withdrawn_meanwhile(node, monkeypatch):
    batch = register(node, Path("batch"), 2)
    upload(node, batch)
    with paused_download(node, batch, monkeypatch) as download:
        put(node, Retract(target=batch.parts[0], record=1, reason="wrong"))
    with pytest.raises((IncompleteRead, ConnectionError)):
        download.result()
    assert "images/00000001.png" not in unzipped(node, batch.group)


def test_download_is_cut_at_a_portrait_that_the_seed_does_not_give(node, monkeypatch):
    monkeypatch.setattr(batch_downloads, "STEP_BYTES", 1)
    batch = register(node, Path("batch"), 2, instead={1: photograph()})
    with pytest.raises((IncompleteRead, ConnectionError)):
        get(node, batch.group)


def test_client_that_stops_reading_loses_its_place(monkeypatch):
    monkeypatch.setattr(batch_downloads, "WRITE_SECONDS", 0.05)
    monkeypatch.setattr(BatchContents, "archive", lambda *_: iter(lambda: bytes(2**20), None))
    with serving(downloads_at_once=1) as node:
        batch = register(node, Path("batch"), 2)
        with urlopen(f"{node.url}/v1/batches/{batch.group.hex()}/dataset.zip"):
            wait_until(lambda: "dataset.zip" in page(node, batch.group), seconds=60, what="the place is free")
