"""A test's node has finished its work in threads when it has stopped, while other nodes' work goes on."""

import asyncio
import threading

from facechain.node.service import Node
from support.chain import make_genesis
from support.live import live_node
from support.worker_threads import WorkerThreads


class AbandonedCall:
    """A call that keeps running in a thread after its task was cancelled, until `may_end` is set."""

    def __init__(self):
        self.has_begun, self.may_end, self.has_ended = (threading.Event() for _ in range(3))

    def _run(self):
        self.has_begun.set()
        self.may_end.wait(60)
        self.has_ended.set()

    async def start(self, context=None):
        task = asyncio.create_task(asyncio.to_thread(self._run), context=context)
        await asyncio.to_thread(self.has_begun.wait, 60)
        task.cancel()


async def test_finish_does_not_wait_for_another_nodes_call():
    ours, theirs, call = WorkerThreads(), WorkerThreads(), AbandonedCall()
    await call.start(theirs.context)
    await ours.finish()
    assert not call.has_ended.is_set()
    call.may_end.set()
    await theirs.finish()
    assert call.has_ended.is_set()


async def test_live_node_waits_for_its_abandoned_call(tmp_path, monkeypatch):
    call, run = AbandonedCall(), Node.run

    async def run_and_abandon(*arguments):
        await run(*arguments)
        await call.start()
        # A `live_node` that does not wait returns before the loop gets to this callback.
        asyncio.get_running_loop().call_later(0.01, call.may_end.set)

    monkeypatch.setattr(Node, "run", run_and_abandon)
    async with live_node(tmp_path, make_genesis()):
        pass
    assert call.has_ended.is_set()
