"""The most bytes of tensors that each preset has on the stand-in GPU in its first two steps; prints JSON lines.

It computes in float32, on a few made-up faces. A real GPU also needs memory for the data set, CUDA's context, cuDNN's
workspaces and PyTorch's cache. A batch above `BATCH_MAX` is extrapolated linearly from `SMALL_BATCHES`.

Run: PYTHONPATH=tests python tests/bench/bench_preset_memory.py [PRESET ...]
"""

import json
import sys
import weakref
from dataclasses import replace

import numpy as np

from facechain.gan.base.device import open_device
from facechain.gan.models.config import Family
from facechain.gan.models.presets import PRESETS
from facechain.gan.research.portrait_training.codes import FaceCodes, predictors, random_codes
from facechain.gan.research.portrait_training.trainer import PortraitTrainer
from facechain.gan.training.fine_tune_on_feature_sums import AdaptingTrainer
from facechain.gan.training.moment_matching import MatchingTrainer
from facechain.gan.training.step import Trainer
from support.faces import made_faces
from support.pretend_cuda import T4, pretend_cuda

BATCH_MAX = 128
SMALL_BATCHES = (4, 8)
FACES = 64


class CountingTable(weakref.WeakKeyDictionary):
    """Replaces the stand-in's table of each storage's device, and adds up those on a card."""

    now = peak = 0

    def __setitem__(self, storage, device):
        if device and device.type == "cuda" and self.get(storage) != device:
            self.add(storage.nbytes())
            weakref.finalize(storage, self.add, -storage.nbytes())
        super().__setitem__(storage, device)

    def add(self, size_bytes):
        self.now += size_bytes
        self.peak = max(self.peak, self.now)


def open_trainer(config):
    images = made_faces(
        people=max(FACES, config.batch), per_person=1, side=config.generator.resolution
    ).images
    device, config = open_device("cuda", bf16=False), replace(config, total_images=2 * config.batch)
    if config.generator.family is Family.PORTRAIT:
        codes = random_codes(2 * len(images), np.random.default_rng(0))
        faces = FaceCodes(codes=codes, to_embedding=np.ones((predictors(codes).shape[1], 128), np.float32))
        return PortraitTrainer(config, images, device, faces=faces)
    kind = AdaptingTrainer if config.adapt else MatchingTrainer if config.matching_side else Trainer
    return kind(config, images, device)


def peak_bytes(config):
    if config.batch > BATCH_MAX:
        peaks = [peak_bytes(replace(config, batch=batch)) for batch in SMALL_BATCHES]
        return np.polyval(np.polyfit(SMALL_BATCHES, peaks, 1), config.batch)
    with pretend_cuda(T4) as machine:
        table = machine._devices = CountingTable()
        trainer = open_trainer(config)
        trainer.run_step()
        trainer.run_step()
    return table.peak


if __name__ == "__main__":
    for name in sys.argv[1:] or PRESETS:
        gigabytes = round(peak_bytes(PRESETS[name]) / 1e9, 3)
        print(json.dumps({"preset": name, "batch": PRESETS[name].batch, "tensors_gb": gigabytes}), flush=True)
