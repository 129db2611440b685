"""The code that runs in a worker process: it receives the models once, and then anonymises photograph after photograph.

Requests and answers are pickles, which pass only between a process and its own workers.
"""

from __future__ import annotations

import os
import pickle
import queue
import struct
import sys
import threading
import traceback
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import IO, Final

import cv2

from ....consensus.base.exit_codes import ReportedError
from ...system.resources import KEEP_FREED_MEMORY, prefer_for_oom_kill, set_malloc_options
from ..anonymize_review_and_mark import Anonymizer, FinishedPhotograph, draw_photograph
from ..onnx_network import OnnxNetwork

LENGTH: Final = struct.Struct(">Q")
"""The length prefix of each message on the pipes to and from a worker process."""


class WorkerStartError(Exception):
    """A worker process cannot load the models, so no photograph can be anonymised in it."""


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
    content: FinishedPhotograph | tuple[type[Exception], tuple[object], dict[str, object]] | None
    content = pickle.loads(answer)  # noqa: S301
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


def send(pipe: IO[bytes], message: bytes) -> None:
    """Write one message, with its length, to the pipe between a worker process and its parent."""
    pipe.write(LENGTH.pack(len(message)))
    pipe.write(message)
    pipe.flush()


def receive(pipe: IO[bytes]) -> bytes:
    """Read a message that `send` wrote. Raise EOFError if the other process has ended."""
    prefix = pipe.read(LENGTH.size)
    if len(prefix) == LENGTH.size:
        (length,) = LENGTH.unpack(prefix)
        if len(message := pipe.read(length)) == length:
            return message
    raise EOFError


def main(descriptor: int) -> None:
    """Run a worker process: read the models and then jobs from standard input, and write answers to `descriptor`."""
    prefer_for_oom_kill()
    requests: queue.SimpleQueue[bytes] = queue.SimpleQueue()
    threading.Thread(target=_listen, args=(requests,), daemon=True).start()
    worker = PhotographWorker(requests.get(), threads=int(os.environ["OPENCV_FOR_THREADS_NUM"]))
    with open(descriptor, "wb") as answers:
        send(answers, b"")  # shows that the worker has started
        while True:
            send(answers, worker.answer(requests.get()))


def _listen(requests: queue.SimpleQueue[bytes]) -> None:
    """Queue the parent's messages. End this process as soon as the parent has ended, even within a photograph."""
    with suppress(EOFError, MemoryError, OSError):
        while True:
            requests.put(receive(sys.stdin.buffer))
    os._exit(0)
