"""Measures whether a node's work follows what has changed, by its processor time.

Run: make bench BENCH=repeated [ARGS="--sets 50 5000 --images 200 20000"]. Prints one JSON line for each size.

- Sets: the node runs in this process, without the count's rests. `new_set_ms` is the median of five new sets with one
  image, each from its block until the status calls it whole.
- Requests: the node has a process of its own. Each figure is the least of five requests that follow a first one.
  Withdrawals are asked for by part, and a part has at most 10,000 of the images.
"""

import argparse
import asyncio
import json
import statistics
import tempfile
import time
import urllib.request
from dataclasses import replace
from pathlib import Path

from facechain.consensus.statement import group_id
from facechain.node.image_store.exchange import upkeep
from facechain.node.settings.genesis_file import GenesisDocument, write_document
from support.chain import SUBMITTER
from support.file_requests import Authors
from support.live import live_node
from support.node_processes import NodeProcess
from support.pictures import make_picture, picture_batch

ROUTES = ("batches/ID/withdrawals", "batches/ID/metadata.jsonl", "datasets?limit=100")
SETS_PER_BLOCK = 250
PART_IMAGES = 10_000
REPEATS = 5


def stored_parts(node, authors, numbers):
    """Store the files of a batch, and return the statements of its parts."""
    pictures = [make_picture(number, side=8) for number in numbers]
    for picture in pictures:
        node.node.peering.images.uploaded.write(picture.file_hash, picture.data)
    parts = [picture_batch(pictures[at : at + PART_IMAGES]) for at in range(0, len(pictures), PART_IMAGES)]
    whole = {"group": group_id(header.records_root for _, header in parts), "part_count": len(parts)}
    return [
        authors.builder.statement(SUBMITTER, payload, batch=replace(header, part_index=index, **whole))
        for index, (payload, header) in enumerate(parts)
    ]


async def until_whole(node, count):
    await node.until(lambda: getattr(node.node.status().data_sets, "whole", 0) == count, seconds=600)


async def measure_sets(count, folder):
    upkeep.REST_FACTOR, upkeep.POLL_SECONDS, upkeep.REPEAT_SECONDS = 0, 0.05, 3_600
    upkeep.REHASH_DELAY_SECONDS = 3_600
    authors, costs = Authors(), []
    async with live_node(folder, authors.genesis) as node:
        for start in range(0, count, SETS_PER_BLOCK):
            numbers = range(start, min(start + SETS_PER_BLOCK, count))
            await authors.mine(node, *(stored_parts(node, authors, [number])[0] for number in numbers))
        await until_whole(node, count)
        for number in range(count, count + REPEATS):
            await asyncio.sleep(1)
            await authors.mine(node, *stored_parts(node, authors, [number]))
            before = time.process_time()
            await until_whole(node, number + 1)
            costs.append(time.process_time() - before)
    return {"sets": count, "new_set_ms": round(1_000 * statistics.median(costs), 1)}


def measure_requests(count, folder):
    authors = Authors()

    async def publish():
        async with live_node(folder, authors.genesis) as node:
            await authors.mine(node, *(parts := stored_parts(node, authors, range(count))))
        return parts[0].id.hex()

    batch = asyncio.run(publish())
    write_document(folder / "genesis.json", GenesisDocument.of(authors.genesis))
    with NodeProcess(folder, folder / "genesis.json") as node:
        clock = ~node.pid << 3 | 2  # Linux's clock for the processor time of a process

        def cost(route):
            before = time.clock_gettime(clock)
            with urllib.request.urlopen(f"{node.api}/v1/{route.replace('ID', batch)}") as answer:
                answer.read()
            return round(1_000 * (time.clock_gettime(clock) - before), 1)

        return {"images": count} | {
            f"{route} ms": min([cost(route) for _ in range(1 + REPEATS)][1:]) for route in ROUTES
        }


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--sets", nargs="*", type=int, default=[50, 5_000])
    parser.add_argument("--images", nargs="*", type=int, default=[200, 20_000])
    arguments = parser.parse_args()
    for count in arguments.images:
        with tempfile.TemporaryDirectory() as work:
            print(json.dumps(measure_requests(count, Path(work))), flush=True)
    for count in arguments.sets:
        with tempfile.TemporaryDirectory() as work:
            print(json.dumps(asyncio.run(measure_sets(count, Path(work)))), flush=True)


if __name__ == "__main__":
    main()
