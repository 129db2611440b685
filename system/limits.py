"""Recognises that the system has refused a thread, a process or memory, and names the limit that is the likely cause.

Shared machines often have tight limits, but no error says which one was reached. This module runs when memory may
be short, so it loads no other package.
"""

import errno
import re
import sys
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from facechain.consensus.base.display import size_text

from .resources import group_limit, soft_limit, status_bytes

THREAD_BYTES: Final = 256 << 20
"""The address space that a new thread may need besides its stack. glibc alone reserves 128 MiB to create its heap."""
MANY_TASKS: Final = 10_000
"""A limit of at least this many processes and threads is a system's default, and unlikely to be reached."""

_NO_THREAD: Final = re.compile(
    r"can't (start|spawn) new thread|pthread_create|thread constructor failed"
    r"|^(std::system_error: )?Resource temporarily unavailable$",
    re.IGNORECASE,
)
_NO_MEMORY: Final = re.compile(
    r"DefaultCPUAllocator|bad_alloc|Cannot allocate memory(?! in static TLS)|Insufficient memory|Failed to allocate memory"
)
_NO_MAPPING: Final = re.compile("failed to map segment from shared object|cannot map zero-fill pages")
"""How the loader fails without address space. It says the same on a file system that is mounted with `noexec`."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Refusal:
    """What the system refused, the limit that is the likely cause (if one is set), and what the user can do."""

    what: str
    limit: str | None
    advice: str


def find_refusal(error: BaseException, root: Path = Path("/")) -> Refusal | None:
    """Explain an error that means a refused thread, process or memory. Return None for any other error.

    Libraries raise these as all kinds of exception, so mostly the text decides. Linux states some limits in its control
    groups, which are looked for below `root`.
    """
    text = str(error)
    if isinstance(error, OSError) and error.errno == errno.EAGAIN:
        return None if error.filename else _task_refusal("a new process", root)
    if _NO_THREAD.search(text):
        return _task_refusal("a new thread", root)
    if isinstance(error, MemoryError) or _NO_MEMORY.search(text):
        # A control group's limit on memory does not refuse an allocation. It gets the process killed.
        advice = "close other programs, or give the command more memory"
        return _ulimit_refusal("more memory") or Refusal(what="more memory", limit=None, advice=advice)
    return _ulimit_refusal("more memory") if _NO_MAPPING.search(text) else None


def _ulimit_refusal(what: str) -> Refusal | None:
    """Blame the lower of `ulimit -v` and `ulimit -d`. Return None if neither is set."""
    size_bytes, name = min(
        (soft_limit("RLIMIT_AS"), "address space (ulimit -v)"),
        (soft_limit("RLIMIT_DATA"), "data memory (ulimit -d)"),
    )
    if size_bytes == sys.maxsize:
        return None
    return Refusal(
        what=what,
        limit=f"the limit of {size_text(size_bytes)} of {name}",
        advice="raise that limit, or give the command fewer cores, for example with `taskset -c 0-3`",
    )


def _task_refusal(what: str, root: Path) -> Refusal:
    """Blame a limit on memory if it leaves no room for another stack, and otherwise one on the number of tasks."""
    of_memory = _ulimit_refusal(what)
    if of_memory and _lacks_room_for_thread():
        return of_memory
    count, name = min(
        (soft_limit("RLIMIT_NPROC"), "this user (ulimit -u)"),
        (group_limit("pids", root) or sys.maxsize, "this job or container (pids.max)"),
    )
    if of_memory and count >= MANY_TASKS:
        return of_memory
    return Refusal(
        what=what,
        limit=None if count == sys.maxsize else f"the limit of {count:,} processes and threads for {name}",
        advice="end some of your other programs, have the limit on processes raised, or give the command fewer "
        "cores, for example with `taskset -c 0-3`",
    )


def _lacks_room_for_thread() -> bool:
    stack_bytes = soft_limit("RLIMIT_STACK")
    needed = THREAD_BYTES + (0 if stack_bytes == sys.maxsize else stack_bytes)
    with suppress(MemoryError):
        return any(
            status_bytes(field) + needed > soft_limit(limit)
            for field, limit in (("VmPeak", "RLIMIT_AS"), ("VmData", "RLIMIT_DATA"))
        )
    return True
