"""Anonymises photographs in the tasks of a Ray cluster, which `system.workers.ray_cluster.connected` has joined."""

import threading
from typing import Any, Final

from facechain.system.workers.ray_cluster import cluster_cores
from facechain.system.workers.ray_tasks import TASKS_PER_SLOT, OtherReleaseError, RayTasks
from facechain.system.workers.worker_pool import WorkerDiedError, WorkerStartError

from .worker import PhotographWorker

POLL_SECONDS: Final = 1
"""How often a thread that waits for a Ray task checks whether the run was stopped."""

JOBS_MAX: Final = 4_096
"""The most jobs in progress, since each takes a thread and the memory of its photograph."""

_loaded: Final[dict[Any, PhotographWorker]] = {}
"""In a worker process of Ray: the loaded models of the current run, under their reference in Ray's object store."""


class RefusedWorkerError(WorkerStartError):
    """Ends the whole run with `refusal`, which by itself would count as the failure of one photograph."""

    def __init__(self, refusal: OtherReleaseError) -> None:
        super().__init__(refusal.message)
        self.refusal = refusal


class RayWorkers:
    """Runs each job as a Ray task on one core. `models` is a pickled `Anonymizer`, which each worker loads once."""

    def __init__(self, models: bytes) -> None:
        import ray

        self._models = ray.put(models)
        self._tasks = RayTasks()
        # Ray would retry for ever a photograph that exhausts the memory, so the caller decides.
        self._start = self._tasks.starter(_answer, num_cpus=1, max_retries=0)
        self._closed = threading.Event()

    def answer(self, request: bytes) -> bytes:
        """Run a pickled job on the cluster, and wait for its answer. Raise WorkerDiedError if there is none."""
        import ray

        if self._closed.is_set():
            raise WorkerDiedError
        result = self._start(request, references=[self._models])
        while not ray.wait([result], timeout=POLL_SECONDS)[0]:
            if self._closed.is_set():
                raise WorkerDiedError
        try:
            return bytes(self._tasks.result(result))
        except OtherReleaseError as error:
            raise RefusedWorkerError(error) from error
        except ray.exceptions.RayTaskError as error:
            raise WorkerStartError(str(error).strip().splitlines()[-1]) from error
        except ray.exceptions.RayError as error:
            raise WorkerDiedError from error

    @staticmethod
    def jobs_at_once() -> int:
        """Return how many jobs keep the cluster busy now, and make it grow if it can."""
        return min(JOBS_MAX, TASKS_PER_SLOT * cluster_cores())

    def free_memory(self) -> None:
        """Do nothing, because Ray manages the memory of its workers."""

    def close(self) -> None:
        """Make every call of `answer` that is waiting raise WorkerDiedError."""
        self._closed.set()


def _answer(request: bytes, models: Any) -> bytes:
    import ray

    if models not in _loaded:
        _loaded.clear()
        _loaded[models] = PhotographWorker(ray.get(models), threads=1)
    return _loaded[models].answer(request)
