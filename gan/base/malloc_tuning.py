"""Make glibc's allocator keep freed memory, which speeds up neural networks that run on a CPU.

Each layer briefly needs a few MiB of memory. By default glibc then returns that memory to the kernel, which
zeroes it again for the next layer. This takes up to a tenth of the running time. A ledger node needs the
opposite setting (`node/base/malloc_tuning.py`).
"""

from facechain.system.resources import KEEP_FREED_MEMORY as SETTINGS
from facechain.system.resources import M_TRIM_THRESHOLD, set_malloc_options

M_MMAP_MAX = -4
"""The `M_` constants are parameter numbers of mallopt(3)."""
TRAINING_SETTINGS = ((M_MMAP_MAX, 0), (M_TRIM_THRESHOLD, 2**31 - 1))
"""Allocator settings for training: all blocks come from the heap, which shrinks only when 2 GiB are free."""


def keep_freed_memory() -> None:
    """Keep freed memory in the process for reuse. This has no effect with musl or on macOS."""
    set_malloc_options(SETTINGS)


def keep_large_blocks() -> None:
    """Keep freed blocks of any size in the process, because every training step allocates them again."""
    set_malloc_options(TRAINING_SETTINGS)
