"""Processor time of `facechain produce` for a few portraits, relative to `facechain generate`; prints a JSON line.

The commands take turns, after one round that fills the caches, and the ratios are medians. `libraries` only imports
scikit-learn's k-means and Matplotlib, which `produce` cannot do without. To measure another installation, such as one
with only the extra `generate`, name its interpreter: scikit-learn imports pandas wherever that is installed.

Run: PYTHONPATH=tests python tests/bench/bench_small_batch.py [IMAGES] [ROUNDS] [PYTHON]
"""

import json
import subprocess
import sys
import tempfile
from pathlib import Path
from statistics import median

from facechain.cli.testnet.process import clean_environment
from support.trial import children_seconds, trial_network

FACECHAIN = "from facechain.cli.main import main; main()"
LIBRARIES = "import sklearn.cluster, matplotlib.figure, matplotlib.backends.backend_agg"


def seconds(python, code, *arguments):
    begun = children_seconds()
    with tempfile.TemporaryDirectory(prefix="facechain-small-") as place:
        command = [python, "-c", code, *arguments]
        subprocess.run(command, cwd=place, env=clean_environment(), capture_output=True, check=True)
    return children_seconds() - begun


def main(images="24", rounds="5", python=sys.executable):
    with (
        tempfile.TemporaryDirectory(prefix="facechain-small-") as place,
        trial_network(Path(place, "network"), 1) as trial,
    ):
        faces = ("--generator=portraits", f"--count={images}", "--out=faces")
        produce = (FACECHAIN, "produce", *faces, f"--data-dir={trial.network.record.wallet.root}")
        commands = {
            "generate": (FACECHAIN, "generate", *faces),
            "produce_no_submit": (*produce, "--no-submit"),
            "produce": (*produce, "--key=producer", f"--api={trial.network.nodes[0].url}"),
            "libraries": (LIBRARIES,),
        }
        runs = [
            {name: seconds(python, *words) for name, words in commands.items()}
            for _ in range(int(rounds) + 1)
        ][1:]
    times = {name: round(median(run[name] for run in runs), 2) for name in commands}
    ratios = {name: round(median(run[name] / run["generate"] for run in runs), 1) for name in commands}
    print(json.dumps({"bench": "small_batch", "images": int(images), "seconds": times, "ratios": ratios}))


if __name__ == "__main__":
    main(*sys.argv[1:])
