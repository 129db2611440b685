"""Training of `ppsa-plus` on a CPU in float32: with the layers that the trainer chooses, against torch's own.

Both take turns in one process, with the same settings of the allocator.

Run: PYTHONPATH=tests python tests/bench/bench_training.py [ROUNDS]
"""

import json
import sys
import time
from statistics import median
from unittest.mock import patch

from facechain.gan.device import open_device
from facechain.gan.model.presets import PPSA_PLUS
from facechain.gan.training.step import Trainer
from support.faces import made_faces

STEPS = PPSA_PLUS.loss.penalty_interval


def rate(trainer):
    started = time.perf_counter()
    for _ in range(STEPS):
        trainer.run_step()
    return STEPS * PPSA_PLUS.batch / (time.perf_counter() - started)


def main(rounds=5):
    images, device = made_faces(people=32, per_person=4, side=32).images, open_device("cpu", bf16=False)
    quick = Trainer(PPSA_PLUS, images, device)
    with patch("facechain.gan.training.step.use_fast_cpu_layers"):
        plain = Trainer(PPSA_PLUS, images, device)
    _cold, *pairs = [(rate(quick), rate(plain)) for _ in range(rounds + 1)]
    speed, ratio = median(a for a, _ in pairs), median(a / b for a, b in pairs)
    print(json.dumps({"images_per_second": round(speed), "ratio_to_torch": round(ratio, 2)}))


if __name__ == "__main__":
    main(*map(int, sys.argv[1:]))
