"""Run everything that can use a GPU on a real one, as a user would. Each check prints a line of JSON.

    make check-gpu [ARGS="--only produce train/ppsa-plus"]

The training data are generated portraits. Some presets download pretrained networks. `per_second` counts images from a
command's start to its exit, except for `train`, where it is the speed of the steps. `torchrun` needs two cards to use NCCL. With `--device cpu`, the checks
can be rehearsed without a card.
"""

import argparse
import json
import re
import signal
import subprocess
import sys
import tempfile
import traceback
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from statistics import median

from facechain.cli.testnet.process import clean_environment, facechain_command
from facechain.gan.models.presets import PRESETS
from support.card_meter import card_meter
from support.deadline import wait_until
from support.trial import trial_network

PER_PERSON = 4
STARTS = {
    "ppsa-perceptual": "celeba-32",
    "ppsa-matching": "celeba-32",
    "ppsa-adapt": "celeba-32",
    "portraits": "portraits",
}
PATIENCE_SECONDS = 900
STOPPED = 130


class Checks:
    def __init__(self, folder, *, device, count):
        self.folder, self.device, self.count = folder, device, count
        self.data, self.trained = folder / "data", folder / "trained"
        self.variables = clean_environment() | {
            "FACECHAIN_DATA_DIR": str(folder / "home"),
            "XDG_DATA_HOME": str(folder / "user"),
        }

    def run(self, *words, launcher=None):
        """Run a command, and return the JSON objects that it prints."""
        command = [*(launcher or facechain_command()), *map(str, words), "--json"]
        done = subprocess.run(command, env=self.variables, capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stderr[-2_000:] or done.stdout[-2_000:]
        return list(map(json.loads, re.split(r"\n(?={)", done.stdout)))

    def compute(self, *words, **options):
        return self.run(*words, f"--device={self.device}", **options)[-1]

    def prepare(self):
        """Make the training data, and the trained generator that other checks use."""
        count = self.count // 2
        self.compute(
            "generate", f"--count={count}", f"--per-person={PER_PERSON}", "--seed=1", "--out", self.data
        )
        return self.train(self.trained, f"--images={25 * self.count}")

    def tests(self):
        command = [sys.executable, "-m", "pytest", "-q", "-m", "gpu", str(Path(__file__).parent)]
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stdout[-6_000:] or done.stderr[-2_000:]
        return {"result": done.stdout.splitlines()[-1]}

    def generate(self, name):
        out = self.folder / f"generated-{name}"
        made = self.compute("generate", *self._batch(name), "--out", out)
        assert made["device"] == self.device
        return {"images": self.count}

    def produce(self, name):
        out = self.folder / f"batch-{name}"
        made = self.compute("produce", *self._batch(name), "--no-submit", "--out", out)
        assert f'"{self.device}"' in (out / "batch.json").read_text()
        assert (made["filter"] != "none") == (name == "trained")
        return {"images": made["images"]}

    def audit(self, name):
        """Register a batch from the card, and regenerate all of it on the CPU."""
        out, generator = self.folder / f"audited-{name}", self._batch(name)[0]
        with trial_network(self.folder / f"network-{name}", 2) as trial:
            words = (generator, f"--count={self.count // 4}", f"--device={self.device}", f"--out={out}")
            trial.run("produce", *words, "--key=producer", "--wait=1")
            answers = self.run("audit", out, "--regenerate", generator, "--device=cpu", *trial.options)
        assert [answer["regenerated"] for answer in answers] == [True] * (self.count // 4)
        exact = sum(answer["exact"] for answer in answers)
        assert name != "portraits" or exact == len(answers)
        levels = max(answer["difference_levels"] for answer in answers)
        return {"audited": len(answers), "exact": exact, "largest_difference_levels": levels}

    def train(self, out, *words, **options):
        self.compute("train", "--data", self.data, "--out", out, *words, **options)
        assert (out / "generator.safetensors").exists()
        return _speed(out)

    def stop_and_resume(self, name, *words):
        out, batch = self.folder / "-".join(["run", name, *words]), PRESETS[name].batch
        steps = 60 if self.device == "cuda" else 2
        words = [*words, f"--preset={name}", f"--images={2_000 * batch}"]
        words += [f"--from={STARTS[name]}"] if name in STARTS else []
        for options in (words, ["--resume"]):
            self._train_until_checkpoint(out, *options, f"--checkpoint-images={steps * batch}")
        return _speed(out)

    def _train_until_checkpoint(self, out, *words):
        def saved():
            return set(out.glob("checkpoints/[0-9]*/train_state.pt"))

        before = saved()
        command = facechain_command(
            "train", f"--data={self.data}", f"--out={out}", f"--device={self.device}", *words
        )
        with tempfile.TemporaryFile("w+") as log:
            with subprocess.Popen(command, env=self.variables, stdout=log, stderr=log) as process:
                try:
                    wait_until(
                        lambda: process.poll() is not None or saved() - before,
                        seconds=PATIENCE_SECONDS,
                        what="a checkpoint",
                    )
                finally:
                    process.send_signal(signal.SIGTERM)
            log.seek(0)
            assert process.returncode == STOPPED, log.read()[-2_000:]

    def torchrun(self):
        launcher = [sys.executable, "-m", "torch.distributed.run", "--nnodes=1", "--master-addr=127.0.0.1"]
        launcher += [f"--nproc-per-node={'gpu' if self.device == 'cuda' else 2}", "-m", "facechain.cli"]
        return self.train(self.folder / "torchrun", f"--images={2 * self.count}", launcher=launcher)

    def evaluate(self):
        self.compute(
            "evaluate", "--generator", self.trained, "--data", self.data, f"--count={self.count // 10}"
        )
        return {}

    def privacy_report(self):
        words = ("--no-verifier", f"--generated={self.count // 4}", f"--probes={self.count // 10}")
        self.compute("privacy-report", self.trained, "--data", self.data, *words)
        return {}

    def mining(self):
        backends = {
            row["backend"]: row["hashes_per_second"] for row in self.run("mine", "bench")[0]["backends"]
        }
        assert self.device == "cpu" or "cuda" in backends
        return {"backends": backends}

    def _batch(self, name):
        return f"--generator={self.trained if name == 'trained' else name}", f"--count={self.count}"

    def by_name(self):
        checks = {"tests": self.tests}
        for check in (self.generate, self.produce, self.audit):
            names = ("portraits", "celeba-32", "trained")
            checks |= {f"{check.__name__}/{name}": partial(check, name) for name in names}
        checks |= {f"train/{name}": partial(self.stop_and_resume, name) for name in PRESETS}
        for name in ("ppsa-plus", "ppsa-adapt"):
            checks[f"private/{name}"] = partial(self.stop_and_resume, name, "--dp-epsilon=10")
        others = (self.torchrun, self.evaluate, self.privacy_report, self.mining)
        return checks | {check.__name__.replace("_", "-"): check for check in others}


def _speed(run):
    rows = [json.loads(line) for line in (run / "stats.jsonl").read_text().splitlines()]
    return {"per_second": round(median(row["images_per_second"] for row in rows))}


def report(name, check):
    """Run a check and print its line. Return whether it passed."""
    with card_meter() as figures:
        try:
            result = {"passed": True} | check()
        except Exception:  # noqa: BLE001 - the other checks still run
            result = {"passed": False}
            print(f"{name} failed:\n{traceback.format_exc()}", file=sys.stderr)
    if "images" in result:
        result["per_second"] = round(result["images"] / figures["seconds"])
    print(json.dumps({"check": name} | result | figures), flush=True)
    return result["passed"]


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--device", choices=("cuda", "cpu"), default="cuda")
    parser.add_argument(
        "--count", type=int, default=4_000, help="images in a batch; other sizes follow from it"
    )
    parser.add_argument("--only", nargs="+", default=[""], help="run the checks whose names begin like this")
    parser.add_argument("--jobs", type=int, default=1, help="checks at once; they then share their figures")
    given = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="facechain-gpu-") as name, ThreadPoolExecutor(given.jobs) as pool:
        checks = Checks(Path(name), device=given.device, count=given.count)
        wanted = {
            name: check for name, check in checks.by_name().items() if name.startswith(tuple(given.only))
        }
        passed = [report("prepare", checks.prepare), *pool.map(report, wanted, wanted.values())]
    return not all(passed)


if __name__ == "__main__":
    sys.exit(main())
