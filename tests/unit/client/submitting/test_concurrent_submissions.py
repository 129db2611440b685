"""Programs that submit the same images at the same moment get receipts for one registration."""

import asyncio
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from facechain.client import AsyncNodeClient, NodeClient, RefusedError
from facechain.client.base.low_level_client import NodeApi
from facechain.client.submitting.delivering import statement_sender
from facechain.client.submitting.outbox import batch_lock, sequence_numbers, store
from facechain.node.keys.keystore import write_key_file
from support.chain import SUBMITTER
from support.deadline import wait_until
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


async def test_tasks_of_one_program_never_sign_with_the_same_number(image_node, tmp_path, monkeypatch):
    monkeypatch.setattr(sequence_numbers, "LOCK_POLLS_MAX", 1)  # as if the queue took longer than that limit
    numbers, submit = [], NodeApi.submit

    async def note_number(self, statement):
        numbers.append(statement.sequence)
        return await submit(self, statement)

    monkeypatch.setattr(NodeApi, "submit", note_number)
    async with AsyncNodeClient(image_node.url, token=image_node.token, data_dir=tmp_path) as node:
        await asyncio.gather(*(node.submit([make_picture(seed).data], key=SUBMITTER) for seed in range(12)))
    assert numbers == list(range(12))


async def test_task_gives_up_if_its_turn_to_sign_does_not_come(tmp_path, monkeypatch):
    monkeypatch.setattr(sequence_numbers, "TURN_SECONDS_MIN", 0)
    async with sequence_numbers.signing_lock(tmp_path, SUBMITTER.public):
        with pytest.raises(RefusedError, match="other tasks"):
            await sequence_numbers.signing_lock(tmp_path, SUBMITTER.public, 0).__aenter__()


MANY = """
import asyncio, resource, sys
from pathlib import Path
from facechain.client import AsyncNodeClient, read_key

async def main():
    key, files = read_key(Path("key.pem")), list(Path().glob("*.png"))
    async with AsyncNodeClient(sys.argv[1], token=sys.argv[2], data_dir=Path("data")) as node:
        await asyncio.gather(*(node.submit([file], key=key, wait=1) for file in files))

resource.setrlimit(resource.RLIMIT_NOFILE, (250, 250))
asyncio.run(main())
"""


@pytest.mark.slow
def test_many_waiting_submissions_do_not_run_out_of_files(image_node, tmp_path):
    write_key_file(tmp_path / "key.pem", SUBMITTER, None)
    for seed in range(150):
        (tmp_path / f"{seed}.png").write_bytes(make_picture(seed).data)
    image_node.node.blocks_after_submit = 0
    program = subprocess.Popen([sys.executable, "-c", MANY, image_node.url, image_node.token], cwd=tmp_path)
    try:
        for _ in range(3):
            wait_until(lambda: len(image_node.node.pool) == 50, seconds=120, what="50 submissions")
            image_node.seal()
        assert program.wait(120) == 0
    finally:
        program.kill()
        program.wait()
