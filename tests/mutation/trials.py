"""A pytest plugin that tries mutants against the collected tests. `mutate.py` starts it in a copy of the project.

1. The tests run once, to record the lines that each one reaches and the processor time that it takes.
2. They run again in a forked process, with the functions replaced by their own source. A test that fails there
   would seem to kill every mutant, so it ends the run.
3. Each mutant gets a forked process, which inherits all imports and collected tests. It runs the tests that reach
   the changed statement, until one fails.
4. A failure or timeout counts only if the same tests, in the same order, pass without the mutant. A failure must also
   repeat. Otherwise the mutant is "undecided": a test is flaky, or depends on the tests before it.
"""

import gc
import importlib
import json
import mmap
import os
import resource
import signal
import sys
import time
import traceback
from collections import Counter
from collections.abc import Generator, Iterator, Mapping, Sequence
from itertools import zip_longest
from pathlib import Path
from types import ModuleType
from typing import Any, Final

import coverage
import pytest
from _pytest.runner import runtestprotocol
from hypothesis import Phase, settings

from mutation.mutants import Mutant, clear_caches, draw_sample, list_mutants, replace_function

TEST_FAILED: Final = 10
STATUS_OF_EXIT: Final = {0: "survived", TEST_FAILED: "killed", -signal.SIGPROF: "timeout"}
"""Any other end is "undecided". A timeout counts processor time, so a busy machine cannot cause one."""
TIMEOUT_FACTOR: Final = 10
TIMEOUT_MIN_SECONDS: Final = 3
WAIT_SECONDS: Final = 60
"""How long a test may wait without computing before its mutant is given up as undecided."""
GROWTH_MAX_BYTES: Final = 2 * 2**30
"""Keeps a mutant that allocates without end from exhausting the machine's memory. Mapped files do not count."""


class Trial:
    """A forked process that replaces functions, and then runs tests until one fails."""

    def __init__(
        self,
        sources: Mapping[tuple[ModuleType, str], str],
        seconds: Mapping[pytest.Item, float],
        *,
        show_failure: bool = False,
    ) -> None:
        self._show_failure = show_failure
        self._tests = list(seconds)
        self._position = memoryview(mmap.mmap(-1, 8)).cast("q")
        self.pid = os.fork()
        if not self.pid:
            code = 1
            try:
                for (module, name), source in sources.items():
                    replace_function(module, name, source)
                    clear_caches(module)
                code = self._run(seconds)
            except Exception:  # noqa: BLE001 - the exit code reports it
                traceback.print_exc()
            finally:
                os._exit(code)

    def _run(self, seconds: Mapping[pytest.Item, float]) -> int:
        used = int(Path("/proc/self/statm").read_text().split()[5]) * mmap.PAGESIZE
        resource.setrlimit(resource.RLIMIT_DATA, (used + GROWTH_MAX_BYTES,) * 2)
        for position, (test, following) in enumerate(zip_longest(self._tests, self._tests[1:])):
            self._position[0] = position
            limit = TIMEOUT_MIN_SECONDS + TIMEOUT_FACTOR * seconds[test]
            signal.setitimer(signal.ITIMER_PROF, limit)
            signal.setitimer(signal.ITIMER_REAL, limit + WAIT_SECONDS)
            for report in runtestprotocol(test, log=False, nextitem=following):
                if report.failed:
                    if self._show_failure:
                        sys.stderr.write(f"{report.longreprtext}\n")
                    return TEST_FAILED
        return 0

    @property
    def last_test(self) -> pytest.Item:
        return self._tests[self._position[0]]


type Trials = Generator[Trial, str, str]
"""Yields each trial of one mutant, is sent that trial's status, and returns the mutant's status."""


class Baseline:
    """What the tests do without a mutant: their processor time, and the lines of the modules that they reach."""

    def __init__(self, tests: Sequence[pytest.Item], modules: Sequence[ModuleType]) -> None:
        tracer = coverage.Coverage(data_file=None, config_file=False, include=list(map(path_of, modules)))
        tracer.set_option("run:core", "ctrace")  # the default of newer Pythons cannot distinguish tests
        self.seconds: dict[pytest.Item, float] = {}
        with tracer.collect():
            for test, following in zip_longest(tests, tests[1:]):
                for module in modules:
                    clear_caches(module)
                tracer.switch_context(test.nodeid)
                start = time.process_time()
                if any(report.failed for report in runtestprotocol(test, nextitem=following)):
                    pytest.exit(f"{test.nodeid} fails without a mutant")
                self.seconds[test] = time.process_time() - start
        self._reached = {module: tracer.get_data().contexts_by_lineno(path_of(module)) for module in modules}

    def tests_of(self, module: ModuleType, mutant: Mutant) -> list[pytest.Item]:
        names = {name for line in mutant.lines for name in self._reached[module].get(line, ())}
        return [test for test in self.seconds if test.nodeid in names]


def path_of(module: ModuleType) -> str:
    return os.path.realpath(str(module.__file__))


def check_unchanged(chosen: Mapping[ModuleType, Sequence[Mutant]], baseline: Baseline) -> None:
    """End the run unless the tests pass in a trial that changes nothing."""
    pairs = [(module, mutant) for module, mutants in chosen.items() for mutant in mutants]
    functions = {(module, mutant.function): mutant for module, mutant in pairs}
    trial = Trial(
        {function: mutant.source(changed=False) for function, mutant in functions.items()},
        {test: baseline.seconds[test] for pair in pairs for test in baseline.tests_of(*pair)},
        show_failure=True,
    )
    if code := os.waitstatus_to_exitcode(os.waitpid(trial.pid, 0)[1]):
        pytest.exit(f"{trial.last_test.nodeid} fails in a forked process without a mutant (exit code {code})")


class Judge:
    """Decides the status of a module's mutants. Tests that are fast, or killed others of a function, run first."""

    def __init__(self, module: ModuleType, baseline: Baseline) -> None:
        self._module = module
        self._baseline = baseline
        self._kills: Counter[tuple[str, pytest.Item]] = Counter()
        self._pass_unchanged: set[tuple[str, tuple[pytest.Item, ...]]] = set()

    def trials(self, mutant: Mutant) -> Trials:
        """Try a mutant, and confirm that it is the cause of any failure."""
        seconds, function = self._baseline.seconds, mutant.function
        tests = self._baseline.tests_of(self._module, mutant)
        tests.sort(key=lambda test: seconds[test] / (0.1 + self._kills[function, test]))
        first = self._start(mutant, tests, changed=True)
        status = yield first
        if status not in ("killed", "timeout"):
            return status
        ran = tuple(tests[: tests.index(first.last_test) + 1])
        if (function, ran) not in self._pass_unchanged:
            if (yield self._start(mutant, ran, changed=False)) != "survived":
                return "undecided"
            self._pass_unchanged.add((function, ran))
        if status == "killed":
            if (yield self._start(mutant, ran, changed=True)) not in ("killed", "timeout"):
                return "undecided"
            self._kills[function, first.last_test] += 1
        return status

    def _start(self, mutant: Mutant, tests: Sequence[pytest.Item], *, changed: bool) -> Trial:
        sources = {(self._module, mutant.function): mutant.source(changed=changed)}
        return Trial(sources, {test: self._baseline.seconds[test] for test in tests})


def try_mutants(
    module: ModuleType, mutants: Sequence[Mutant], baseline: Baseline, *, workers: int
) -> Iterator[tuple[Mutant, str]]:
    """Yield each mutant with its status."""
    judge, waiting = Judge(module, baseline), list(mutants)
    running: dict[int, tuple[Mutant, Trials]] = {}
    while waiting or running:
        if waiting and len(running) < workers:
            mutant = waiting.pop(0)
            trials = judge.trials(mutant)
            running[next(trials).pid] = mutant, trials
            continue
        pid, end = os.wait()
        if pid in running:
            mutant, trials = running.pop(pid)
            try:
                following = trials.send(STATUS_OF_EXIT.get(os.waitstatus_to_exitcode(end), "undecided"))
            except StopIteration as verdict:
                yield mutant, verdict.value
            else:
                running[following.pid] = mutant, trials


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--plan", type=json.loads, help="which mutants to try, as JSON")
    parser.addoption("--outcomes", type=Path, help="the JSON file to write")


def pytest_sessionstart() -> None:
    """Keep Hypothesis from shrinking a failure, and from passing it on to the next mutant."""
    settings.register_profile("mutation", settings(), phases=[Phase.explicit, Phase.generate], database=None)
    settings.load_profile("mutation")


def pytest_runtestloop(session: pytest.Session) -> bool:
    if session.testsfailed:
        pytest.exit("the tests cannot be collected")
    plan = session.config.getoption("plan")
    chosen: dict[ModuleType, list[Mutant]] = {}
    outcomes: dict[str, Any] = {}
    for path, wanted in plan["modules"].items():
        module = importlib.import_module("facechain." + path.removesuffix(".py").replace("/", "."))
        if not Path(path).samefile(path_of(module)):
            pytest.exit(f"the tests import {path_of(module)} instead of its copy")
        mutants = list_mutants(Path(path).read_text())
        if wanted["functions"]:
            mutants = [mutant for mutant in mutants if mutant.function in wanted["functions"]]
        outcomes[path] = {"mutants": len(mutants), "killed": 0, "timeout": 0, "survivors": []}
        if wanted["numbers"] is not None:
            mutants = [mutant for mutant in mutants if mutant.number in wanted["numbers"]]
        chosen[module] = draw_sample(mutants, size=plan["sample"], seed=plan["seed"])
    baseline = Baseline(session.items, list(chosen))
    gc.collect()
    gc.freeze()
    check_unchanged(chosen, baseline)
    for outcome, (module, mutants) in zip(outcomes.values(), chosen.items(), strict=True):
        for mutant, status in try_mutants(module, mutants, baseline, workers=plan["workers"]):
            if status in ("killed", "timeout"):
                outcome[status] += 1
            else:
                outcome["survivors"].append({**mutant.describe(), "status": status})
    session.config.getoption("outcomes").write_text(json.dumps(outcomes))
    return True
