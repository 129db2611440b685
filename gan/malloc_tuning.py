"""Make glibc's allocator keep freed memory, which speeds up neural networks that run on a CPU.

Each layer briefly needs a few MiB of memory. By default glibc then returns that memory to the kernel, which
zeroes it again for the next layer. This takes up to a tenth of the running time. A ledger node needs the
opposite setting (`node/malloc_tuning.py`).
"""

from __future__ import annotations

from ..media.system.resources import set_malloc_options

M_TRIM_THRESHOLD = -1
M_MMAP_THRESHOLD = -3
M_MMAP_MAX = -4
"""The `M_` constants are parameter numbers of mallopt(3)."""
SETTINGS = ((M_MMAP_THRESHOLD, 2**25), (M_TRIM_THRESHOLD, 2**29))
"""Allocator settings that make glibc reuse freed memory.

Blocks below 32 MiB (the limit of older glibc) come from the heap. The heap shrinks only when 512 MiB are
free.
"""
TRAINING_SETTINGS = ((M_MMAP_MAX, 0), (M_TRIM_THRESHOLD, 2**31 - 1))
"""Allocator settings for training: all blocks come from the heap, which shrinks only when 2 GiB are free."""


def keep_freed_memory() -> None:
    """Keep freed memory in the process for reuse. This has no effect with musl or on macOS."""
    set_malloc_options(SETTINGS)


def keep_large_blocks() -> None:
    """Keep freed blocks of any size in the process, because every training step allocates them again."""
    set_malloc_options(TRAINING_SETTINGS)
