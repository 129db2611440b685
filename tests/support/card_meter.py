"""Measures a GPU's load and memory with `nvidia-smi`. Both figures count every program that uses the card."""

import os
import re
import shutil
import subprocess
import tempfile
import time
from contextlib import contextmanager
from statistics import mean

QUERY = "nvidia-smi --query-gpu=utilization.gpu,memory.used --format=csv,noheader,nounits --loop-ms=200"


@contextmanager
def card_meter():
    """Yield a dictionary, which gets the figures of the `with` block when that ends."""
    figures, begun = {}, time.perf_counter()
    card = os.environ.get("CUDA_VISIBLE_DEVICES", "0").partition(",")[0]
    with tempfile.TemporaryFile("w+") as log:
        meter = shutil.which("nvidia-smi") and subprocess.Popen([*QUERY.split(), f"--id={card}"], stdout=log)
        try:
            yield figures
        finally:
            figures["seconds"] = round(time.perf_counter() - begun, 1)
            if meter:
                meter.terminate()
                meter.wait()
                log.seek(0)
                if rows := [list(map(int, row)) for row in re.findall(r"(\d+), (\d+)\n", log.read())]:
                    loads, memories = zip(*rows, strict=True)
                    figures |= {"load_percent": round(mean(loads)), "peak_mib": max(memories)}
