"""The memory that tasks may use together, and how much of it there is."""

import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from facechain.system.resources import usable_memory_bytes
from facechain.system.workers.memory_budget import MemoryBudget
from support.deadline import wait_until


def test_a_task_beyond_the_budget_runs_alone_and_is_not_overtaken():
    budget, order = MemoryBudget(10), []

    def run(size):
        with budget.reserved(size):
            order.append(size)

    with ThreadPoolExecutor(2) as threads, budget.reserved(4), budget.reserved(5):
        threads.submit(run, 1_000)
        wait_until(budget._turn.locked, seconds=30, what="a waiting task")
        started = threading.Event()
        threads.submit(lambda: (started.set(), run(1)))
        started.wait()
        assert order == []
    assert order == [1_000, 1]


@pytest.mark.parametrize(
    "own, file",
    [
        ("0::/\n", "memory.max"),
        ("0::/system.slice/photos.service\n", "system.slice/memory.max"),
        ("4:memory:/docker/1f\n", "memory/memory.limit_in_bytes"),
    ],
)
def test_the_limit_of_a_container_or_service_counts(tmp_path, own, file):
    files = {
        "proc/self/cgroup": own,
        "sys/fs/cgroup/system.slice/photos.service/memory.max": "max\n",
        f"sys/fs/cgroup/{file}": "4096\n",
    }
    assert usable_memory_bytes(tmp_path) > 4096
    for name, text in files.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
    assert usable_memory_bytes(tmp_path) == 4096
