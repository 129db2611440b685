"""One call returns a marked file, and its registration reaches a node whatever happens in between."""

import asyncio
import base64
import io
import shutil
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace

import numpy as np
import pytest
from PIL import Image, PngImagePlugin

from facechain.client import (
    AsyncMarkingClient,
    BacklogFullError,
    CheckFailedError,
    MarkingClient,
    NodeClient,
    NotFoundError,
    NoWatermarkError,
    RefusedError,
    UsageError,
)
from facechain.client.base import transport
from facechain.client.base.node_requests import REQUEST_SECONDS
from facechain.client.marking import gate_for_images
from facechain.client.marking.queue import keys_with_backlog
from facechain.consensus.enums_and_permissions import Kind
from facechain.consensus.payloads import Cancel
from facechain.consensus.statement import sign_statement
from facechain.media.marks import MarkOptions, Model
from facechain.media.marks.c2pa_reader import open_context, read_store
from facechain.media.marks.iscc import soft_binding
from facechain.media.marks.manifest_parser import REGISTRATION
from facechain.media.pixels.pixel_hashing import decode_image, pixel_hash
from facechain.media.watermark import read
from facechain.node.api.base import image_file_storage
from facechain.node.image_store.storage.combined_store import ImageFolders
from facechain.node.image_store.storage.comparison_thumbnails import References
from facechain.node.image_store.storage.s3_bucket import StorageUnavailable
from support.api_thread import ApiThread
from support.chain import STRANGER, SUBMITTER, make_genesis
from support.marking import chain, signer_files
from support.portrait import make_portrait, picture_of
from support.ports import free_ports
from support.submitting import PAST_MS

TINY = np.zeros((8, 8, 3), np.uint8)


def portrait(seed=1, side=256):
    return picture_of(make_portrait(side, seed=seed))


def start_node(tmp_path, **params):
    genesis = make_genesis(heartbeat_ms=0, time_ms=PAST_MS, **params)
    return ApiThread(genesis, objects=tmp_path / "objects")


@pytest.fixture
def node(tmp_path):
    with start_node(tmp_path) as thread:
        yield thread


@pytest.fixture
def connect(tmp_path):
    """Return a function that makes a client of a node; without one, of a port that nobody listens on."""
    files = signer_files(tmp_path)

    def make(node=None, kind=MarkingClient, **options):
        address = f"http://127.0.0.1:{free_ports(1)[0]}" if node is None else node.url
        given = {"key": SUBMITTER, "data_dir": tmp_path / "data", "token": node and node.token}
        return kind(address, **{**given, **files, **options})

    return make


def ask(node, question):
    with NodeClient(node.url, token=node.token) as client:
        return client.ask(question)


def registrations(node, marked):
    return ask(node, lambda api: api.registrations(marked.file_hash))


def waiting_batches(node):
    return [item.header.batch for item in node.waiting() if item.header.batch]


def mark_tiny(client, count=1, model="m", **options):
    return [client.mark(TINY, model, watermark=False, **options) for _ in range(count)]


def flush_error(client, seconds):
    with pytest.raises(CheckFailedError) as caught:
        client.flush(timeout_seconds=seconds)
    return str(caught.value)


@pytest.mark.parametrize("form", ["png", "jpeg", "webp"])
def test_an_image_comes_back_marked_and_is_then_registered(node, connect, form):
    with connect(node) as client:
        marked = client.mark(portrait(), Model(name="sdxl", version="1.0"), format=form)
        assert client.receipt(marked).level == "pending"
        client.flush()
        assert client.receipt(marked.handle).level == "queued"
        node.seal(2)
        receipt = client.receipt(marked, wait=2)
    pixels, store = decode_image(marked.data), read_store(marked.data, open_context(roots=chain().root))
    assert (marked.media_type, marked.pixel_hash) == (f"image/{form}", pixel_hash(pixels))
    assert read(pixels).code == marked.watermark
    assert store.state == "trusted"
    assert next(store.says(REGISTRATION))["model"] == "sdxl"
    assert (
        base64.b64decode(next(store.says("c2pa.soft-binding"))["blocks"][0]["value"])[:34]
        == soft_binding(marked.data)[:34]
    )
    (claim,) = registrations(node, marked)
    assert (receipt.level, receipt.batch, receipt.record) == ("confirmed", claim.batch, claim.record)
    with NodeClient(node.url, network=node.genesis.network_id.hex()) as auditor:
        assert auditor.audit(marked.data).result == "verified"


def test_a_busy_node_gets_the_usual_time_to_answer_a_delivery(node, connect, monkeypatch):
    limits, ask = set(), transport.HttpTransport.ask

    def recording(self, method, path, **keywords):
        if path == "/v1/statements":
            limits.add(keywords["stall_seconds"])
        return ask(self, method, path, **keywords)

    monkeypatch.setattr(transport.HttpTransport, "ask", recording)
    with connect(node) as client:
        client.mark(portrait(), Model(name="sdxl"))
        client.flush()
    assert limits == {REQUEST_SECONDS}


def test_arrays_transparent_images_and_files_are_taken(node, connect):
    image, file, text = portrait(), io.BytesIO(), PngImagePlugin.PngInfo()
    text.add_text("parameters", "a secret prompt\nSteps: 20, Sampler: Euler")
    image.save(file, "PNG", pnginfo=text)
    clear = image.convert("RGBA")
    clear.paste((0, 0, 0, 0), (0, 0, 20, 20))
    with connect(node) as client:
        given = (
            np.asarray(image),
            np.asarray(image) / np.float32(255),
            image.convert("L"),
            clear,
            file.getvalue(),
        )
        marked = [client.mark(item, "m") for item in given]
        bare = client.mark(file.getvalue(), "m", options=MarkOptions(remove_prompts=True))
    assert [read(decode_image(item.data)).code for item in marked] == [item.watermark for item in marked]
    assert len({item.watermark for item in marked}) == len(marked)
    assert np.abs(np.asarray(Image.open(io.BytesIO(marked[1].data)), int) - np.asarray(image)).mean() < 3
    assert Image.open(io.BytesIO(marked[3].data)).getpixel((0, 0))[3] == 0
    assert (b"secret prompt" in marked[4].data, b"secret prompt" in bare.data) == (True, False)


@pytest.mark.parametrize(
    "image,options,reason",
    [
        ("photo.png", {}, "a PIL image, an array or the bytes"),
        (b"no image", {}, "cannot be registered"),
        (TINY, {}, "at least 256 pixels"),
        (np.zeros((5, 300, 300), np.uint8), {}, "height, width, channels"),
        (np.full((8, 8, 3), 255.0), {}, "range 0 to 1"),
        (np.full((8, 8, 3), np.nan), {}, "range 0 to 1"),
        (np.zeros((8, 8, 4), np.uint8), {"format": "jpeg"}, "transparency"),
        (TINY, {"format": "gif"}, "png, jpeg or webp"),
        (TINY, {"model": ""}, "model's name"),
        (TINY, {"publish": True, "perceptual_hash": False}, "perceptual hash"),
    ],
)
def test_a_mistake_is_explained_and_registers_nothing(connect, image, options, reason):
    with connect() as client:
        with pytest.raises(UsageError, match=reason):
            client.mark(image, **{"model": "m", **options})
        assert client.backlog() == 0


def test_a_signer_that_fails_is_not_the_callers_mistake(connect):
    with (
        connect(certificate_key=None, sign_command=["false"]) as client,
        pytest.raises(RefusedError, match="signing"),
    ):
        mark_tiny(client)


def test_only_a_published_file_leaves_and_only_a_private_image_has_no_perceptual_hash(
    node, connect, tmp_path
):
    with connect(node) as client:
        mark_tiny(client)
        public = client.mark(TINY + 1, "m", watermark=False, publish=True)
        private = client.mark(portrait(), "m", perceptual_hash=False)
    assert [any(batch.perceptual_root) for batch in waiting_batches(node)] == [True, True, False]
    node.seal()
    assert [path.read_bytes() for path in (tmp_path / "objects").rglob("*") if path.is_file()] == [
        public.data
    ]
    found = ask(node, lambda api: api.get(f"/v1/watermarks/{private.watermark.hex()}"))
    assert [claim["file_hash"] for claim in found["claims"]] == [private.handle]


@pytest.mark.parametrize("keeps", [False, True])
def test_references_go_to_the_node_only_when_asked_for(connect, tmp_path, keeps):
    references = References(tmp_path / "references", quota_bytes=2**20)
    folders = replace(ImageFolders.at(tmp_path / "objects", fetched_bytes=0), references=references)
    genesis = make_genesis(heartbeat_ms=0, time_ms=PAST_MS)
    with (
        ApiThread(genesis, objects=tmp_path / "objects", images=folders) as node,
        connect(node, keep_references=keeps) as client,
    ):
        marked = mark_tiny(client) + mark_tiny(client, perceptual_hash=False)
        client.flush()
    assert set(references.digests()) == {item.file_hash for item in marked if keeps}


def test_threads_and_clients_share_one_batch_for_each_model_and_size(connect, tmp_path):
    with (
        start_node(tmp_path, spacing_ms=600_000) as node,  # no block interval ends before the test times out
        connect(node) as first,
        connect(node) as second,
        ThreadPoolExecutor(8) as threads,
    ):

        def mark(number):
            image = TINY[: 8 - number % 2]
            return (first, second)[number // 4 % 2].mark(image, "ab"[number // 2 % 2], watermark=False)

        marked = list(threads.map(mark, range(40)))
        second.flush()
        first.flush()
        assert [batch.record_count for batch in waiting_batches(node)] == [10] * 4
        assert len(node.waiting()) == 4 + 2
        node.seal()
        claims = [claim for item in marked for claim in registrations(node, item)]
    assert len({(claim.batch, claim.record) for claim in claims}) == 40


async def test_more_images_at_once_than_asyncio_has_threads_are_all_marked(node, connect):
    async with connect(node, AsyncMarkingClient) as client:
        marked = await asyncio.gather(*(client.mark(TINY, "m", watermark=False) for _ in range(40)))
    assert len({item.file_hash for item in marked}) == 40


async def test_a_silent_node_is_not_awaited_by_every_image_of_a_burst(monkeypatch):
    monkeypatch.setattr(gate_for_images, "ASK_SECONDS", 0.05)
    asked = []

    async def silent(candidate):
        asked.append(candidate)
        return await asyncio.Future()

    monkeypatch.setattr(gate_for_images, "try_gate", silent)
    questions, count = gate_for_images.NodeQuestions(None), gate_for_images.IMAGES_AT_ONCE
    assert not any(await asyncio.gather(*(questions.has_passed("image") for _ in range(3 * count))))
    assert len(asked) == count
    assert not await questions.has_passed("image")
    assert len(asked) == count + 1, "a later image asks again"


async def test_a_batch_goes_out_by_itself_after_a_block_interval(connect, tmp_path):
    with start_node(tmp_path, spacing_ms=300) as node:
        node.node.blocks_after_submit = 1
        async with connect(node, AsyncMarkingClient) as client:
            marked = await asyncio.gather(*(client.mark(TINY, "m", watermark=False) for _ in range(3)))
            receipts = [await client.receipt(item, wait=1, timeout_seconds=60) for item in marked]
    assert len({(receipt.batch, receipt.record) for receipt in receipts}) == 3


def test_each_watermark_leads_to_its_image_across_batches_and_clients(node, connect):
    marked = []
    for seed in (1, 2):
        with connect(node) as client:
            marked += [client.mark(portrait(seed), model) for model in "ab"]
        node.seal()
    assert len({item.watermark[:4] for item in marked}) == 2, "each client draws one seed for all its batches"
    for item in marked:
        found = ask(node, lambda api, item=item: api.get(f"/v1/watermarks/{item.watermark.hex()}"))
        assert ([claim["file_hash"] for claim in found["claims"]], found["complete"]) == ([item.handle], True)


def test_a_copied_or_restored_data_directory_never_repeats_a_watermark(connect, tmp_path):
    with connect() as client:
        client.mark(portrait(), "m")
    for name in ("copy", "backup"):
        shutil.copytree(tmp_path / "data", tmp_path / name)
    with connect() as client, connect(data_dir=tmp_path / "copy") as copy:
        codes = {client.mark(portrait(), "m").watermark, copy.mark(portrait(), "m").watermark}
    shutil.copytree(tmp_path / "backup", tmp_path / "data", dirs_exist_ok=True)  # the files keep their inodes
    with connect() as restored:
        assert len({*codes, restored.mark(portrait(), "m").watermark}) == 3


def test_a_backlog_waits_for_the_node_up_to_its_limit_and_then_leaves_the_outbox(
    node, connect, tmp_path, caplog
):
    with connect(backlog_max=3) as client:
        marked = mark_tiny(client, 3)
        with pytest.raises(BacklogFullError, match=r"3 images are waiting .* the limit is 3"):
            mark_tiny(client)
        # The error names the refusal only if a connection was tried in time.
        assert any("Connection refused" in flush_error(client, seconds) for seconds in (0.1, 1, 10, 100))
    assert "will be sent later" in caplog.text
    assert keys_with_backlog(tmp_path / "data") == (SUBMITTER.public,)
    with connect(node, backlog_max=3) as client:
        client.flush()
        node.seal(5)
        client.flush(wait=5)
        assert client.backlog() == 3
        node.seal()
        client.flush(wait=6)
        assert client.backlog() == 0
        assert [client.receipt(item.handle).record for item in marked] == [0, 1, 2]
        with pytest.raises(NotFoundError):
            client.receipt("00" * 32)
    assert not list((tmp_path / "data").glob("outbox/marking/*/groups/*"))
    assert keys_with_backlog(tmp_path / "data") == ()


def test_files_that_wait_have_a_limit_too(connect):
    with connect(backlog_bytes_max=1_000) as client:
        mark_tiny(client, publish=True)
        with pytest.raises(BacklogFullError, match="bytes of files"):
            mark_tiny(client)


def test_a_batch_that_the_chain_lost_is_sent_again_though_its_sequence_number_is_taken(
    node, connect, tmp_path
):
    with connect(node) as client:
        (marked,) = mark_tiny(client)
        client.flush()
        node.seal(2)
    with start_node(tmp_path / "branch") as branch:
        other = sign_statement(
            SUBMITTER,
            node.genesis.network_id,
            payload=Cancel(note=""),
            kind=Kind.CANCEL,
            sequence=0,
            claimed_time_ms=0,
        )
        ask(branch, lambda api: api.submit(other))
        branch.seal(3)
        with connect(branch) as client:
            assert client.receipt(marked).level == "pending"
            client.flush()
            branch.seal()
            assert client.receipt(marked).height == 4
        assert len(registrations(branch, marked)) == 1
    with connect(node) as client:  # back on the first branch, which has the batch under its first signature
        client.flush()
        node.seal()
    assert len(registrations(node, marked)) == 1


def test_a_used_up_daily_quota_delays_images_and_loses_none(connect, tmp_path):
    limits = {"max_statement_bytes": 4_096, "max_author_day_bytes": 4_096}
    day = {"spacing_ms": 21_600_000, "version": 2}
    with start_node(tmp_path, **limits, **day) as node, connect(node) as client:
        marked = mark_tiny(client, 40)
        with pytest.raises(RefusedError, match="author-quota"):
            client.flush()
        node.seal(6)
        client.flush()
        node.seal()
        assert [len(registrations(node, item)) for item in (marked[0], marked[-1])] == [1, 1]
        assert client.receipt(marked[-1]).batch == registrations(node, marked[-1])[0].batch


def test_a_key_without_a_role_and_another_network_are_reported(node, connect):
    for options, reason in (({"key": STRANGER}, "unauthorized"), ({"network": "11" * 32}, "network")):
        with connect(node, **options) as client:
            mark_tiny(client)
            with pytest.raises(RefusedError, match=reason):
                client.flush()
            assert client.backlog() == 1


def test_an_outage_of_the_nodes_storage_delays_published_files_and_no_registration(
    node, connect, monkeypatch
):
    def fail(*_):
        raise StorageUnavailable

    with connect(node) as client, monkeypatch.context() as outage:
        outage.setattr(image_file_storage.ImageFileStore, "put", fail)
        outage.setattr(image_file_storage, "RETRY_AFTER_SECONDS", 3_600)
        (published,) = mark_tiny(client, publish=True)
        mark_tiny(client, model="later")
        client.close()
    assert len(waiting_batches(node)) == 2
    with connect(node) as client:
        client.flush()
    assert any(node.config.objects.rglob(published.handle))


def test_an_image_that_cannot_carry_a_watermark_has_its_own_error_or_is_registered_without_one(node, connect):
    with connect(node) as client:
        with pytest.raises(NoWatermarkError, match="watermark_optional=True"):
            client.mark(TINY, "m")
        marked = client.mark(TINY, "m", options=MarkOptions(watermark_optional=True))
        client.flush()
        assert client.receipt(marked).batch is not None
    stated = next(read_store(marked.data, open_context()).says(REGISTRATION))
    assert (marked.watermark, "watermark" in stated) == (None, False)
    assert "it is 8 x 8" in stated["watermark_omitted"]
    assert "It has no watermark" in marked.notes[0]


def test_the_provider_chooses_the_strength_of_the_watermark(connect):
    image, changes = portrait(), []
    with connect() as client:
        for strength in ("faint", "strong"):
            marked = client.mark(image, "m", options=MarkOptions(watermark_strength=strength))
            assert read(decode_image(marked.data)).code == marked.watermark
            changes.append(np.subtract(Image.open(io.BytesIO(marked.data)), image, dtype=int).std())
    assert changes[1] > 1.5 * changes[0]
