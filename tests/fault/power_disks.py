"""Ext4 file systems on loop devices, whose power can be cut.

A copy of a mounted disk could mix blocks from before and after a writeback. A cut therefore copies nothing. It uses
ext4's shutdown call, as the kernel's own crash tests do: from that instant, the file system writes neither file data
nor its journal. The next mount finds only what had reached the device.
"""

import fcntl
import os
import struct
import subprocess
from pathlib import Path
from typing import Final

from support.deadline import wait_until

EXT4_IOC_SHUTDOWN: Final = 0x8004587D
EXT4_GOING_FLAGS_NOLOGFLUSH: Final = 2
LOOP_MAJOR: Final = 7
MOUNT_OPTIONS: Final = "loop,noinit_itable,commit=600,noauto_da_alloc"
"""The journal has no timer, so that the seed decides when it commits, and ext4 does not guess at forgotten syncs."""


def system(*words: object) -> None:
    subprocess.run(list(map(str, words)), check=True, stdout=subprocess.DEVNULL)


class Disk:
    """A new file system, mounted at `folder`. The file is sparse, and large because a node wants 1 GiB free."""

    def __init__(self, folder: Path) -> None:
        self.folder, self._file, self._saved = (
            folder,
            folder.with_suffix(".ext4"),
            folder.with_suffix(".saved"),
        )
        folder.mkdir()
        system("mke2fs", "-q", "-t", "ext4", "-E", "lazy_journal_init=1", "-N", 4096, self._file, "4G")
        self._mount()

    def save(self) -> None:
        """Keep the present contents for `reset`."""
        self._copy(self._file, self._saved)

    def reset(self) -> None:
        self._copy(self._saved, self._file)

    def cut_power(self, *, after_commit: bool) -> None:
        """Stop all writing. With `after_commit`, the journal has just committed, as it does every five seconds.

        A file that was not synced is then empty. Otherwise its name is lost too.
        """
        descriptor = os.open(self.folder / "lost+found", os.O_RDONLY | os.O_DIRECTORY)
        try:
            device = os.fstat(descriptor).st_dev
            if os.major(device) != LOOP_MAJOR or device == self.folder.parent.stat().st_dev:
                raise RuntimeError(f"{self.folder} is not on a loop device of its own")
            if after_commit:
                os.utime(descriptor)
                os.fsync(descriptor)
            fcntl.ioctl(descriptor, EXT4_IOC_SHUTDOWN, struct.pack("I", EXT4_GOING_FLAGS_NOLOGFLUSH))
        finally:
            os.close(descriptor)

    def power_on(self) -> None:
        self._unmount()
        self._mount()

    def _copy(self, source: Path, target: Path) -> None:
        self._unmount()
        system("cp", "--sparse=always", "--remove-destination", source, target)
        self._mount()

    def _mount(self) -> None:
        system("mount", "-t", "ext4", "-o", MOUNT_OPTIONS, self._file, self.folder)

    def _unmount(self) -> None:
        wait_until(  # the workers of a killed process take a moment to close their files
            lambda: subprocess.run(["umount", self.folder], check=False, capture_output=True).returncode == 0,
            seconds=10,
            what=f"{self.folder} is unmounted",
        )
