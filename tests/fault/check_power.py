"""Cut the power during commands and just after them; nothing acknowledged may be lost, and each command must finish.

    PYTHONPATH=tests .venv/bin/python tests/fault/check_power.py --cuts 100

The scenarios take turns. The first cut of each comes just after its success, and shows how many file operations the
command and the node need. Most later cuts come before one of those, which the seed chooses.
It needs root, and moves into namespaces of its own, with which all mounts and processes end.
The last line of output is JSON.
"""

import argparse
import gc
import importlib
import json
import os
import random
import shutil
import subprocess
import sys
import tempfile
from collections import Counter
from itertools import cycle, islice
from pathlib import Path
from typing import Final

from support.namespaces import ONLY_LOOPBACK
from support.warm_start import NODE_MODULES

CHECKOUT: Final = Path(__file__).parents[2]
OWN_NAMESPACES: Final = (*ONLY_LOOPBACK, "unshare", "--mount", "--pid", "--kill-child", "--mount-proc")
PRELOADED: Final = (
    *NODE_MODULES,
    "facechain.gan.producing.rounds",
    "facechain.client.fetching.fetch",
    "facechain.client.submitting.unattended",
    "fsspec",
    "sklearn.cluster",
    "sklearn.decomposition",
)
FAILURES: Final = ("lost", "unfinished")


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--cuts", type=int, default=100)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--only", action="append", help="a scenario of power_scenarios.py; repeatable")
    parser.add_argument(
        "--without-sync", metavar="PATH", help="leave out the syncs of this source file or folder"
    )
    parser.add_argument("--inside", type=Path, help=argparse.SUPPRESS)
    given = parser.parse_args()
    if given.without_sync and not (CHECKOUT / given.without_sync).exists():
        parser.error(f"the checkout has no {given.without_sync}")
    return given


def check(given: argparse.Namespace) -> dict[str, int]:
    from facechain.gan.producing.clusters import files
    from facechain.version import find_version
    from fault.power_cut import Cutter
    from fault.power_disks import system
    from fault.power_scenarios import SCENARIOS
    from fault.power_site import Site

    if unknown := set(given.only or ()) - SCENARIOS.keys():
        sys.exit(f"there is no scenario {min(unknown)}; choose from {', '.join(SCENARIOS)}")
    if any(SCENARIOS[name].on_fuse for name in given.only or SCENARIOS) and not shutil.which("bindfs"):
        sys.exit("the scenarios on a FUSE mount need bindfs; install it, or choose others with --only")
    for module in PRELOADED:
        importlib.import_module(module)
    files.cluster_scatter = files.size_histogram = lambda *_: None  # they would take most of the time
    find_version()
    gc.freeze()
    system("mount", "-t", "tmpfs", "disks", given.inside)
    site, turns = Site(given.inside, given.without_sync), Counter()
    cutter, seen = Cutter(site), Counter(dict.fromkeys(("during", "after", *FAILURES), 0))
    try:
        site.prepare()
        for name in islice(cycle(given.only or SCENARIOS), given.cuts):
            turns[name] += 1
            found = cutter.cut(SCENARIOS[name], random.Random(f"{given.seed} {name} {turns[name]}"))
            seen.update(filter(None, ("after" if found.had_succeeded else "during", found.failure)))
            outcome = f"{found.failure}: {found.reason}" if found.failure else "ok"
            sys.stderr.write(f"{name}, cut {turns[name]}, {found.moment}: {outcome}\n")
    finally:
        site.kill_all()
    return {"cuts": given.cuts, "seed": given.seed, **seen}


def main() -> int:
    given = parse()
    if given.inside is None:
        if os.geteuid():
            sys.exit("cutting the power needs root, for loop devices and namespaces")
        variables = {name: value for name, value in os.environ.items() if not name.startswith("FACECHAIN_")}
        with tempfile.TemporaryDirectory(prefix="facechain-power-") as folder:
            command = [*OWN_NAMESPACES, sys.executable, *sys.argv, "--inside", folder]
            return subprocess.run(command, env=variables | {"OMP_NUM_THREADS": "1"}, check=False).returncode
    result = check(given)
    sys.stdout.write(json.dumps(result) + "\n")
    return int(any(result[name] for name in FAILURES))


if __name__ == "__main__":
    sys.exit(main())
