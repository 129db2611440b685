"""What a validator needs while nothing happens: processor time and memory of its own; prints a JSON line.

Two nodes on an empty chain are connected for SECONDS (default 60), after a while to settle. The processor time is
the median of five such times.

Run: PYTHONPATH=tests python tests/bench/bench_footprint.py [SECONDS]
"""

import json
import os
import sys
import tempfile
import time
from pathlib import Path
from statistics import median
from typing import Final

from facechain.node.service import clock_ms
from facechain.node.settings.genesis_file import GenesisDocument, write_document
from support.chain import make_genesis
from support.memory import resident_kib
from support.node_processes import NodeProcess

SETTLE_SECONDS: Final = 10.0
ROUNDS: Final = 5


def used_seconds(process: int) -> float:
    """Return the processor time of a process."""
    fields = Path(f"/proc/{process}/stat").read_text("ascii").rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def busy_share(process: int, seconds: float) -> float:
    """Return the share of one core that a process takes in the next seconds."""
    before, started = used_seconds(process), time.monotonic()
    time.sleep(seconds)
    return (used_seconds(process) - before) / (time.monotonic() - started)


def main(words: list[str]) -> None:
    seconds = float(words[0]) if words else 60.0
    with tempfile.TemporaryDirectory(prefix="facechain-footprint-") as name:
        genesis = Path(name, "genesis.json")
        write_document(genesis, GenesisDocument.of(make_genesis(time_ms=clock_ms())))
        with (
            NodeProcess(Path(name, "first"), genesis) as first,
            NodeProcess(Path(name, "second"), genesis, "--peers", first.peer) as node,
        ):
            time.sleep(SETTLE_SECONDS)
            share = median(busy_share(node.pid, seconds) for _ in range(ROUNDS))
            memory = resident_kib(node.pid)["RssAnon"]
    result = {
        "bench": "footprint",
        "idle_cpu_percent": round(100 * share, 2),
        "rss_anon_mb": round(memory * 1_024 / 1e6, 1),
        "seconds": seconds,
    }
    print(json.dumps(result))


if __name__ == "__main__":
    main(sys.argv[1:])
