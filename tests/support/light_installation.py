"""The pytest plugin for an environment that has the extra `test`, but not `producer` and `dev`.

There, `pytest` without a path runs the tests of `make test-fast`. With a path, a test or test module is skipped if it
imports a package that is not installed. A full environment does not load this plugin, so it hides no failure there.
"""

from collections.abc import Generator
from importlib.util import find_spec

import pytest

ADVICE = 'pip install -e ".[producer,dev]"'
FAST_TESTS = ("tests/functional/manual/test_tutorials.py::test_readme", "tests/unit")


def is_light() -> bool:
    return not all(map(find_spec, ("torch", "playwright")))


def pytest_configure(config: pytest.Config) -> None:
    if config.args_source is pytest.Config.ArgsSource.TESTPATHS:
        config.args = list(FAST_TESTS)
        config.option.ignore = [*(config.option.ignore or ()), "tests/unit/gan"]
        config.option.markexpr = f"not slow and ({config.option.markexpr or 'not gpu'})"
        config.pluginmanager.import_plugin("support.fast_suite")


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter, config: pytest.Config) -> None:
    if config.args_source is pytest.Config.ArgsSource.TESTPATHS:
        terminalreporter.write_line("These are the fast tests. `make test` installs PyTorch, and runs more.")


def _skip_if_a_package_is_missing(
    report: pytest.CollectReport | pytest.TestReport, call: pytest.CallInfo[object]
) -> None:
    error = call.excinfo.value if report.failed and call.excinfo else None
    while error and not isinstance(error, ModuleNotFoundError):
        error = error.__cause__
    if error and error.name and not find_spec(package := error.name.partition(".")[0]):
        report.outcome, report.longrepr = "skipped", (report.fspath, 1, f"needs {package}: {ADVICE}")


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report() -> Generator[None, pytest.CollectReport, pytest.CollectReport]:
    report = yield
    _skip_if_a_package_is_missing(report, report.call)
    return report


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(
    call: pytest.CallInfo[object],
) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    report = yield
    _skip_if_a_package_is_missing(report, call)
    return report
