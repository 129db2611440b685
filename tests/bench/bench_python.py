"""Python's functions beside their commands; prints a JSON line.

The batch has IMAGES (default 1,000) portraits. Each figure is the least of three runs, in processor seconds. The
functions run in a new process, as the commands do.

Run: PYTHONPATH=tests python tests/bench/bench_python.py [IMAGES]
"""

import json
import shutil
import sys
import tempfile
from pathlib import Path

from lab_server import single_server, timed

from facechain.cli.testnet.process import facechain_command

PASSES = 3
CLIENT = "from pathlib import Path; from facechain.client import NodeClient; node = NodeClient().open(); "


def main(images="1000"):
    figures = {"images": int(images)}
    with tempfile.TemporaryDirectory() as work, single_server(Path(work, "lab")) as node:

        def seconds(command):
            times = timed(command, node, variables={"FACECHAIN_DATA_DIR": f"{work}/lab"}, cwd=work)[1]
            return round(times["cpu_seconds"] - times["node_cpu_seconds"], 2)

        def compare(task, program, *words):
            runs = []
            for _ in range(PASSES):
                for folder in ("a", "b") if task == "produce" else ():
                    shutil.rmtree(Path(work, folder), ignore_errors=True)
                runs.append((seconds([sys.executable, "-c", program]), seconds(facechain_command(*words))))
            function, command = map(min, zip(*runs, strict=True))
            figures[task] = {"function": function, "command": command}

        program = f"from facechain.gan import produce; produce('a', count={images})"
        compare("produce", program, "produce", "--no-submit", "--out", "b", "--count", images)
        seconds(facechain_command("submit", "--batch", "a", "--wait", "1"))
        image = "a/images/00000000.png"
        compare("audit", f"{CLIENT}node.audit(Path('{image}'))", "audit", image)
        compare("detect", f"{CLIENT}node.detect(Path('{image}'))", "detect", image)
        compare("audit_batch", f"{CLIENT}node.audit_batch(Path('a'))", "audit", "a")
    print(json.dumps(figures))


if __name__ == "__main__":
    main(*sys.argv[1:])
