"""Estimates, before a batch is generated, whether the copies of its images will fit into a local image store."""

from pathlib import Path
from typing import Final

from facechain.consensus.base.display import size_text
from facechain.system.resources import free_bytes, free_inodes

from .imagestore import OTHER_STORE, ImageStore

PNG_SHARE: Final = 0.5
"""About how large the PNG file of a face is, as a share of the bytes of its pixels."""
BLOCK_BYTES: Final = 4_096
"""Most file systems give each file a multiple of this many bytes."""


def space_warning(store: ImageStore, out: Path, *, count: int, width: int, height: int) -> str | None:
    """Return a warning if `count` images are unlikely to fit into `store`, and otherwise None.

    The batch folder `out` counts too if it is on the same disk. Quotas are not seen, and a bucket is not checked.
    """
    if store.folder is None:
        return None
    try:
        folder = _nearest_existing(store.folder)
        is_same_disk = folder.stat().st_dev == _nearest_existing(out).stat().st_dev
        spare_bytes, spare_files = free_bytes(folder), free_inodes(folder)
    except OSError:  # writing to it will fail with a better message
        return None
    files = count * (2 if is_same_disk else 1)
    needed_bytes = files * -(-round(width * height * 3 * PNG_SHARE) // BLOCK_BYTES) * BLOCK_BYTES
    if spare_bytes is not None and needed_bytes > spare_bytes:
        lack = f"about {size_text(needed_bytes)}, and only {size_text(spare_bytes)} are free"
    elif spare_files is not None and files > spare_files:
        lack = f"{files:,} files, and its disk has room for only {spare_files:,}"
    else:
        return None
    subject = "Together with the batch folder, they" if is_same_disk else "They"
    return f"the copies of the images are unlikely to fit in {store.folder}. {subject} need {lack}; {OTHER_STORE}"


def _nearest_existing(path: Path) -> Path:
    path = path.absolute()
    return next(folder for folder in (path, *path.parents) if folder.exists())
