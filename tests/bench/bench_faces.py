"""Measure a warm request for a face by its address, beside one for a thumbnail, in batches of several sizes.

    make bench BENCH=faces ARGS="1000 100000"

Each batch has labels like one of portraits, tiny files, and parts of 10,000 images. A real node answers one request
at a time on a kept connection. The kinds of request take turns, and each figure is the median of the rounds, in
milliseconds: of the clock, and with `_cpu` of the node's processor time.
`face` asks for 200 texts again, and `new_text` for texts that were never asked, which mostly lead to
images that are not cached. `first_filter_ms` is the one request that computes the attributes of all images.
The last line of stdout is JSON.
"""

import argparse
import json
import sys
import tempfile
from collections import defaultdict
from dataclasses import replace
from pathlib import Path
from statistics import median

from PIL import Image

from facechain.consensus.enums_and_permissions import StageType
from facechain.consensus.image_records import Record, Records
from facechain.consensus.payloads import ImageBatch
from facechain.consensus.statement import group_id
from facechain.media.pixels.pixel_hashing import Pixels, file_hash, pixel_hash
from facechain.media.portraits.options import PortraitOptions
from facechain.node.chain.active_chain import ActiveChain
from facechain.node.service import clock_ms
from facechain.node.settings.genesis_file import GenesisDocument, write_document
from facechain.node.store.lmdb_store import LmdbStore
from support.api import write_objects
from support.chain import SUBMITTER, ChainBuilder, make_genesis, make_stage, pack_batch, seed
from support.http_load import gets_per_second
from support.long_chain import connect_all
from support.node_processes import NodeProcess
from support.pictures import Picture
from support.portrait_batches import encoded

PER_PART = 10_000
TEXTS = 200
FILTER = "?sex=female&age=adult&size=64"


def cpu_seconds(pid):
    """Return the processor time of all threads of a process, more finely than in clock ticks."""
    tasks = Path(f"/proc/{pid}/task").iterdir()
    return sum(int((task / "schedstat").read_text().split()[0]) for task in tasks) / 1e9


def tiny_picture(name: str) -> Picture:
    image = Image.frombytes("RGB", (5, 2), seed(name)[:30])
    data, pixels = encoded(image), pixel_hash(Pixels.from_pillow(image))
    return Picture(data=data, pixel_hash=pixels, file_hash=file_hash(data), phash=pixels)


def build(folder: Path, sizes: list[int]) -> dict[int, tuple[bytes, list[Picture]]]:
    """Write a node's store and files, and return each batch's id and a few of its images."""
    chain = ChainBuilder(make_genesis(name="faces", time_ms=clock_ms() - 3_600_000))
    details = {name: str(value) for name, value in PortraitOptions().details().items()}
    generation = chain.statement(SUBMITTER, make_stage(StageType.GENERATION, **details))
    clustering = chain.statement(SUBMITTER, make_stage(StageType.CLUSTERING, generation.id))
    blocks, batches = [chain.mine([generation, clustering])], {}
    for size in sizes:
        pictures = [tiny_picture(f"{size} {number}") for number in range(size)]
        write_objects(folder / "node" / "objects", pictures)
        records = [
            Record(pixel_hash=item.pixel_hash, file_hash=item.file_hash, generator_index=at, cluster=at % 125)
            for at, item in enumerate(pictures)
        ]
        parts = [Records.of(records[at : at + PER_PART]) for at in range(0, size, PER_PART)]
        group = group_id(part.root() for part in parts)
        for number, part in enumerate(parts):
            payload = ImageBatch(records=part, perceptual=b"".join(part.pixel_hashes()), seed=seed("faces"))
            header = replace(
                pack_batch(part.packed, batch_seed=payload.seed)[1],
                public=True,
                perceptual_root=payload.perceptual_root(),
                clustering=clustering.id,
                group=group,
                part_index=number,
                part_count=len(parts),
            )
            blocks.append(chain.mine([chain.statement(SUBMITTER, payload, batch=header)]))
        batches[size] = group, pictures[:TEXTS]
    with LmdbStore.open(folder / "node" / "store") as store:
        connect_all(ActiveChain.open(store, chain.genesis), blocks, now_ms=clock_ms())
    write_document(folder / "genesis.json", GenesisDocument.of(chain.genesis))
    return batches


def requests(group: bytes, pictures: list[Picture], turn: int) -> dict[str, list[str]]:
    base = f"/v1/batches/{group.hex()}/faces"
    return {
        "thumbnail": [f"/thumbnail/{item.file_hash.hex()}" for item in pictures],
        "face": [f"{base}/user-{number}" for number in range(TEXTS)],
        "filtered_face": [f"{base}/user-{number}{FILTER}" for number in range(TEXTS)],
        "new_text": [f"{base}/{turn}-{number}" for number in range(TEXTS)],
    }


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("sizes", type=int, nargs="*", default=[1_000, 100_000])
    parser.add_argument("--rounds", type=int, default=15)
    options, times, result = parser.parse_args(), defaultdict(list), {}
    with tempfile.TemporaryDirectory() as work:
        batches = build(Path(work), options.sizes)
        with NodeProcess(Path(work, "node"), Path(work, "genesis.json")) as node:

            def milliseconds(paths: list[str]) -> float:
                return 1_000 / gets_per_second(node.api, paths, connections=1)

            for size, batch in batches.items():
                kinds = requests(*batch, turn=-1)
                milliseconds(kinds["face"])
                result[size] = {"first_filter_ms": round(milliseconds(kinds["filtered_face"][:1]))}
                for paths in kinds.values():
                    milliseconds(paths)
            for turn in range(options.rounds):
                for size, batch in batches.items():
                    for kind, paths in requests(*batch, turn=turn).items():
                        before = cpu_seconds(node.pid)
                        times[size, kind].append(milliseconds(paths))
                        times[size, f"{kind}_cpu"].append(
                            (cpu_seconds(node.pid) - before) * 1_000 / len(paths)
                        )
    for (size, kind), measured in times.items():
        result[size][f"{kind}_ms"] = round(median(measured), 3)
    sys.stdout.write(json.dumps(result) + "\n")


if __name__ == "__main__":
    main()
