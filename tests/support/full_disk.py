"""Makes this process's writes fail as on a full disk. That needs no privileges."""

import resource
from contextlib import contextmanager


@contextmanager
def file_size_limit(size_bytes, pid=0):
    """Let no file of a process grow beyond a size. The default is this process."""
    before = resource.prlimit(pid, resource.RLIMIT_FSIZE)
    resource.prlimit(pid, resource.RLIMIT_FSIZE, (size_bytes, before[1]))
    try:
        yield
    finally:
        resource.prlimit(pid, resource.RLIMIT_FSIZE, before)
