"""The pytest plugin behind `make test-fast`.

A test or test module is stopped and skipped at the moment when it imports a heavy package or starts a process, so
nobody has to keep a list of those. Only a functional test may start processes, and the Makefile names one: the README's story.
"""

import os
import sys
from collections.abc import Generator
from importlib.util import find_spec
from multiprocessing.process import BaseProcess
from typing import Any, NoReturn

import pytest

HEAVY_PACKAGES = frozenset({"torch", "playwright", "ray", "sklearn"})
MISSING_PACKAGES = frozenset(() if find_spec("onnxruntime") else {"onnxruntime"})
"""ONNX Runtime has no build for the newest Python."""
QUICK_PROGRAMS = frozenset({"git", "ldconfig"})
"""The version of a checkout comes from git, and `ctypes` finds libraries with ldconfig."""

_reasons: list[str] = []
_running: list[str] = []


def _skip(reason: str) -> NoReturn:
    _reasons.append(f"not in the fast suite: {reason}")
    pytest.skip(_reasons[-1], allow_module_level=True)


def _audit(event: str, arguments: tuple[Any, ...]) -> None:
    if event == "import" and (package := arguments[0].partition(".")[0]) in HEAVY_PACKAGES | MISSING_PACKAGES:
        _skip(f"imports {package}")
    if _running and _running[0].startswith("tests/functional/"):
        return
    if event == "subprocess.Popen" and os.fsdecode(arguments[0]).rpartition("/")[2] not in QUICK_PROGRAMS:
        _skip("starts a process")
    if event in {"os.fork", "os.forkpty"}:
        _skip("starts a process")


def pytest_sessionstart(session: pytest.Session) -> None:
    if session.config.pluginmanager.has_plugin("dsession"):
        return  # xdist's controller runs no tests, and must start the workers
    sys.addaudithook(_audit)
    BaseProcess.start = lambda _: _skip("starts a process")  # multiprocessing raises no audit event


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """Skip the test even if it was stopped in another thread or task, and failed for that reason."""
    report = yield
    if _reasons and report.failed:
        report.outcome, report.longrepr = "skipped", (str(item.path), item.location[1], _reasons[0])
    return report


def pytest_runtest_logstart(nodeid: str) -> None:
    _running[:] = [nodeid]
    _reasons.clear()
