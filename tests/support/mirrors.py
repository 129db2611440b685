"""Fixtures and steps for a lab and its mirrors, as real nodes in this process."""

import asyncio
import json
import random

import pytest

from facechain.cli.main import run
from facechain.consensus.base.hashing import sha256
from facechain.node.image_store.exchange import on_demand, upkeep
from facechain.node.image_store.exchange.sets import mirror
from facechain.node.maintenance.doctor_status_checks import examine_status
from facechain.node.wire.limits import MAX_FILE_BYTES
from facechain.node.wire.limits import MAX_FILE_CHUNK_BYTES as CHUNK
from facechain.node.wire.messages import GetSetFiles, SetFiles

from .chain import SUBMITTER
from .file_requests import Authors, ask, offer, put, register
from .live import live_node
from .live_folders import contents_in, paths_in
from .peer import receive
from .pictures import make_picture

PICTURES = [make_picture(number) for number in range(8)]
TABLE = b"person,age\nann,30\n"
LARGE = random.Random(1).randbytes(MAX_FILE_BYTES + 3 * CHUNK + 7)


@pytest.fixture(autouse=True)
def short_pauses(monkeypatch):
    monkeypatch.setattr(mirror, "FIRST_PAUSE_SECONDS", 0.05)
    monkeypatch.setattr(mirror, "ROOM_CHECK_SECONDS", 0.05)
    monkeypatch.setattr(mirror, "BEHIND_SECONDS", 0.05)
    monkeypatch.setattr(mirror, "SETS_PER_PAUSE_SECOND", 1_000)
    monkeypatch.setattr(on_demand, "ROUND_PAUSES_SECONDS", (0.0,))
    monkeypatch.setattr(upkeep, "POLL_SECONDS", 0.05)
    monkeypatch.setattr(upkeep, "REST_FACTOR", 0)


@pytest.fixture
def authors():
    return Authors()


@pytest.fixture
async def lab(tmp_path, authors):
    async with live_node(tmp_path / "lab", authors.genesis, max_outbound=0) as node:
        yield node


@pytest.fixture
def start(tmp_path, authors):
    """Return a function that runs a mirror of some peers, or with `mirror=False` an ordinary node."""

    def node(*peers, name="mirror", **settings):
        settings = {"mirror": True, "max_outbound": 0} | settings
        return live_node(tmp_path / name, authors.genesis, peers=peers, **settings)

    return node


async def publish(node, authors, pictures, *attachments, key=SUBMITTER, **options):
    batch = await register(node, authors, key, pictures, *attachments, **options)
    assert {await offer(node, picture) for picture in pictures} == {200}
    assert all([await put(node, batch, data) == 200 for data in attachments])
    return batch


async def picture_command(node, *words):
    options = ["--data-dir", str(node.node.config.data_dir), "--api", f"http://{node.addresses.api}"]
    assert await asyncio.to_thread(run, ["node", "picture", *words, *options]) == 0


def folder_of(node):
    return node.node.config.layout.objects


def kept(node):
    """Return the uploads on a node's disk, by their paths."""
    root = folder_of(node)
    files = contents_in(root, "??/*") | contents_in(root, "labels/*/*")
    return {path.relative_to(root): data for path, data in files.items()}


def copies_on(node, digest):
    """Return the paths of all files with this hash on a node's disk."""
    return paths_in(folder_of(node), f"**/{digest.hex()}")


async def counted(node, whole, *others):
    """Wait until the status has so many whole sets, and these pairs of another set and its state."""
    expected = whole, {batch.id.hex(): state for batch, state in others}

    def found():
        sets = node.node.status().data_sets
        return sets and (sets.whole, {item.id: item.state for item in sets.others})

    try:
        await node.until(lambda: found() == expected, seconds=30)
    except AssertionError, TimeoutError:
        assert found() == expected


async def findings(node):
    await node.until(lambda: node.node.status().missing_files)
    found = examine_status(json.loads((await ask(node, "/v1/status"))[1]))
    return [item for item in found if item.name != "chain"]  # nobody mines here


async def read(peer, batch, *files, start=0):
    """Ask over the wire, and return the stated sizes."""
    await peer.send(GetSetFiles(batch=batch, files=tuple(map(sha256, files)), start=start))
    return [int.from_bytes(size, "big") for size in (await receive(peer, SetFiles)).sizes]
