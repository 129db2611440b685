"""Run the simulator: whole nodes on a virtual clock and a simulated network, one run for each seed.

    PYTHONPATH=tests .venv/bin/python tests/simulation/simulate.py --seeds 200
    PYTHONPATH=tests .venv/bin/python tests/simulation/simulate.py --first-seed 17 --seeds 1 --trace run.txt

Everything in a run is a function of its seed. A seed that fails is printed with the command that repeats it exactly;
`--trace` writes what happened, line by line. The last line of output is JSON; the exit code is 1 when an invariant
did not hold.
"""

import argparse
import json
import multiprocessing
import os
import subprocess
import sys
import traceback
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass, field
from functools import partial
from itertools import chain
from pathlib import Path

from simulation.attacks import ATTACKS
from simulation.events import Violation
from simulation.finality import Plan, WitnessedWorld
from simulation.world import Shape, World

REPLAY = (
    "PYTHONPATH=tests .venv/bin/python tests/simulation/simulate.py --seeds 1 --first-seed {} --trace run.txt"
)


@dataclass(frozen=True, slots=True, kw_only=True)
class Outcome:
    """What came of one seed."""

    seed: int
    trace_hash: str
    violation: str = ""
    seconds: float = 0.0
    """Virtual."""
    counts: Counter[str] = field(default_factory=Counter)
    offences: Counter[str] = field(default_factory=Counter)
    slowest: Counter[str] = field(default_factory=Counter)
    """By situation, the most seconds until a registration was final."""
    is_witnessed: bool = False


def simulate(
    seed: int,
    trace: Path | None = None,
    shape: Shape | None = None,
    *,
    is_witnessed: bool = False,
    plan: Plan | None = None,
) -> Outcome:
    """Run one seed, with `is_witnessed` that of `finality`. A fault of the node counts as a violation like any other."""
    violation = ""
    with open(trace or os.devnull, "w", encoding="utf-8") as sink:  # noqa: PTH123 - os.devnull is no path of ours
        traced = sink if trace else None
        world = WitnessedWorld(seed, traced, plan) if is_witnessed else World(seed, traced, shape)
        try:
            world.run()
        except Violation as error:
            violation = str(error)
        except Exception:  # noqa: BLE001 - whatever the node raises is what is looked for
            violation = traceback.format_exc()
    return Outcome(
        seed=seed,
        is_witnessed=is_witnessed,
        trace_hash=world.events.trace_hash,
        violation=violation,
        seconds=world.events.now,
        counts=world.counts(),
        offences=world.offences,
        slowest=world.slowest if is_witnessed else Counter(),
    )


def outcomes(seeds: range, jobs: int, trace: Path | None, *, is_witnessed: bool = False) -> Iterator[Outcome]:
    """Run all seeds, in order."""
    if jobs == 1 or not seeds:
        yield from (simulate(seed, trace, is_witnessed=is_witnessed) for seed in seeds)
        return
    with multiprocessing.get_context("spawn").Pool(jobs) as pool:
        yield from pool.imap(partial(simulate, trace=trace, is_witnessed=is_witnessed), seeds)


def _commit() -> str:
    """Name the commit that is tested, as far as there is one."""
    command = ["git", "describe", "--always", "--dirty", "--abbrev=8"]
    done = subprocess.run(command, capture_output=True, text=True, check=False, cwd=Path(__file__).parent)
    return done.stdout.strip() or "unknown"


def main() -> int:
    """Run what the command line asks for."""
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--seeds", type=int, default=200, help="number of runs (default: 200)")
    parser.add_argument("--first-seed", type=int, default=1, help="seed of the first run (default: 1)")
    parser.add_argument(
        "--jobs", type=int, default=os.cpu_count() or 1, help="processes (default: all cores)"
    )
    parser.add_argument("--trace", type=Path, help="write the events of a single run to this file")
    parser.add_argument(
        "--witnessed",
        type=int,
        help="further runs with witnesses and paced miners (default: one for every ten seeds)",
    )
    options = parser.parse_args()
    witnessed = options.seeds // 10 if options.witnessed is None else options.witnessed
    if options.trace and options.seeds + witnessed != 1:
        parser.error(f"--trace: expected one run, got {options.seeds + witnessed}")
    seeds = range(options.first_seed, options.first_seed + options.seeds)
    total, offences, failed, seconds = Counter[str](), Counter[str](), 0, 0.0
    slowest, jobs = Counter[str](), min(options.jobs, max(options.seeds, witnessed))
    more = range(options.first_seed, options.first_seed + witnessed)
    for outcome in chain(
        outcomes(seeds, jobs, options.trace), outcomes(more, jobs, options.trace, is_witnessed=True)
    ):
        slowest |= outcome.slowest
        total.update(outcome.counts)
        offences.update(outcome.offences)
        seconds += outcome.seconds
        if outcome.violation:
            failed += 1
            replay = REPLAY.format(outcome.seed)
            if outcome.is_witnessed:
                replay = replay.replace("--seeds 1", "--seeds 0 --witnessed 1")
            sys.stderr.write(f"seed {outcome.seed}: {outcome.violation}\n  {replay}\n")
        else:
            sys.stderr.write(
                f"seed {outcome.seed}: {outcome.seconds:.0f} s, trace {outcome.trace_hash[:16]}\n"
            )
    result = {
        "seeds": options.seeds,
        "nodes": total.pop("nodes", 0),
        "virtual_hours": round(seconds / 3_600, 1),
        "violations": failed,
        **total,
        "seconds_to_final": dict(slowest),
        "attacks": len(ATTACKS),
        "offences": sum(offences.values()),
        "first_seed": options.first_seed,
        "commit": _commit(),
    }
    sys.stdout.write(json.dumps(result) + "\n")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
