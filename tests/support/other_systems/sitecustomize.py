"""Makes Python on Linux lack what it lacks on the system that IMITATED_SYSTEM names: `macos` or `windows`.

Python loads this file at its start if the folder is on PYTHONPATH, so child processes are imitated too. An
imitation shows what must fail on the other system. It cannot show that everything works there.
"""

import errno
import os
import signal
import sys
import warnings
from importlib import import_module

LINUX_ONLY = "sched_getaffinity sched_setaffinity pidfd_open O_TMPFILE O_PATH fdatasync posix_fadvise pipe2"
POSIX_ONLY = (
    "getuid geteuid getgid getegid getgroups seteuid setegid setgroups chown fchown fchmod fork register_at_fork "
    "killpg getpgid setsid nice statvfs pread pwrite fwalk mkfifo O_DIRECTORY O_NOFOLLOW O_NONBLOCK O_CLOEXEC"
)
O_BINARY = 1 << 30
PROC = "/./proc"
"""A spelling of /proc that stays readable, for this file and for psutil, which has other means on other systems."""


def remove(module, names):
    for name in names.split():
        vars(module).pop(name, None)


def hide_proc(event, arguments):
    if event in {"open", "os.listdir", "os.scandir"} and str(arguments[0]).startswith("/proc/"):
        raise FileNotFoundError(errno.ENOENT, "No such file or directory", arguments[0])


def protect_open_files(event, arguments):
    """Refuse to rename, replace or remove a file that this process has open."""
    paths = {"os.rename": arguments[:2], "os.remove": arguments[:1]}.get(event, ())
    for path in paths:
        held = {os.path.realpath(entry) for entry in os.scandir(f"{PROC}/self/fd")}
        if os.path.realpath(path) in held:
            raise PermissionError(errno.EACCES, "The file is being used by another process", path)


def imitate_macos():
    import psutil

    psutil.PROCFS_PATH = PROC
    remove(os, LINUX_ONLY)
    if hasattr(os, "process_cpu_count"):
        os.process_cpu_count = os.cpu_count  # as `os` defines it on a system without sched_getaffinity
    remove(signal, "pidfd_send_signal")
    sys.addaudithook(hide_proc)


def imitate_windows():
    os.supports_dir_fd.clear()
    os.O_BINARY = O_BINARY
    restrict_file_calls()
    import asyncio  # on Linux, these need the calls that are removed below

    import platformdirs  # noqa: F401

    imitate_macos()
    remove(os, POSIX_ONLY)
    remove(signal, "SIGHUP SIGKILL SIGSTOP SIGCONT SIGUSR1 SIGALRM SIGPIPE")
    sys.modules.update(dict.fromkeys(("fcntl", "resource", "pwd", "grp", "termios")))
    asyncio.SelectorEventLoop.add_signal_handler = asyncio.AbstractEventLoop.add_signal_handler
    sys.addaudithook(protect_open_files)
    sys.stdout.reconfigure(encoding="cp1252", errors="strict")
    warnings.filterwarnings(
        "error", category=EncodingWarning, module=r"facechain\.(cli|client|gan|media|node|system)"
    )


def restrict_file_calls():
    import fcntl

    real_open, real_fsync, real_utime = os.open, os.fsync, os.utime

    def open_binary_file(path, flags, *more, **named):
        assert flags & O_BINARY or path == os.devnull, f"Windows would translate the line ends of {path}"
        if os.path.isdir(path):  # noqa: PTH112
            raise PermissionError(errno.EACCES, "Permission denied", path)
        return real_open(path, flags & ~O_BINARY, *more, **named)

    def sync_writable_file(descriptor):
        if fcntl.fcntl(descriptor, fcntl.F_GETFL) & (os.O_WRONLY | os.O_RDWR) == 0:
            raise OSError(errno.EBADF, "Bad file descriptor")
        real_fsync(descriptor)

    os.open, os.fsync = open_binary_file, sync_writable_file
    os.utime = lambda path, *more, **named: real_utime(os.fspath(path), *more, **named)


{"macos": imitate_macos, "windows": imitate_windows}[os.environ["IMITATED_SYSTEM"]]()
# Libraries would load the wrong binaries if sys.platform changed.
import_module("facechain.system.platforms").IS_LINUX = False
