"""The client for programs that wait: from threads, within a running event loop, and after it was closed."""

import asyncio
import gc
import inspect
import os
import pickle
import signal
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from unittest.mock import AsyncMock, Mock

import pytest

from facechain.client import (
    AsyncNodeClient,
    NodeApi,
    NodeClient,
    ReceiptEvent,
    UnreachableError,
    UsageError,
    verify_proof,
)
from support.api_thread import ApiThread
from support.chain import STRANGER, SUBMITTER
from support.pictures import make_picture
from support.ports import free_ports

PICTURE = make_picture(1)


def client_of(node: ApiThread) -> NodeClient:
    return NodeClient(node.url, token=node.token, network=node.genesis.network_id.hex())


def client_threads() -> int:
    return sum(thread.name == "facechain-client" for thread in threading.enumerate())


def test_a_blocking_method_looks_like_the_asynchronous_one_but_is_no_coroutine() -> None:
    assert inspect.signature(NodeClient().submit) == inspect.signature(AsyncNodeClient().submit)
    assert NodeClient.submit.__doc__ == AsyncNodeClient.submit.__doc__
    assert not inspect.iscoroutinefunction(inspect.unwrap(NodeClient.submit))
    assert not isinstance(Mock(spec=NodeClient).submit, AsyncMock)


def test_a_script_registers_finds_and_traces(image_node: ApiThread) -> None:
    with client_of(image_node) as node:
        receipt = node.submit([PICTURE.data], key=SUBMITTER)
        assert node.wait(receipt).confirmations == 1
        assert node.audit(PICTURE.data).result == "verified"
        assert len(node.look_up(PICTURE.pixel_hash.hex())) == 1
        assert node.status().height == 1
        roles = node.ask(NodeApi.roles)
        assert SUBMITTER.public in {entry.key for entry in roles.entries}
    assert client_threads() == 0


def test_a_dry_run_describes_the_batch_without_registering_it(image_node: ApiThread) -> None:
    with client_of(image_node) as node:
        plan = node.dry_run([PICTURE.data], unpublished=True, model="sdxl")
        assert (plan.images, plan.parts, plan.publication, plan.model) == (1, (1,), "unpublished", "sdxl")
        assert plan.network_id == image_node.genesis.network_id
        assert node.look_up(PICTURE.data) == ()
        receipt = node.submit([PICTURE.data], key=SUBMITTER, unpublished=True, model="sdxl")
        assert plan.stages == tuple(stage.label for stage in receipt.stages)


def test_resuming_delivers_the_batches_that_no_node_received(image_node: ApiThread, tmp_path: Path) -> None:
    data_dir = tmp_path / "data"
    with NodeClient(f"127.0.0.1:{free_ports(1)[0]}", data_dir=data_dir, patience_seconds=0) as node:
        for number in (1, 2):
            with pytest.raises(UnreachableError):
                node.submit([make_picture(number).data], key=SUBMITTER, upload=False, timeout_seconds=0)
        failed = node.resume(key=SUBMITTER, timeout_seconds=0)
        assert [(batch.receipt, type(batch.error)) for batch in failed] == [(None, UnreachableError)] * 2
    with NodeClient(image_node.url, token=image_node.token, data_dir=data_dir) as node:
        assert node.resume(key=STRANGER) == []
        resumed = node.resume(key=SUBMITTER, wait=1)
        assert [(batch.receipt and batch.receipt.images, batch.error) for batch in resumed] == [(1, None)] * 2
        assert len(node.look_up(PICTURE.data)) == 1
        assert node.resume(key=SUBMITTER) == []


def test_events_are_followed_until_somebody_breaks_off(image_node: ApiThread) -> None:
    with client_of(image_node) as node:
        stream = node.events()
        assert next(stream).kind == "tip"
        receipt = node.submit([PICTURE.data], key=SUBMITTER)
        for event in stream:
            if isinstance(event, ReceiptEvent) and event.receipt == "sealed":
                assert event.id == receipt.parts[0].id
                break
        late = node.events()
        next(late)
    late.close()  # type: ignore[attr-defined]


async def test_it_works_where_an_event_loop_runs(image_node: ApiThread) -> None:
    with client_of(image_node) as node:
        assert node.status().height == 0


def test_threads_share_it(image_node: ApiThread) -> None:
    with client_of(image_node) as node, ThreadPoolExecutor(8) as pool:
        assert {status.height for status in pool.map(lambda _: node.status(), range(32))} == {0}


def test_a_notebook_opens_it_by_hand_and_may_forget_it(image_node: ApiThread) -> None:
    node = client_of(image_node).open()
    assert node.open().status().height == 0
    node.close()
    node.close()
    with pytest.raises(RuntimeError, match="with NodeClient"):
        node.status()
    with node:
        assert node.status().height == 0
    forgotten = client_of(image_node).open()
    assert client_threads() == 1
    del forgotten
    gc.collect()
    assert client_threads() == 0


def test_what_cannot_work_is_said() -> None:
    with pytest.raises(RuntimeError, match="with NodeClient"):
        NodeClient().status()
    with pytest.raises(UsageError, match="address"):
        NodeClient("ftp://x").open()
    with (
        NodeClient(f"127.0.0.1:{free_ports(1)[0]}") as node,
        pytest.raises(UnreachableError, match="Connection refused"),
    ):
        node.status()


def test_a_callback_that_asks_its_own_client_is_told(image_node: ApiThread) -> None:
    with client_of(image_node) as node:

        async def question(_api: NodeApi) -> int:
            return node.status().height

        with pytest.raises(RuntimeError, match="wait for itself"):
            node.ask(question)


@pytest.mark.parametrize("wakes_the_caller", [True, False])
def test_an_interrupt_cancels_what_is_waited_for(image_node: ApiThread, wakes_the_caller: bool) -> None:
    cancelled = threading.Event()

    async def question(_api: NodeApi) -> None:
        try:
            if wakes_the_caller:
                os.kill(os.getpid(), signal.SIGINT)
            else:
                await asyncio.sleep(0.05)  # lets the caller begin to wait
                signal.raise_signal(signal.SIGINT)  # goes to the client's own thread
            await asyncio.Event().wait()
        finally:
            cancelled.set()

    with client_of(image_node) as node:
        with pytest.raises(KeyboardInterrupt):
            node.ask(question)
        assert cancelled.wait(30)
        assert node.status().height == 0


@pytest.mark.parametrize("method", ["audit", "look_up", "proof", "detect"])
def test_unreadable_file_is_both_a_usage_error_and_the_built_in_one(tmp_path: Path, method: str) -> None:
    with NodeClient(f"http://127.0.0.1:{free_ports(1)[0]}") as node:
        for path, built_in in ((tmp_path / "absent.png", FileNotFoundError), (tmp_path, IsADirectoryError)):
            with pytest.raises(built_in) as raised:
                getattr(node, method)(path)
            for error in (raised.value, pickle.loads(pickle.dumps(raised.value))):
                assert isinstance(error, UsageError)
                assert (error.filename, error.errno) == (str(path), raised.value.__cause__.errno)
                assert str(path) in str(error)


def test_missing_proof_file_is_a_usage_error_too(tmp_path: Path) -> None:
    with pytest.raises(FileNotFoundError) as raised:
        verify_proof(PICTURE.data, tmp_path / "absent.fcproof")
    assert isinstance(raised.value, UsageError)


def test_error_says_whether_the_batch_outlasts_the_client(tmp_path: Path) -> None:
    address = f"http://127.0.0.1:{free_ports(1)[0]}"
    for data_dir in (tmp_path, None):
        with NodeClient(address, data_dir=data_dir, patience_seconds=0) as node:
            with pytest.raises(UnreachableError) as raised:
                node.submit([PICTURE.data], key=SUBMITTER, upload=False, timeout_seconds=0)
            (resumed,) = node.resume(key=SUBMITTER, timeout_seconds=0)
            with pytest.raises(UsageError) as never_saved:
                node.submit([b"not an image"], key=SUBMITTER)
        assert raised.value.is_batch_kept is resumed.error.is_batch_kept is (data_dir is not None)
        assert not never_saved.value.is_batch_kept


@pytest.mark.parametrize(
    "step", ["asyncio.events.new_event_loop", "concurrent.futures.ThreadPoolExecutor.__init__"]
)
def test_open_raises_the_error_of_a_thread_that_dies_before_it_is_ready(step, monkeypatch):
    def fail(*_, **__):
        raise OSError("too many open files")

    client = NodeClient("http://127.0.0.1:1")
    with monkeypatch.context() as patch:
        patch.setattr(step, fail)
        with pytest.raises(OSError, match="too many open files"):
            client.open()
    client.open().close()
