"""Runs functions as Ray tasks, but only on workers that have the same release of facechain as this process.

Another release may find other faces, or filter other images, without any error. Workers can join at any time, so every
task makes the comparison itself before it loads the work. That also means that an empty cluster has nothing to wait for.
"""

import logging
from collections.abc import Callable, Sequence
from typing import Any, Final

import facechain
from facechain.system.errors import ConfigError

TASKS_PER_SLOT: Final = 2
"""Tasks that are submitted for each core or GPU of a cluster. Those that wait make an autoscaling cluster grow."""
_log: Final = logging.getLogger(__name__)


class OtherReleaseError(ConfigError):
    """A Ray worker has another release of facechain, or none."""


class RayTasks:
    """Starts the tasks of one job on the connected cluster, and collects their results."""

    def __init__(self) -> None:
        self._version = facechain.__version__
        self._seen = {self._version}

    def starter(self, function: Callable[..., object], **options: object) -> Callable[..., Any]:
        """Return a function that starts `function` as a task with Ray's `options`, and returns the task.

        It passes on its arguments, followed by the items of its keyword `references`, which are Ray's own.
        """
        import ray

        remote = ray.remote(**options)(_checking_task(function.__name__))

        def start(*arguments: object, references: Sequence[object] = ()) -> Any:
            # As bytes, the work is not loaded before the check. In a list, Ray does not fetch what is referred to.
            work = ray.cloudpickle.dumps((function, arguments))
            return remote.remote(self._version, work, list(references))

        return start

    def result(self, task: Any) -> Any:
        """Return a task's result. Raises Ray's errors, or `OtherReleaseError` if the worker refused to begin."""
        import ray

        version, has_run, result = ray.get(task)
        if not has_run:
            theirs = f"facechain {version}" if version else "no facechain"
            raise OtherReleaseError(
                f"a Ray worker has {theirs}, but this machine has facechain {self._version}",
                advice="install the same release on every machine of the cluster, and restart Ray there",
            )
        if version not in self._seen:
            self._seen.add(version)
            _log.warning(
                "warning: a Ray worker has the build %s of facechain, but this machine has %s, so their results "
                "may differ",
                version,
                self._version,
            )
        return result


def _checking_task(name: str) -> Callable[[str, bytes, list[object]], tuple[str, bool, object]]:
    """Return the function that a worker runs, under the name that Ray is to show.

    Ray sends a nested function by value. This one must use nothing from its module, which older workers don't have.
    """

    def task(expected: str, work: bytes, references: list[object]) -> tuple[str, bool, object]:
        import importlib
        import pickle
        import re

        try:
            version = importlib.import_module("facechain").__version__
        except AttributeError, ImportError:
            version = ""
        if re.split(r"\.post|\+", version)[0] != re.split(r"\.post|\+", expected)[0]:
            return version, False, None
        function, arguments = pickle.loads(work)  # noqa: S301 - Ray itself unpickles whatever a job sends
        return version, True, function(*arguments, *references)

    task.__name__ = name
    return task
