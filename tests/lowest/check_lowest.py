"""Runs two nodes, and submits, audits, marks, detects and anonymises, with the packages of the running interpreter.

`make test-lowest` runs it with the lowest versions that pyproject.toml declares, without torch. It goes the way of a
user: it needs the installed package and the standard library, and nothing of the other tests. Every process that it
starts has ended when it ends.
"""

import json
import os
import re
import subprocess
import sys
import tempfile
import time
import urllib.request
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from importlib.metadata import requires, version
from pathlib import Path
from typing import Any

import numpy as np
from PIL import Image

COMMAND = (sys.executable, "-I", "-W", "error::ResourceWarning", "-m", "facechain.cli")
WAIT_SECONDS = 300.0
POLL_SECONDS = 0.2
FACES = 3
ALTERED = 2
"""The exit code of `detect` for a copy of a registered image."""


class StepError(Exception):
    """A step did not do what it should; its text says which one, and what came instead."""


def main() -> int:
    """Run all steps, or with the argument `heic` that of this extra. The last line on stdout says how it ended."""
    is_heic = sys.argv[1:] == ["heic"]  # apart from the rest, because that extra needs a newer Pillow
    with tempfile.TemporaryDirectory(prefix="facechain-lowest-") as folder:
        try:
            (anonymize_heic if is_heic else run_steps)(Path(folder))
        except StepError as error:
            print(f"test-lowest: failed: {error}")
            return 1
    print(f"test-lowest: passed with {', '.join(packages('heic' if is_heic else 'c2pa|mining|pretrained'))}")
    return 0


def packages(extras: str) -> list[str]:
    """Name what the base package and the extras (a pattern) require, each with its installed version."""
    pattern = rf"([\w-]+)[^;]*(; extra == '({extras})'|;(?!.*extra).*)?"
    names = [match[1] for text in requires("facechain-node") or () if (match := re.fullmatch(pattern, text))]
    return [f"{name} {version(name)}" for name in names]


def run_steps(root: Path) -> None:
    """Found a network of two nodes, register images at the first and audit one at the second."""
    genesis = root / "genesis.json"
    first, second = root / "first", root / "second"
    facechain("key", "new", "alice", "--no-passphrase", data=first)
    founders = ("--admin", "alice", "--producer", "alice")
    facechain(
        "network", "init", "--name", "lowest", "--preset", "test", *founders, "--out", genesis, data=first
    )
    draw(root / "faces")
    with ExitStack() as running:
        mining = running.enter_context(node(first, "--genesis", genesis, "--mine", "--mining-key", "alice"))
        other = running.enter_context(node(second, "--genesis", genesis, "--peers", mining["peer"]))
        where = ("--api", f"http://{mining['api']}")
        facechain("submit", "--batch", root / "faces", "--key", "alice", "--wait", 1, *where, data=first)
        height = status(mining)["height"]
        wait("the second node has the blocks of the first", lambda: status(other)["height"] >= height)
        facechain("audit", root / "faces" / "0.png", "--api", f"http://{other['api']}", data=first)
        mark_and_detect(root, first, where)
    anonymize(root, first)


def mark_and_detect(root: Path, data: Path, where: tuple[str, str]) -> None:
    """Mark and register an image in each format, then detect each by its manifest, and a copy by its watermark."""
    images, marked = root / "images", root / "marked"
    images.mkdir()
    for number, suffix in enumerate(("png", "jpg", "webp")):
        soft_picture(number).save(images / f"{number}.{suffix}")
    facechain("certificate", "new", "Lowest", data=data)
    facechain("mark", images, "--out", marked, "--watermark", "--author", "alice", *where, data=data)
    facechain("submit", "--batch", marked, "--key", "alice", "--wait", 1, "--yes", *where, data=data)
    for image in images.iterdir():
        answer = facechain("detect", marked / image.name, "--json", *where, data=data)
        expect("Lowest" in answer, f"detect names the signer of {image.name}")
    with Image.open(marked / "0.png") as image:
        Image.fromarray(np.asarray(image)).save(root / "copy.jpg", quality=85)
    answer = facechain("detect", root / "copy.jpg", "--json", *where, data=data, code=ALTERED)
    signals = {signal["layer"]: signal for signal in json.loads(answer)["layers"]}
    expect(bool(signals["watermark"]["sure"]), "detect finds the watermark in a re-encoded copy")


def anonymize(root: Path, data: Path) -> None:
    """Paint new faces into aligned crops, and search a photograph without a face with the real detector."""
    crops, photograph = root / "crops", root / "landscape.jpg"
    crops.mkdir()
    soft_picture(4).resize((128, 128)).save(crops / "crop.png")
    facechain("anonymize", crops, "--out", root / "painted", "--aligned", data=data)
    with Image.open(crops / "crop.png") as before, Image.open(root / "painted" / "crop.png") as after:
        expect(before.tobytes() != after.tobytes(), "anonymize changes the crop")
    soft_picture(5).save(photograph)
    detector = ("--detector", file) if (file := os.environ.get("FACECHAIN_TEST_YUNET")) else ()
    facechain("anonymize", photograph, "--out", root / "public", *detector, data=data)
    expect(any((root / "public").glob("landscape.*")), "anonymize writes the photograph")


def anonymize_heic(root: Path) -> None:
    """Read and write a HEIC file."""
    import pillow_heif

    pillow_heif.from_pillow(soft_picture(6).resize((128, 128))).save(root / "crop.heic")
    facechain("anonymize", root / "crop.heic", "--out", root / "painted", "--aligned", data=root / "data")
    expect(pillow_heif.is_supported(root / "painted" / "crop.heic"), "anonymize writes a HEIC file")


def expect(holds: bool, what: str) -> None:
    """Raise StepError unless something holds."""
    if not holds:
        raise StepError(f"expected: {what}")


def facechain(*arguments: object, data: Path, code: int = 0) -> str:
    """Run a command to its end and return its stdout; StepError unless its exit code is `code`."""
    words = list(map(str, arguments))
    print(f"== facechain {' '.join(words)}", file=sys.stderr, flush=True)
    done = subprocess.run(
        [*COMMAND, *words],
        env=os.environ | {"FACECHAIN_DATA_DIR": str(data)},
        capture_output=True,
        text=True,
        timeout=WAIT_SECONDS,
        check=False,
    )
    print(done.stdout, done.stderr, sep="", end="", file=sys.stderr, flush=True)
    if done.returncode != code:
        raise StepError(f"facechain {words[0]} ended with {done.returncode}, see above")
    return done.stdout


@contextmanager
def node(data: Path, *options: object) -> Iterator[dict[str, Any]]:
    """Run a node on ports that the system chooses; yields its addresses, and checks that it ends well."""
    data.mkdir(exist_ok=True)
    words = ["node", "start", "--data-dir", str(data), *map(str, options)]
    print(f"== facechain {' '.join(words)}", file=sys.stderr, flush=True)
    ports = ("--listen", "127.0.0.1:0", "--api", "127.0.0.1:0")
    log = data / "output.log"
    with (
        log.open("wb") as output,
        subprocess.Popen([*COMMAND, *words, *ports], stdout=output, stderr=output) as process,
    ):
        try:
            file = data / "node.json"
            wait(f"the {data.name} node listens", lambda: file.exists() or process.poll() is not None)
            if process.poll() is not None:
                raise StepError(f"the {data.name} node ended: {log.read_text()}")
            yield json.loads(file.read_bytes())
            process.terminate()
            if process.wait(WAIT_SECONDS) != 0:
                raise StepError(f"the {data.name} node ended with {process.returncode}: {log.read_text()}")
            if "Traceback" in log.read_text():
                raise StepError(f"the {data.name} node had a fault: {log.read_text()}")
        finally:
            process.kill()


def status(addresses: dict[str, Any]) -> dict[str, Any]:
    """Return what a node says of itself."""
    with urllib.request.urlopen(f"http://{addresses['api']}/v1/status", timeout=WAIT_SECONDS) as answer:
        return dict(json.load(answer))


def wait(what: str, holds: Any) -> None:
    """Ask until something holds; StepError when it does not in time."""
    deadline = time.monotonic() + WAIT_SECONDS
    while not holds():
        if time.monotonic() > deadline:
            raise StepError(f"expected within {WAIT_SECONDS:g} s: {what}")
        time.sleep(POLL_SECONDS)


def draw(folder: Path) -> None:
    """Write a few pictures of noise."""
    folder.mkdir()
    pixels = np.random.default_rng(1).integers(0, 256, (FACES, 32, 32, 3), dtype=np.uint8)
    for number, picture in enumerate(pixels):
        Image.fromarray(picture).save(folder / f"{number}.png")


def soft_picture(seed: int) -> Image.Image:
    """Return a picture of soft colours, large enough for a watermark."""
    colours = np.random.default_rng(seed).integers(40, 216, (12, 12, 3), dtype=np.uint8)
    return Image.fromarray(colours).resize((384, 384), Image.Resampling.BICUBIC)


if __name__ == "__main__":
    sys.exit(main())
