"""A test can wait for the threads of one node, while those of other nodes go on."""

import asyncio
import threading

from support.worker_threads import WorkerThreads


async def test_finish_waits_for_a_cancelled_call_but_not_for_other_nodes():
    async def start(threads):
        has_begun, may_end = threading.Event(), threading.Event()
        call = asyncio.to_thread(lambda: (has_begun.set(), may_end.wait(60)))
        task = asyncio.create_task(call, context=threads.context)
        await asyncio.to_thread(has_begun.wait, 60)
        task.cancel()
        await asyncio.wait([task])
        return may_end

    ours, theirs = WorkerThreads(), WorkerThreads()
    ours_may_end, theirs_may_end = await start(ours), await start(theirs)
    waiting_for_theirs = asyncio.create_task(theirs.finish())
    ours_may_end.set()
    await ours.finish()
    await asyncio.sleep(0)
    assert not waiting_for_theirs.done()
    theirs_may_end.set()
    await waiting_for_theirs
