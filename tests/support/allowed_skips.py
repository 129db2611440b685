"""The pytest plugin with which continuous integration fails if a test is left out that `allowed_skips.txt` lacks."""

from fnmatch import fnmatchcase
from pathlib import Path

import pytest

from .light_installation import is_light
from .run_report import reason_of

LIST = Path(__file__).parents[1] / "allowed_skips.txt"
LIGHT_SECTION = "[without PyTorch]"


def is_allowed(test: str, reason: str) -> bool:
    everywhere, _, light = LIST.read_text().partition(LIGHT_SECTION)
    lines = (everywhere + light if is_light() else everywhere).splitlines()
    rules = (line.split(maxsplit=1) for line in lines if line and not line.startswith("#"))
    return any(fnmatchcase(test, f"tests/{tests}") and fnmatchcase(reason, why) for tests, why in rules)


def left_out(config: pytest.Config, terminal: pytest.TerminalReporter) -> list[tuple[str, str]]:
    """Return each skipped test or module with its reason, and the options that deselect tests.

    xdist does not pass on which tests its workers have deselected.
    """
    found = [(report.nodeid, reason_of(report)) for report in terminal.stats.get("skipped", ())]
    options = {name: config.getoption(name, None) for name in ("markexpr", "keyword", "deselect", "lf")}
    return found + [("tests/", f"deselected by {name}: {value}") for name, value in options.items() if value]


@pytest.hookimpl(tryfirst=True)
def pytest_sessionfinish(session: pytest.Session) -> None:
    terminal = session.config.pluginmanager.get_plugin("terminalreporter")
    if hasattr(session.config, "workerinput"):
        return
    for test, reason in left_out(session.config, terminal):
        if not is_allowed(test, reason):
            terminal.line(f"\nLeft out, although {LIST.name} does not allow it: {test}: {reason}", red=True)
            session.exitstatus = pytest.ExitCode.TESTS_FAILED
