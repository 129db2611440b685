"""Real FUSE mounts of a local folder, which can do less than a local disk."""

import os
import shutil
import subprocess
from contextlib import contextmanager
from pathlib import Path

import pytest

from support.deadline import wait_until

COMMANDS = {
    "bindfs": ("bindfs", "-f", "--chmod-deny"),
    "rclone": ("rclone", "mount", "--config", os.devnull, "--quiet"),
}
"""`rclone mount` has no hard links, renumbers its inodes, and writes a file only once, from its start to its end."""


@contextmanager
def fuse_mount(kind, parent: Path):
    """Show the folder `below` in `parent` as `share`. Skip the test where that is not possible."""
    if not shutil.which(kind) or not shutil.which("fusermount3"):
        pytest.skip(f"{kind} or fusermount3 is not installed")
    if not os.access("/dev/fuse", os.W_OK):
        pytest.skip("no right to use FUSE")
    below, share = parent / "below", parent / "share"
    for folder in (below, share):
        folder.mkdir(exist_ok=True)
    with subprocess.Popen([*COMMANDS[kind], below, share], stdin=subprocess.DEVNULL) as server:
        try:
            wait_until(
                lambda: share.is_mount() or server.poll() is not None, seconds=60, what=f"{kind} has mounted"
            )
            if not share.is_mount():
                pytest.skip(f"no right to mount with {kind}")
            yield share
        finally:
            subprocess.run(["fusermount3", "-uz", share], check=False, capture_output=True)
            server.terminate()
