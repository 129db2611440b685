"""Run random histories of authors, operators and readers. The last line is JSON."""

import argparse
import gc
import json
import sys
import time
from collections import Counter
from contextlib import ExitStack, nullcontext
from functools import partial
from pathlib import Path

import conftest  # noqa: F401 - as in the tests: temporary files in memory, and one thread for matrices
from histories.drawing import Seed
from histories.history import History
from histories.promises.names import PROMISES
from histories.running import run, shrink
from histories.steps.table import STEPS
from histories.undone_fixes import LIKELY_CAUSES, UNDONE

SEEDS_FOR_ALL_COUNTS = 200
"""A run of so many seeds fails if a step or a check never took effect."""

say = partial(print, file=sys.stderr, flush=True)


def search(histories, options):
    effects, checks = Counter(dict.fromkeys(STEPS, 0)), Counter(dict.fromkeys(PROMISES, 0))
    failed, steps, seeds, unpredicted = {}, 0, 0, 0
    if not options.replay:
        del checks["effect-as-saved"]
    for seed, history in histories:
        outcome = run(history, say if options.verbose else lambda _: None, is_saved=bool(options.replay))
        unpredicted += outcome.unpredicted
        effects.update(outcome.effects)
        checks.update(outcome.checks)
        steps, seeds = steps + outcome.steps, seeds + 1
        say(f"seed {seed}, step {outcome.steps}: {outcome.violation or 'passed'}")
        if outcome.violation:
            failed[seed] = outcome.violation.promise
            if not options.no_shrinking:
                outcome = shrink(outcome)
            say(f"\n{outcome.history}\n")
            if not options.no_shrinking:
                say(f"{outcome.violation}\n")
        if options.seconds and time.process_time() > options.seconds:
            break
    unused = [name for name, count in (*effects.items(), *checks.items()) if not count]
    report = {
        "seeds": seeds,
        "steps": steps,
        "violations": len(failed),
        "failed": failed,
        "unpredicted": unpredicted,
    }
    is_passed = not failed and not (unused and seeds >= SEEDS_FOR_ALL_COUNTS)
    return report | {"effects": effects, "checks": checks, "unused": unused}, is_passed


def run_without(names, history):
    with ExitStack() as stack:
        for name in names:
            stack.enter_context(UNDONE[name]())
        return run(history)


def search_undone(seeds):
    """For each fix, find a seed that fails if only that fix is undone, and passes otherwise.

    To save time, a seed first runs without all the fixes that still lack a seed.
    """
    found = {}
    for seed in seeds:
        if not (left := [name for name in UNDONE if name not in found]):
            break
        outcome = run_without(left, Seed(seed))
        say(f"seed {seed} without {len(left)} fixes, step {outcome.steps}: {outcome.violation or 'passed'}")
        history = outcome.history
        if not outcome.violation or run(history).violation:
            continue
        for name in sorted(
            left, key=lambda name: name not in LIKELY_CAUSES.get(outcome.violation.promise, ())
        ):
            if violation := run_without([name], history).violation:
                found[name] = {"seed": seed, "promise": violation.promise}
                say(f"found {name}: {found[name]}")
                break
    return {"undone": len(UNDONE), "found": len(found), "fixes": dict.fromkeys(UNDONE) | found}, len(
        found
    ) == len(UNDONE)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--first-seed", type=int, default=1)
    parser.add_argument("--seeds", type=int, default=200)
    parser.add_argument("--seconds", type=float, help="start no further seed after so much processor time")
    parser.add_argument("--replay", type=Path, nargs="+", help="run the histories in these files instead")
    parser.add_argument("--undo", choices=[*UNDONE, "each"], help="run without this fix")
    parser.add_argument("--no-shrinking", action="store_true")
    parser.add_argument("--verbose", action="store_true", help="print each step, command and answer")
    options = parser.parse_args()
    gc.freeze()
    gc.set_threshold(20_000, 20, 20)
    seeds = range(options.first_seed, options.first_seed + options.seeds)
    if options.undo == "each":
        report, is_passed = search_undone(seeds)
    else:
        saved = [(path.stem, History.parse(path.read_text())) for path in options.replay or ()]
        with UNDONE.get(options.undo, nullcontext)():
            report, is_passed = search(saved or ((seed, Seed(seed)) for seed in seeds), options)
    sys.stdout.write(json.dumps(report | {"processor_seconds": round(time.process_time())}) + "\n")
    return 0 if is_passed else 1


if __name__ == "__main__":
    sys.exit(main())
