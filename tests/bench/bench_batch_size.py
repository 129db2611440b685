"""Memory and processor time of `facechain produce --no-submit`, by the number and size of images; prints a JSON line.

`portraits` compares the whole command with generating and encoding the same IMAGES in a loop. `128` and `1024` run it
for IMAGES of that side and for a tenth of them, with a generator that costs almost nothing, so that the other steps show.

Run: PYTHONPATH=tests python tests/bench/bench_batch_size.py portraits|SIDE IMAGES
"""

import json
import os
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from facechain.cli.testnet.process import facechain_command
from facechain.gan.models.generators.generation import Renderer
from facechain.gan.models.generators.load_generator import open_any_generator
from facechain.media.pixels.png_encoding import encode_png
from support.onnx_generators import write_generator


def produce(generator: str | Path, images: int) -> dict[str, float]:
    """Return the processor seconds and the peak memory of one run of the command."""
    with tempfile.TemporaryDirectory(prefix="facechain-batch-") as place:
        command = facechain_command(
            *("produce", "--generator", str(generator), "--count", str(images), "--seed", "bench"),
            *("--out", f"{place}/batch", "--data-dir", f"{place}/data", "--device", "cpu", "--no-submit"),
        )
        process = subprocess.Popen(command, stdout=subprocess.DEVNULL)
        _, status, usage = os.wait4(process.pid, 0)
        process.returncode = os.waitstatus_to_exitcode(status)
    if process.returncode:
        sys.exit(process.returncode)
    return {
        "images": images,
        "seconds": round(usage.ru_utime + usage.ru_stime, 1),
        "peak_mb": usage.ru_maxrss >> 10,
    }


def portraits(images: int) -> dict[str, object]:
    renderer = Renderer(open_any_generator("portraits")[0], seed=bytes(32), device="cpu")
    begun = time.process_time()
    for _, pixels in renderer.render(range(images)):
        encode_png(pixels)
    alone = time.process_time() - begun
    whole = produce("portraits", images)
    return {**whole, "alone_seconds": round(alone, 1), "speed_ratio": round(alone / whole["seconds"], 2)}


def growth(side: int, images: int) -> dict[str, object]:
    with tempfile.TemporaryDirectory(prefix="facechain-generator-") as place:
        generator = write_generator(Path(place, "blocks.onnx"), side=side, dimension=128)
        few, many = produce(generator, images // 10), produce(generator, images)
    return {"side": side, "runs": [few, many], "time_ratio": round(many["seconds"] / few["seconds"], 1)}


if __name__ == "__main__":
    kind, count = sys.argv[1], int(sys.argv[2])
    result = portraits(count) if kind == "portraits" else growth(int(kind), count)
    print(json.dumps({"bench": "batch_size", **result}))
