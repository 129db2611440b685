"""The code that runs in a worker process: it receives the models once, and then anonymises photograph after photograph.

Requests and answers are pickles, which pass only between a process and its own workers.
"""

import os
import pickle
import traceback
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

import cv2

from facechain.consensus.base.exit_codes import ReportedError
from facechain.media.anonymization.anonymize_review_and_mark import (
    Anonymizer,
    FinishedPhotograph,
    draw_photograph,
)
from facechain.media.onnx_network import OnnxNetwork
from facechain.system.resources import KEEP_FREED_MEMORY, prefer_for_oom_kill, set_malloc_options
from facechain.system.workers.python_process import worker_program
from facechain.system.workers.worker_pool import WorkerPool, WorkerStartError, serve

PROGRAM: Final = worker_program(__name__)


class PhotographWorker:
    """Anonymises photographs inside a worker process. `models` is a pickled `Anonymizer`."""

    def __init__(self, models: bytes, *, threads: int) -> None:
        set_malloc_options(KEEP_FREED_MEMORY)
        cv2.setNumThreads(threads)
        OnnxNetwork.threads = threads
        self._models: bytes | Anonymizer = models

    def answer(self, request: bytes) -> bytes:
        """Work on a pickled `PhotographJob`, and return its result or its error in the form that `read_answer` reads."""
        try:
            with raising_memory_error():
                return pickle.dumps(draw_photograph(pickle.loads(request), self._anonymizer()))  # noqa: S301
        except ReportedError as error:  # its constructor may need other arguments than `args`
            return pickle.dumps((type(error), error.args, vars(error)))
        except (MemoryError, WorkerStartError) as error:
            kind = MemoryError if isinstance(error, MemoryError) else WorkerStartError
            return pickle.dumps((kind, (str(error),), {}))
        except Exception:  # noqa: BLE001 - the parent raises it again
            return pickle.dumps((RuntimeError, (traceback.format_exc(),), {}))

    def _anonymizer(self) -> Anonymizer:
        if isinstance(self._models, Anonymizer):
            return self._models
        try:
            loaded: Anonymizer = pickle.loads(self._models)  # noqa: S301
        except (AttributeError, ImportError) as error:
            raise WorkerStartError(str(error)) from error
        self._models = loaded
        return loaded


def read_answer(answer: bytes) -> FinishedPhotograph | None:
    """Return the result that a worker process sent, or raise the error that it sent."""
    content: FinishedPhotograph | tuple[type[Exception], tuple[object], dict[str, object]] | None = (
        pickle.loads(answer)  # noqa: S301
    )
    if not isinstance(content, tuple):
        return content
    kind, arguments, attributes = content
    error = kind.__new__(kind)
    error.args = arguments
    vars(error).update(attributes)
    raise error


@contextmanager
def raising_memory_error() -> Iterator[None]:
    """Convert the errors with which OpenCV reports a lack of memory to MemoryError."""
    try:
        yield
    except cv2.error as error:
        if any(words in str(error) for words in ("Insufficient memory", "bad_alloc", "bad allocation")):
            raise MemoryError from error
        raise


def local_workers(models: bytes, *, threads: int) -> WorkerPool:
    """Return a pool of workers on this machine. `models` is a pickled `Anonymizer`, and each may use `threads` cores."""
    variables = {"OPENCV_FOR_THREADS_NUM": str(threads), "OPENBLAS_NUM_THREADS": "1"}
    return WorkerPool(PROGRAM, setup=models, variables=variables)


def main(descriptor: int) -> None:
    """Run a worker process: read the models and then jobs from standard input, and write answers to `descriptor`."""
    prefer_for_oom_kill()
    threads = int(os.environ["OPENCV_FOR_THREADS_NUM"])
    serve(descriptor, lambda models: PhotographWorker(models, threads=threads).answer)
