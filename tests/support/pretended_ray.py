"""A stand-in for the module `ray`, for clusters that no test machine has. Its tasks run in this process.

Like Ray, it pickles a task's arguments and runs none that lacks its GPU.
`tests/functional/producer/test_produce_on_ray.py` uses the real one.
"""

import pickle
from functools import partial
from types import SimpleNamespace


class RayError(Exception):
    pass


class PretendedRay:
    cloudpickle = pickle
    exceptions = SimpleNamespace(
        RayTaskError=RayError, OutOfMemoryError=RayError, WorkerCrashedError=RayError, NodeDiedError=RayError
    )

    def __init__(self, *, on_init=lambda: None, grows_to=None, **resources):
        """`grows_to` has the resources that an autoscaler adds once tasks are waiting."""
        self.started, self.most_tasks, self._drawing = [], 0, 0
        """The names of the tasks, and the most of them that were generating at once."""
        self._on_init, self._resources, self._grows_to = on_init, resources, grows_to or {}

    def init(self, **_):
        self._on_init()

    def shutdown(self):
        pass

    def cluster_resources(self):
        return self._resources

    def remote(self, *, num_gpus=0, **_):
        def start(work, *given):
            self.started.append(work.__name__)
            self._drawing += work.__name__ == "_draw"
            self.most_tasks = max(self.most_tasks, self._drawing)
            return work, pickle.dumps(given), num_gpus

        return lambda work: SimpleNamespace(remote=partial(start, work))

    def wait(self, tasks, timeout=None):
        self._resources |= self._grows_to
        if tasks[-1][2] > self._resources.get("GPU", 0):
            assert timeout is not None, "this would wait for ever"
            return [], tasks
        return tasks[-1:], tasks[:-1]

    def get(self, task):
        work, given, gpus = task
        assert gpus <= self._resources.get("GPU", 0), "this would wait for ever"
        self._drawing -= work.__name__ == "_draw"
        return work(*pickle.loads(given))
