"""Programs that submit the same images at the same moment get receipts for one registration."""

import asyncio
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from facechain.client import AsyncNodeClient, NodeClient
from facechain.client.submitting import statement_sender
from facechain.client.submitting.outbox import batch_lock, store
from support.chain import SUBMITTER
from support.pictures import make_picture

IMAGE = make_picture(1).data


def meet_before(monkeypatch, module, name):
    """Make two threads wait for each other before the first call that each makes of a function."""
    function, barrier, met = getattr(module, name), threading.Barrier(2, timeout=60), []

    def after_meeting(*given):
        if len(met) < barrier.parties:
            met.append(given)
            barrier.wait()
        return function(*given)

    monkeypatch.setattr(module, name, after_meeting)


def submit_twice(server, data_dir, networks):
    """Submit from two threads, and return the batches of the receipts and of the image's registrations."""

    def submit(network):
        with NodeClient(server.url, token=server.token, network=network, data_dir=data_dir) as node:
            return node.submit([IMAGE], key=SUBMITTER, wait=1).batch

    with ThreadPoolExecutor(2) as pool:
        receipts = list(pool.map(submit, networks))
    with NodeClient(server.url) as node:
        return receipts, [registration.batch for registration in node.look_up(IMAGE)]


@pytest.mark.slow
def test_both_save_the_batch_at_once(image_node, tmp_path, monkeypatch):
    meet_before(monkeypatch, store, "temporary_folder")
    receipts, registered = submit_twice(image_node, tmp_path, [None, None])
    assert (len(registered), receipts) == (1, registered * 2)
    assert len(store.Outbox(tmp_path / "outbox").batches()) == 1


@pytest.mark.slow
def test_both_find_no_earlier_registration_before_they_sign(image_node, tmp_path, monkeypatch):
    meet_before(monkeypatch, statement_sender, "signing_lock")
    # Naming the network gives the batch another folder in the outbox, so only the signing lock is shared.
    receipts, registered = submit_twice(image_node, tmp_path, [None, image_node.genesis.network_id.hex()])
    assert (len(registered), receipts) == (1, registered * 2)


async def test_batch_that_is_dropped_while_a_task_waits_for_it_is_saved_again(
    image_node, tmp_path, monkeypatch
):
    async with AsyncNodeClient(image_node.url, token=image_node.token, data_dir=tmp_path) as node:
        first = await node.submit([IMAGE], key=SUBMITTER)
        (batch,) = store.Outbox(tmp_path / "outbox").batches()
        waits = asyncio.Event()

        async def pause(_seconds):
            waits.set()
            await asyncio.sleep(0)

        monkeypatch.setattr(batch_lock, "pause", pause)
        with batch.locked():
            second = asyncio.create_task(node.submit([IMAGE], key=SUBMITTER))
            await waits.wait()
        batch.drop()
        assert (await second).batch == first.batch
