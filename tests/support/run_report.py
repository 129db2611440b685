"""The pytest plugin that prints each failure when it happens, and sums up the skipped tests by their reason."""

from collections import Counter

import pytest

ERROR_LINES_MAX = 8
"""How much of an error is shown at once. pytest prints the whole traceback at the end."""


def reason_of(skipped: pytest.TestReport | pytest.CollectReport) -> str:
    return skipped.longrepr[2].removeprefix("Skipped: ").partition("\n")[0]


class RunReport:
    def __init__(self, terminal: pytest.TerminalReporter) -> None:
        self._terminal = terminal

    @pytest.hookimpl(trylast=True)
    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        if not report.failed:
            return
        error = str(getattr(report.longrepr, "reprcrash", None) or report.longrepr)
        self._terminal.line(f"\nFailure in {report.nodeid} ({report.when})", red=True)
        for line in error.splitlines()[:ERROR_LINES_MAX]:
            self._terminal.line(f"    {line:.300}")
        self._terminal.flush()

    def pytest_terminal_summary(self) -> None:
        skipped = self._terminal.stats.get("skipped", ())
        for reason, count in Counter(map(reason_of, skipped)).most_common():
            self._terminal.line(f"skipped {count}: {reason:.200}")


def pytest_sessionstart(session: pytest.Session) -> None:
    plugins = session.config.pluginmanager
    terminal = plugins.get_plugin("terminalreporter")
    if terminal and not hasattr(session.config, "workerinput"):
        plugins.register(RunReport(terminal))
