"""The producer on a real GPU, beside the last release and a floor; prints a JSON line for each task.

- `produce` times the command from its start to its exit. Its floor is the generator alone.
- `train` gives the images a second of a preset's steps. Its floor replays them as a CUDA graph with fused Adam.
- `filter` times the release filter against 200,000 generated faces, beside the encoding of the same images.

Each measurement has a process of its own. The last release draws portraits on the card only if `onnxruntime-gpu` is
installed, so its line names the device. Without a card, BENCH_DEVICE=cpu rehearses all but the floor of `train`.

Run: PYTHONPATH=tests python tests/bench/bench_gpu.py [produce] [train] [filter] [--release FOLDER] [--scale 1]
"""

import argparse
import json
import os
import shutil
import subprocess
import sys
import tempfile
import time
from dataclasses import replace
from functools import partial
from itertools import count
from pathlib import Path

import numpy as np

BATCHES = {"portraits": 100_000, "celeba-32": 202_599}
PRESETS = ("ppsa-paper", "ppsa-plus", "ppsa-plus+dp", "r3-attn-32", "r3-attn-64")
REAL_FACES = 200_000
SECONDS = 1.5
DEVICE = os.environ.get("BENCH_DEVICE", "cuda")


def rate(step, images, *, wait=lambda: None, warm_up=4):
    """Return the images a second of `step`, which may return before the card has finished."""
    for _ in range(warm_up):
        step()
    wait()
    begun = time.perf_counter()
    for steps in count(1):
        step()
        if steps % 8 == 0:
            wait()
            if (seconds := time.perf_counter() - begun) > SECONDS:
                return round(steps * images / seconds)
    raise AssertionError


def open_trainer(name):
    from facechain.gan.base.device import open_device
    from facechain.gan.models.config import PrivacyConfig, PrivacyUnit
    from facechain.gan.models.presets import PRESETS as CONFIGS
    from facechain.gan.real_faces.datasets import FaceSet
    from facechain.gan.training.dp.adjust_config import private_recipe
    from facechain.gan.training.dp.secret_noise import Secret
    from facechain.gan.training.dp.step import PrivateTrainer
    from facechain.gan.training.step import Trainer

    config = CONFIGS[name.removesuffix("+dp")]
    side = config.generator.resolution
    images = np.random.default_rng(0).integers(0, 256, (20_000, side, side, 3), np.uint8)
    device = open_device(DEVICE, bf16=config.bf16 and "+dp" not in name)
    if "+dp" not in name:
        return Trainer(config, images, device)
    privacy = PrivacyConfig(unit=PrivacyUnit.IMAGE, epsilon=10, delta=1e-5, noise_multiplier=1.0)
    names = tuple(map(str, range(len(images))))
    faces = FaceSet(images=images, identities=names, names=names, digest="", source="")
    config = private_recipe(replace(config, privacy=privacy))
    return PrivateTrainer(config, faces, device, secret=Secret(key=bytes(32)))


def training():
    for name in PRESETS:
        trainer = open_trainer(name)
        yield name, rate(trainer.run_step, trainer.config.batch, wait=trainer.device.synchronize)


def training_floors():
    for name in PRESETS:
        if "+dp" not in name:
            trainer = open_trainer(name)
            images = trainer.config.batch * trainer.config.loss.penalty_interval
            yield name, rate(captured(trainer).replay, images, wait=trainer.device.synchronize)


def captured(trainer):
    """Return a CUDA graph of the steps from one gradient penalty to the next, on one batch and with fused Adam."""
    import torch

    config, where = trainer.config, trainer.device.torch_device
    trainer._g_adam, trainer._d_adam = (
        torch.optim.Adam(network.parameters(), lr=1e-4, fused=True, capturable=True)
        for network in (trainer.generator, trainer.discriminator)
    )
    draws = {name: part.to(where) for name, part in trainer._draw().items()}

    def steps():
        for _ in range(config.loss.penalty_interval):
            trainer._learn(draws)
            trainer._end_step()

    graph, stream = torch.cuda.CUDAGraph(), torch.cuda.Stream(where)
    trainer.device.synchronize()
    with torch.cuda.stream(stream):
        steps()  # cuDNN chooses its kernels, and Adam makes its state
    with torch.cuda.graph(graph, stream=stream):
        steps()
    return graph


def generators():
    from facechain.gan.models.generators.generation import Renderer
    from facechain.gan.models.generators.load_generator import open_any_generator

    for name in BATCHES:
        renderer = Renderer(open_any_generator(name)[0], seed=bytes(32), device=DEVICE)
        latents = renderer._latents(range(renderer.micro_batch))
        yield name, rate(lambda renderer=renderer, latents=latents: renderer._generate(latents), len(latents))


def filtering(scale):
    from threadpoolctl import threadpool_limits

    from facechain.gan.models.generators.generation import Renderer
    from facechain.gan.models.generators.load_generator import open_any_generator
    from facechain.gan.producing.filtering.release_filter import ReferenceFilter
    from facechain.gan.real_faces.datasets import FaceSet, split_by_identity
    from facechain.media.pixels.png_encoding import PngEncoding, encode_png

    renderer = Renderer(open_any_generator("celeba-32")[0], seed=bytes(32), device=DEVICE, micro_batch=512)
    blocks = range(round(REAL_FACES * float(scale) / 512) + 1)
    new, *real = renderer.render_micro_batches(blocks)
    real = np.concatenate(real)
    names = tuple(map(str, range(len(real))))
    faces = FaceSet(images=real, names=names, identities=names, digest="", source="")
    opened = ReferenceFilter(*split_by_identity(faces, holdout_share=0.125))
    opened.add_moved_copies([real])
    opened.add_inner_faces([faces])
    encoding = PngEncoding.for_new_files(are_portraits=False)
    tasks = {
        "filter_ms": opened.check,
        "encoding_ms": lambda part: [encode_png(image, encoding) for image in part],
    }
    with threadpool_limits(1):
        for name, work in tasks.items():
            begun = time.perf_counter()
            for part in np.split(new, len(new) // 64):
                work(part)
            yield name, round(1_000 * (time.perf_counter() - begun) / len(new), 2)


def in_process(task, *arguments, code=None):
    """Return what the function `task` yields in a new process, with the release at `code` if that is given."""
    command = [sys.executable, __file__, "--task", task.__name__, *map(str, arguments)]
    return json.loads(subprocess.check_output(command, env=variables(code)))


def variables(code):
    return os.environ | (
        {"PYTHONPATH": os.pathsep.join([str(code), os.environ["PYTHONPATH"]])} if code else {}
    )


def produce(name, images, place, code=None):
    from support.card_meter import card_meter

    words = [
        "produce",
        f"--generator={name}",
        f"--count={images}",
        "--seed=1",
        "--no-submit",
        f"--out={place}/out",
    ]
    environment = variables(code) | {
        "FACECHAIN_DATA_DIR": str(place / "data"),
        "XDG_DATA_HOME": str(place / "user"),
    }
    with card_meter() as figures:
        subprocess.check_output([sys.executable, "-P", "-m", "facechain.cli", *words], env=environment)
    device = "cuda" if '"cuda"' in (place / "out/batch.json").read_text() else "cpu"
    shutil.rmtree(place)
    return figures | {"images": images, "per_second": round(images / figures["seconds"]), "device": device}


def main():
    from netns.releases import old_release

    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("tasks", nargs="*", default=["produce", "train", "filter"])
    parser.add_argument(
        "--release", type=Path, help="the folder with the last release's package, such as its .layout"
    )
    parser.add_argument("--scale", type=float, default=1, help="multiplies the numbers of images")
    given = parser.parse_args()

    def show(task, **figures):
        print(json.dumps({"bench": "gpu", "task": task} | figures), flush=True)

    with tempfile.TemporaryDirectory(prefix="facechain-gpu-") as folder:
        release = given.release or old_release(Path(__file__).parents[2], Path(folder, "release"))
        if not (release and (release / "facechain/__init__.py").exists()):
            parser.error("the last release was not found; name it with --release")
        if "produce" in given.tasks:
            for name, floor in in_process(generators).items():
                run = partial(produce, name, round(BATCHES[name] * given.scale), Path(folder, "run"))
                show(f"produce/{name}", now=run(), release=run(release), floor=floor)
        if "train" in given.tasks:
            before, floors = in_process(training, code=release), in_process(training_floors)
            for name, speed in in_process(training).items():
                show(f"train/{name}", now=speed, release=before[name], floor=floors.get(name))
        if "filter" in given.tasks:
            show("filter", **in_process(filtering, given.scale))


if __name__ == "__main__":
    match sys.argv[1:]:
        case ["--task", task, *arguments]:
            print(json.dumps(dict(globals()[task](*arguments))))
        case _:
            main()
