"""Show that the quick test of each defence fails when the defence is taken out.

    PYTHONPATH=tests .venv/bin/python tests/hostile/check_quick_tests.py [DEFENCE…]

The tests first run together on the unchanged code, and must pass. Then each runs in a forked process without its
defence. The last line of stdout is JSON, and the exit code is 0 only if every removal was noticed.
"""

import argparse
import gc
import json
import multiprocessing
import os
import sys
from collections.abc import Sequence
from concurrent.futures import ProcessPoolExecutor
from dataclasses import dataclass, field
from importlib import import_module
from pathlib import Path
from typing import Final

import pytest

from hostile.defences import DEFENCES
from hostile.quick_tests import QUICK_TESTS

TESTS: Final = Path(__file__).parents[1]
TEST_SECONDS: Final = 120
PLUGINS: Final = ("pytest_asyncio.plugin", "pytest_timeout")
IMPORTED_ONCE: Final = (*PLUGINS, "aiohttp.web", "hypothesis.strategies", "jinja2", "numpy", "support.chain")
"""The node's own modules are left out, because they copy their limits when they are imported."""


@dataclass(eq=False)
class Results:
    """A pytest plugin that records how the tests ended."""

    passed: int = 0
    failures: list[str] = field(default_factory=list)
    """Expectations of a test that were not met."""
    errors: list[str] = field(default_factory=list)
    """Crashes, hangs and skips, which say nothing about a defence."""

    def pytest_runtest_makereport(self, item: pytest.Item, call: pytest.CallInfo[None]) -> None:
        if call.excinfo is None:
            self.passed += call.when == "call"
            return
        is_unmet = call.excinfo.errisinstance((AssertionError, pytest.fail.Exception))
        counts = is_unmet and call.when == "call" and "Failed: Timeout" not in call.excinfo.exconly()
        line = f"{item.name[:100]}: {call.excinfo.exconly().splitlines()[0][:120]}"
        (self.failures if counts else self.errors).append(line)


def run_here(tests: Sequence[str], without: str | None) -> Results:
    """Take a defence out of this process, and run the tests until one fails."""
    if without is not None:
        DEFENCES[without]()
    os.environ["PYTEST_DISABLE_PLUGIN_AUTOLOAD"] = "1"
    os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
    options = ["-x", "--tb=no", f"--timeout={TEST_SECONDS}", "-p", "no:cacheprovider"]
    results = Results()
    code = pytest.main(
        [*options, *(str(TESTS / test) for test in tests)], plugins=[results, *map(import_module, PLUGINS)]
    )
    if code not in {pytest.ExitCode.OK, pytest.ExitCode.TESTS_FAILED}:
        results.errors.append(f"pytest ended with {code!r}")
    return results


def run_forked(tests: Sequence[str], *, without: str | None = None) -> Results:
    with ProcessPoolExecutor(1, multiprocessing.get_context("fork")) as child:
        return child.submit(run_here, tests, without).result()


def is_noticed(defence: str) -> bool:
    """Run a defence's test without the defence, and print the result."""
    results = run_forked([QUICK_TESTS[defence]], without=defence)
    noticed = bool(results.failures) and not results.errors
    detail = "; ".join(results.failures + results.errors) or "the test passes"
    sys.stderr.write(f"{defence}: {'noticed' if noticed else 'MISSED'}: {detail}\n")
    return noticed


def main() -> int:
    parser = argparse.ArgumentParser(description=(__doc__ or "").partition("\n")[0])
    parser.add_argument("defences", nargs="*", default=list(QUICK_TESTS), metavar="DEFENCE")
    defences = parser.parse_args().defences
    if unknown := sorted(set(defences) - set(QUICK_TESTS)):
        parser.error(f"quick_tests.py has no row for {', '.join(unknown)}")
    for module in IMPORTED_ONCE:
        import_module(module)
    gc.freeze()
    unchanged = run_forked(sorted({QUICK_TESTS[name] for name in defences}))
    if problems := unchanged.failures + unchanged.errors:
        sys.stderr.write(f"error: a test does not pass with all defences in place: {problems[0]}\n")
        return 1
    missed = [name for name in defences if not is_noticed(name)]
    result = {"passed_unchanged": unchanged.passed, "defences": len(defences), "missed": missed}
    sys.stdout.write(json.dumps(result) + "\n")
    return 1 if missed else 0


if __name__ == "__main__":
    sys.exit(main())
