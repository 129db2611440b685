"""Measures a GPU's load and memory with `nvidia-smi`. Both figures count every program that uses the card."""

import shutil
import subprocess
import tempfile
import time
from contextlib import contextmanager
from statistics import mean

QUERY = (
    "nvidia-smi --id=0 --query-gpu=utilization.gpu,memory.used --format=csv,noheader,nounits --loop-ms=200"
)


@contextmanager
def card_meter():
    """Yield a dictionary, which gets the figures of the `with` block when that ends."""
    figures, begun = {}, time.perf_counter()
    with tempfile.TemporaryFile("w+") as log:
        meter = shutil.which("nvidia-smi") and subprocess.Popen(QUERY.split(), stdout=log)
        try:
            yield figures
        finally:
            figures["seconds"] = round(time.perf_counter() - begun, 1)
            if meter:
                meter.terminate()
                meter.wait()
                log.seek(0)
                if rows := [list(map(int, line.split(","))) for line in log if line.endswith("\n")]:
                    loads, memories = zip(*rows, strict=True)
                    figures |= {"load_percent": round(mean(loads)), "peak_mib": max(memories)}
