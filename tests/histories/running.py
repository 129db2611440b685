"""Runs a history in a temporary folder, and shrinks one that breaks a promise."""

import io
import logging
import os
import tempfile
import traceback
from collections import Counter
from contextlib import ExitStack, chdir
from dataclasses import dataclass, field, replace
from unittest.mock import patch

from histories import drawing  # noqa: F401 - it imports all steps
from histories.history import NO_EFFECT, History, parse_step
from histories.promises.acts import check_acts
from histories.promises.alarms import findings
from histories.promises.files import check_serving
from histories.promises.names import Violation
from histories.promises.nodes import check_nodes
from histories.steps.authors import resume
from histories.steps.readers import audit
from histories.steps.table import STEPS
from histories.world.network import World
from histories.world.server import node_thread


@dataclass
class Outcome:
    history: History
    """The steps that were taken, up to a violation."""
    unpredicted: int = 0
    effects: Counter = field(default_factory=Counter)
    checks: Counter = field(default_factory=Counter)
    violation: Violation | None = None

    @property
    def steps(self):
        return len(self.history.steps)


class Tracebacks(logging.Handler):
    """Collects the exceptions that nodes log."""

    def __init__(self):
        super().__init__(logging.WARNING)
        self.found = []

    def emit(self, record):
        if record.exc_info:
            self.found.append(self.format(record))


def run(history, log=lambda _: None, *, is_saved=False):
    """Run a `History` or a `Seed`. In one that `is_saved`, each step must have the effect that its line states."""
    outcome, tracebacks, taken = Outcome(history), Tracebacks(), []
    with ExitStack() as stack:
        folder = stack.enter_context(tempfile.TemporaryDirectory(prefix="history-"))
        stack.enter_context(chdir(folder))
        stack.enter_context(patch("sys.stdin", io.StringIO()))  # no command may ask at the terminal
        others = {name: value for name, value in os.environ.items() if not name.startswith("FACECHAIN_")}
        stack.enter_context(patch.dict(os.environ, others | {"XDG_DATA_HOME": folder}, clear=True))
        stack.enter_context(
            patch.multiple(logging.getLogger("facechain"), handlers=[tracebacks], propagate=False)
        )
        world = World(history.network, stack.enter_context(node_thread()), log)
        stack.enter_context(world.clocks.installed())
        stack.callback(world.stop)
        try:
            world.start()
            for line in history.lines(world):
                log(line)
                taken.append(line.removesuffix(NO_EFFECT))
                if _take(world, *parse_step(line)):
                    outcome.effects[line.split()[0]] += 1
                else:
                    taken[-1] += NO_EFFECT
                if is_saved:
                    world.check("effect-as-saved", taken[-1] == line, taken[-1], world.last_answer)
                check_nodes(world)
            log("the end")
            _finish(world)
            world.check("no-traceback", not tracebacks.found, *tracebacks.found)
        except Violation as violation:
            outcome.violation = violation
        except Exception:  # noqa: BLE001 - from a node or the Python client, and shrunk like any other failure
            outcome.violation = Violation("no-traceback", traceback.format_exc())
    return replace(
        outcome,
        history=History(history.network, tuple(taken)),
        checks=world.checks,
        unpredicted=world.unpredicted,
    )


def _take(world, name, values):
    arguments = world.resolve(values)
    has_effect = arguments is not None and STEPS[name](world, **arguments)
    for server in world.servers.values():
        if server.node:
            server.end_wait_for_peers()
    return has_effect


def _finish(world):
    """Heal and resume. Then check all acts and files, and let the readers return once more."""
    world.heal()
    world.mine_all()
    for server in world.genuine:
        resume(world, at=server, repeats=False)
    world.mine_all()
    check_nodes(world)
    check_acts(world)
    if "copy" in world.servers:
        findings(world, world.servers["copy"])
    for server in world.servers.values():
        check_serving(world, server)
    for reader, data in zip(world.readers.values(), reversed(world.sets.values()), strict=False):
        if reader.folder.exists():
            audit(world, at=world.lab, reader=reader, data=data, image=2)


def shrink(outcome):
    """Leave out steps for as long as the same promise breaks. Return the outcome of the shortest history."""
    history = outcome.history
    size = max(len(history.steps) // 3, 1)
    while size:
        for end in range(len(history.steps), 0, -size):
            shorter = replace(history, steps=history.steps[: max(end - size, 0)] + history.steps[end:])
            tried = run(shorter)
            if tried.violation and tried.violation.promise == outcome.violation.promise:
                history, outcome = shorter, tried
        size //= 2
    return outcome
