"""Work beside the event loop ends before whoever asked for it goes on, cancelled or not."""

import asyncio
import threading
from contextlib import nullcontext

import pytest

from facechain.client.base.asyncio_bridge import LoopThread, in_thread


async def test_a_cancelled_task_waits_for_its_work() -> None:
    begun, may_end, done = asyncio.Event(), threading.Event(), []
    loop = asyncio.get_running_loop()

    def work() -> None:
        loop.call_soon_threadsafe(begun.set)
        may_end.wait(30)
        done.append(True)
        raise ValueError("nobody looks at it")

    task = asyncio.create_task(in_thread(work))
    await begun.wait()
    task.cancel()
    loop.call_soon(may_end.set)
    with pytest.raises(asyncio.CancelledError):
        await task
    assert done == [True]


async def test_a_task_still_waits_for_its_work_when_the_loop_cancels_every_task() -> None:
    begun, may_end = asyncio.Event(), threading.Event()
    loop, earlier = asyncio.get_running_loop(), asyncio.all_tasks()

    def work() -> None:
        loop.call_soon_threadsafe(begun.set)
        may_end.wait(30)

    task = asyncio.create_task(in_thread(work))
    await begun.wait()
    for _ in range(10):  # Ctrl-C cancels the task, and closing the client then cancels all that are left
        for each in asyncio.all_tasks() - earlier:
            each.cancel()
        await asyncio.sleep(0)
    has_left_early = task.done()
    may_end.set()
    with pytest.raises(asyncio.CancelledError):
        await task
    assert not has_left_early


def test_a_thread_that_was_closed_takes_nothing() -> None:
    async def work() -> int:
        return 7

    thread = LoopThread(nullcontext())
    assert thread.run(work()) == 7
    thread.close()
    with pytest.raises(RuntimeError, match="the client is closed"):
        thread.run(work())


async def test_what_the_work_raises_is_raised() -> None:
    with pytest.raises(ZeroDivisionError):
        await in_thread(lambda: 1 // 0)
