"""Downloads a file from huggingface.co, and fails at once if there is no connection."""

import errno
import os
from pathlib import Path
from typing import Any, Final

TIMEOUT_SECONDS_MAX: Final = 2_000_000
"""The hub's HTTP library passes its timeouts to `poll`, which overflows at 2**31 milliseconds."""


def raise_if_disk_is_full(error: Exception) -> None:
    """Raise OSError if a download failed for lack of space. The Hub's Rust client gives the reason only as text."""
    for number in (errno.ENOSPC, errno.EDQUOT, errno.EFBIG):
        if os.strerror(number) in str(error):
            from huggingface_hub import constants

            raise OSError(number, os.strerror(number), constants.HF_HUB_CACHE) from error


def download_once(repository: str, file: str, *, revision: str | None = None, **options: Any) -> Path:
    """Return the cached copy of `file` at the commit `revision`, or else download it with `options`.

    Raises ImportError without the package huggingface-hub. The errors of its HTTP library pass through.
    """
    from huggingface_hub import (
        constants,
        get_hf_file_metadata,
        hf_hub_download,
        hf_hub_url,
        try_to_load_from_cache,
    )

    if revision is not None:
        if isinstance(cached := try_to_load_from_cache(repository, file, revision=revision), str):
            return Path(cached)
        options["revision"] = revision
    for name in ("HF_HUB_ETAG_TIMEOUT", "HF_HUB_DOWNLOAD_TIMEOUT"):
        setattr(constants, name, min(getattr(constants, name), TIMEOUT_SECONDS_MAX))
    # Without a network, the download would try again and again. This request is made only once.
    get_hf_file_metadata(
        hf_hub_url(repository, file, revision=revision), timeout=constants.HF_HUB_ETAG_TIMEOUT
    )
    return Path(hf_hub_download(repository, file, **options))
