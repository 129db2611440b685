"""The command adapts to a shared host, and names the limits that it runs into there."""

import errno
import os
import resource
import subprocess
import sys

import pytest

from facechain.cli.errors import ExitCode, RefusedError, report
from facechain.system import process_setup
from facechain.system.limits import find_refusal

UNDER_A_LIMIT = """
import resource, sys, threading
from facechain.cli.errors import report
from facechain.system.resources import spare_memory_bytes, status_bytes
resource.setrlimit(resource.RLIMIT_AS, (status_bytes("VmSize") + (64 << 20),) * 2)
assert spare_memory_bytes() <= 64 << 20
threading.stack_size(128 << 20)
for action in (lambda: bytearray(1 << 30), threading.Thread().start):
    try:
        action()
    except Exception as error:
        print(int(report(error)))
"""
THREADS_AFTER_IMPORT_AND_COMMAND = """
import atexit, os
from facechain.cli.main import main
print(os.environ.get("OPENBLAS_NUM_THREADS"))
atexit.register(lambda: print(os.environ.get("OPENBLAS_NUM_THREADS")))
main()
"""


def set_limits(monkeypatch, **limits):
    values = {getattr(resource, name): value for name, value in limits.items()}
    monkeypatch.setattr(resource, "getrlimit", lambda kind: (values.get(kind, resource.RLIM_INFINITY),) * 2)


@pytest.mark.parametrize(
    "given, before, after",
    [
        ({}, "None", "1"),
        ({"OMP_NUM_THREADS": "4"}, "None", "None"),
        ({"OPENBLAS_NUM_THREADS": "4"}, "4", "4"),
    ],
)
def test_only_the_command_limits_blas_and_only_if_the_user_has_not(given, before, after):
    variables = {name: value for name, value in os.environ.items() if not name.endswith("_THREADS")}
    words = [sys.executable, "-c", THREADS_AFTER_IMPORT_AND_COMMAND, "-h"]
    lines = subprocess.check_output(words, env=variables | given, text=True).splitlines()
    assert lines[0] == before
    assert lines[-1] == after


def test_a_real_limit_on_address_space_is_named():
    done = subprocess.run([sys.executable, "-c", UNDER_A_LIMIT], capture_output=True, text=True, check=True)
    assert done.stdout.split() == ["5", "5"]
    assert "refused more memory" in done.stderr
    assert "refused a new thread" in done.stderr
    assert done.stderr.count("(ulimit -v)") == 2


@pytest.mark.parametrize(
    "error", [RuntimeError("can't start new thread"), OSError(errno.EAGAIN, os.strerror(errno.EAGAIN))]
)
def test_a_limit_on_processes_is_named_if_there_is_address_space(error, monkeypatch, capsys):
    set_limits(monkeypatch, RLIMIT_NPROC=50, RLIMIT_AS=1 << 50)
    assert report(error) == ExitCode.REFUSED
    assert "50 processes and threads for this user (ulimit -u)" in capsys.readouterr().err


def test_a_jobs_limit_on_threads_is_named(tmp_path, monkeypatch):
    set_limits(monkeypatch)
    error = RuntimeError("can't start new thread")
    assert find_refusal(error, tmp_path).limit is None
    (tmp_path / "sys/fs/cgroup").mkdir(parents=True)
    (tmp_path / "sys/fs/cgroup/pids.max").write_text("64")
    assert "64 processes and threads for this job" in find_refusal(error, tmp_path).limit


def test_a_lock_that_is_taken_is_not_blamed_on_a_limit(monkeypatch, capsys):
    set_limits(monkeypatch, RLIMIT_NPROC=50)
    error = RefusedError("the folder is in use")
    error.__cause__ = OSError(errno.EAGAIN, os.strerror(errno.EAGAIN))
    report(error)
    assert capsys.readouterr().err == "error: the folder is in use\n"


def test_our_own_error_keeps_its_advice_and_gains_the_limit(monkeypatch, capsys):
    set_limits(monkeypatch, RLIMIT_AS=8 << 30)
    error = RefusedError("this machine is out of memory", advice="use fewer faces")
    error.__cause__ = RuntimeError("DefaultCPUAllocator: can't allocate memory")
    report(error)
    assert capsys.readouterr().err.endswith("8 GiB of address space (ulimit -v)\nnext: use fewer faces\n")


@pytest.mark.parametrize(
    "limits, code", [({}, ExitCode.INTERNAL), ({"RLIMIT_AS": 1 << 30}, ExitCode.REFUSED)]
)
def test_a_library_that_cannot_be_mapped_is_blamed_only_on_a_limit_that_is_set(limits, code, monkeypatch):
    set_limits(monkeypatch, **limits)
    assert report(ImportError("libtorch_cpu.so: failed to map segment from shared object")) == code


@pytest.mark.parametrize("redirection", ["2>&-", "2>/dev/full", "<&- >&- 2>&-"])
def test_a_command_keeps_its_exit_code_without_standard_error(redirection, tmp_path):
    line = f'"$0" -m facechain submit --batch "$1" --dry-run --data-dir "$1" {redirection}'
    variables = os.environ | {"FACECHAIN_API": "http://127.0.0.1:1"}
    done = subprocess.run(["sh", "-c", line, sys.executable, tmp_path], env=variables, check=False)
    assert done.returncode == ExitCode.USAGE


def test_a_user_without_a_home_is_told_to_set_one(monkeypatch, tmp_path, capsys):
    monkeypatch.setenv("HOME", "~")  # as `expanduser` leaves it for an unknown user
    monkeypatch.setattr(process_setup, "NO_HOME", str(tmp_path / "missing"))
    process_setup.replace_unknown_home()
    assert os.environ["HOME"] == str(tmp_path / "missing")
    assert report(PermissionError(errno.EACCES, "Permission denied", os.environ["HOME"])) == ExitCode.REFUSED
    assert "set HOME" in capsys.readouterr().err
    report(PermissionError(errno.EACCES, "Permission denied", str(tmp_path / "other")))
    assert "set HOME" not in capsys.readouterr().err
