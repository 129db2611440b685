"""Measures serving the files of a batch, and proving its images after each was withdrawn singly.

Run: make bench BENCH=withdrawals [ARGS="500 5000"]. Prints one JSON line for each number of images. Times are the
processor time of node and client together, for one image of 32 pixels. `fetch_ms` is the node's time alone, while
a reader's `facechain fetch` updates a copy. One further image stays valid.
"""

import argparse
import asyncio
import json
import sys
import tempfile
import time
from pathlib import Path

from facechain.cli.testnet.process import clean_environment, facechain_command
from facechain.consensus.payloads import Retract
from facechain.node.api.handlers.server_config_and_context import ApiConfig
from facechain.node.client.base.low_level_client import NodeApi
from facechain.node.http_server import ApiServer
from facechain.node.store.lmdb_store import LmdbStore
from support.api_thread import TOKEN
from support.chain import SUBMITTER, make_genesis
from support.lone_node import LoneNode
from support.pictures import noise_picture, picture_batch

AT_ONCE = 100
PROVEN = 500
PAST_MS = 1_700_000_000_000


async def fetch(node, url, batch, folder):
    """Run the command in another process, and return the processor seconds of this one."""
    link = f"{url}/statement/{batch.id.hex()}?network={node.chain.genesis.network_id.hex()}"
    command = facechain_command("fetch", link, "--out", "copy", "--data-dir", "reader")
    start, variables = time.process_time(), clean_environment() | {"FACECHAIN_API": url}
    reader = await asyncio.create_subprocess_exec(*command, cwd=folder, env=variables, stdout=sys.stderr)
    assert await reader.wait() == 0
    return time.process_time() - start


async def measure(count, folder):
    images = [noise_picture(number, side=32) for number in range(count + 1)]
    groups = [images[start : start + AT_ONCE] for start in range(0, len(images), AT_ONCE)]
    async with (
        LoneNode(
            make_genesis(heartbeat_ms=0, version=3, time_ms=PAST_MS),
            open_store=lambda: LmdbStore.open(folder / "store"),
        ) as node,
        ApiServer(node, ApiConfig(token=TOKEN, objects=folder / "objects")) as server,
        NodeApi(server.url, token=TOKEN) as client,
    ):
        batch = await node.put(SUBMITTER, *picture_batch(images))
        await node.seal()
        for group in groups:
            await client.put_objects([image.data for image in group])
        start = time.process_time()
        for group in groups:
            assert all(await client.image_objects([image.file_hash for image in group]))
        serve_ms = 1_000 * (time.process_time() - start) / count
        await fetch(node, server.url, batch, folder)
        for record in range(count):
            statement = node.sign(SUBMITTER, Retract(target=batch.id, record=record, reason="real"))
            while not (await node.submit([statement]))[0].queued:
                await node.seal()
        await node.seal()
        fetch_ms = 1_000 * await fetch(node, server.url, batch, folder) / count
        assert len(list(folder.glob("copy/images/*"))) == 1
        start = time.process_time()
        for image in images[:: max(1, count // PROVEN)][:PROVEN]:
            await client.claims(image.pixel_hash)
            await client.evidence(image.pixel_hash, 0)
        prove_ms = 1_000 * (time.process_time() - start) / min(count, PROVEN)
    return {
        "images": count,
        "fetch_ms": round(fetch_ms, 1),
        "serve_ms": round(serve_ms, 3),
        "prove_ms": round(prove_ms, 1),
    }


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("counts", nargs="*", type=int, default=[500, 5_000])
    for count in parser.parse_args().counts:
        with tempfile.TemporaryDirectory() as folder:
            print(json.dumps(asyncio.run(measure(count, Path(folder)))))


if __name__ == "__main__":
    main()
