"""Mark faces, register them, spoil copies of them, and get each registration back over the API by the layer that is left.

    PYTHONPATH=tests .venv/bin/python tests/marks/check_marks.py --images 100

The way back is that of other people's tools: a copy leads to the name of a manifest, the manifest to the pixels that were
registered, and these to the registration. It is asked of another node than the one that got the faces. The last line of output is JSON; the exit code is 0 when every registration came
back from every copy, C2PA's own reader found nothing wrong, and no face without marks was claimed.
"""

import argparse
import asyncio
import io
import json
import subprocess
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import c2pa
from PIL import Image

from facechain.cli.testnet.process import clean_environment, facechain_command
from facechain.client.base.low_level_client import NodeApi
from facechain.media.marks.manifest_parser import REGISTRATION
from facechain.media.marks.mark_summary import read_marks
from facechain.media.pixels.pixel_hashing import file_hash
from marks.copies import COPIES, plain, saved
from marks.marked_faces import Faces, make_faces
from support.deadline import wait_until
from support.marking import chain
from support.node_processes import run_command

UP_SECONDS = 300.0
UNTRUSTED = ["signingCredential.untrusted"]


def is_valid(data: bytes) -> bool:
    """Tell whether C2PA's reader finds no fault but an unknown signer, and none when it knows our root."""
    known, unknown = (read_marks(data, roots=roots)["manifest"] for roots in (chain().root, b""))
    return (known["state"], known["problems"], unknown["problems"]) == ("trusted", [], UNTRUSTED)


async def registered_as(client: NodeApi, copy: bytes) -> str | None:
    """Return the pixel hash of the registration to which a copy leads, None when it leads to none."""
    for name in (await client.manifests_of(copy))[:1]:
        with c2pa.Reader("application/c2pa", io.BytesIO(await client.manifest(name))) as reader:
            manifest = json.loads(reader.json())["manifests"][name]
        said = next(item["data"] for item in manifest["assertions"] if item["label"] == REGISTRATION)
        found: str = said["pixel_hash"]
        if await client.registrations(bytes.fromhex(found)):
            return found
    return None


async def holds(api: str, faces: Faces) -> bool:
    """Tell whether a node has all marked faces, which it fetches from its peers."""
    async with NodeApi(api) as client:
        return all([await client.image_object(file_hash(data)) for data in faces.marked])


async def check(api: str, faces: Faces, kinds: Sequence[str] = tuple(COPIES)) -> dict[str, Any]:
    """Return how many registrations came back, by kind of copy, and how many strangers were claimed."""
    found: Counter[str] = Counter()
    async with NodeApi(api) as client:
        for number, data in enumerate(faces.marked, 1):
            own = read_marks(data)["manifest"]["registration"]["pixel_hash"]
            for kind in kinds:
                found[kind] += await registered_as(client, COPIES[kind](plain(data))) == own
            sys.stderr.write(f"\rmarked faces: {number} of {len(faces.marked)}")
        for number, samples in enumerate(faces.others, 1):
            copy = saved(Image.fromarray(samples), quality=75 + 20 * (number % 2))
            found["claimed"] += bool(await client.manifests_of(copy))
            sys.stderr.write(f"\rothers: {number} of {len(faces.others)}      ")
    sys.stderr.write("\n")
    return {
        "images": len(faces.marked),
        "c2pa_valid": sum(map(is_valid, faces.marked)),
        **{f"recovered_after_{kind}": found[kind] for kind in kinds},
        "strangers": len(faces.others),
        "false_claims": found["claimed"],
    }


def is_sound(score: dict[str, Any]) -> bool:
    """Tell whether all came back, and nothing else was claimed."""
    whole = [number for name, number in score.items() if name.startswith(("recovered", "c2pa"))]
    return set(whole) == {score["images"]} and score["false_claims"] == 0


def main() -> int:
    """Found a small network, do all of it there, and print the outcome."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--images", type=int, default=100)
    started, images = time.monotonic(), parser.parse_args().images
    with tempfile.TemporaryDirectory() as folder:
        root, batch = Path(folder) / "net", Path(folder) / "batch"
        faces = make_faces(batch, images)
        made = _run("testnet", "up", "--nodes", "2", "--mine", "--keep", "--dir", str(root))
        try:
            first, second = (node["api"] for node in made["nodes"])
            use = ("--key", "submitter", "--api", first, "--data-dir", made["wallet"])
            _run("submit", "--batch", str(batch), "--wait", "1", *use)
            wait_until(lambda: asyncio.run(holds(second, faces)), seconds=60, what="the images on both nodes")
            score = asyncio.run(check(second, faces))
        finally:
            # In a new interpreter, because Ctrl-C also ends the warm process that `run_command` needs.
            down = facechain_command("testnet", "down", "--dir", str(root))
            subprocess.run(down, env=clean_environment(), capture_output=True, check=False)
    sys.stdout.write(json.dumps({**score, "seconds": round(time.monotonic() - started, 1)}) + "\n")
    return 0 if is_sound(score) else 1


def _run(*arguments: str) -> Any:
    done = run_command(*arguments, "--json", seconds=UP_SECONDS)
    if done.returncode:
        raise SystemExit(done.stderr)
    return json.loads(done.stdout)


if __name__ == "__main__":
    sys.exit(main())
