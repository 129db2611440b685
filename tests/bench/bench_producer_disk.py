"""What `produce --no-objects --keep` adds to the disks of the producer and of two nodes; prints a JSON line.

`cheap` is a generator that costs almost nothing, and that the guard of `--keep` is told to take for the portraits. A
record has the same size for any generator, which a short run of `portraits` confirms. Each round has 1,000 images and
is followed by a checkpoint. The first rounds fill `--keep` and do not count. Sizes are allocated bytes, as `du` shows.

The year is that of the manual's example, with a round every ten minutes. To the larger node's growth it adds a block
for every minute, and the votes of three witnesses for every fourth block.

Run: PYTHONPATH=tests python tests/bench/bench_producer_disk.py [cheap|portraits] [ROUNDS]
"""

import io
import json
import os
import sys
import tempfile
from contextlib import redirect_stderr, redirect_stdout
from pathlib import Path

from facechain.cli.main import run
from facechain.gan.models.generators.load_generator import file_digest
from facechain.gan.producing import only_copy
from facechain.node.keys.keystore import Keystore
from facechain.node.maintenance.stats import read_stats
from simulation import year_of_votes
from support.chain import ADMIN
from support.node_processes import NodeProcess
from support.onnx_generators import write_generator
from support.service_node import service_node

COUNT = 1_000
KEEP = 1
ROUNDS_A_YEAR = 365 * 24 * 6
CHECKPOINTS = 1_000


def command(*words):
    with redirect_stdout(io.StringIO()), redirect_stderr(io.StringIO()) as log:
        assert run(list(words)) == 0, log.getvalue()


def allocated(folder):
    return sum(path.lstat().st_blocks * 512 for path in folder.rglob("*") if path.name != "output.log")


def sizes(producer, miner, validator):
    height = miner.status().height
    validator.wait_for(lambda status: status.height >= height, seconds=120, what="the validator catches up")
    return {
        "blocks": height,
        "producer": allocated(producer),
        "outbox": allocated(producer / "outbox"),
        "image_index": sum(file.stat().st_blocks * 512 for file in producer.glob("*.sqlite")),
        "miner": allocated(miner.data_dir),
        "validator": allocated(validator.data_dir),
        "store_in_use": read_stats(validator.data_dir / "store").used_bytes,
    }


def measure(folder, generator, rounds):
    """Return the sizes once `--keep` is filled, and after each further round."""
    miner, options = service_node(folder, spacing_ms=60_000)
    producer, found = options["data_dir"], []
    for name, key in (("faces", options["key"]), ("admin", ADMIN)):
        Keystore(producer / "keys").add(name, key, None)
    os.environ.update(
        FACECHAIN_API=options["address"],
        FACECHAIN_API_TOKEN=options["token"],
        FACECHAIN_DATA_DIR=str(producer),
    )
    produce = (
        "produce",
        f"--generator={generator}",
        f"--count={COUNT}",
        f"--out={producer}/batches",
        "--key=faces",
    )
    with (
        miner,
        NodeProcess(folder / "validator", folder / "genesis.json", "--peers", miner.peer) as validator,
    ):
        for number in range(1, KEEP + rounds + 1):
            command(*produce, "--no-objects", f"--keep={KEEP}", f"--batches={number}")
            command("checkpoint", "create", str(miner.status().height), "--key=admin", "--wait=1")
            found.append(sizes(producer, miner, validator))
            print(json.dumps(found[-1]), file=sys.stderr)
    return found[KEEP - 1 :]


def main(kind="cheap", rounds="100"):
    with tempfile.TemporaryDirectory(prefix="facechain-disk-") as name:
        folder, generator = Path(name), kind
        if kind == "cheap":
            generator = write_generator(folder / "blocks.onnx", side=16, dimension=128)
            digest = file_digest(generator)
            only_copy.is_provable = {digest, digest.hex()}.__contains__
        first, *_, last = measure(folder, generator, int(rounds))
        voted_mb = year_of_votes.measure(folder / "votes", CHECKPOINTS, has_votes=True)["store_mb"]
    growth, images = {name: last[name] - first[name] for name in first}, int(rounds) * COUNT
    each = max(growth["miner"], growth["validator"]) / images
    year_gb = {
        "batches": round(each * COUNT * ROUNDS_A_YEAR / 1e9, 1),
        "blocks_and_votes": round(voted_mb / CHECKPOINTS * year_of_votes.CHECKPOINTS_A_YEAR / 1e3, 1),
    }
    result = {"generator": kind, "images": images, "before": first, "growth": growth}
    print(
        json.dumps(
            {"bench": "producer_disk", **result, "node_bytes_an_image": round(each), "year_gb": year_gb}
        )
    )


if __name__ == "__main__":
    main(*sys.argv[1:])
