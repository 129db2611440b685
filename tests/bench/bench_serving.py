"""Compare the processor time of serving small files with that of the newest release.

    make bench BENCH=serving

Both versions serve the same batch in turn, singly and in bulk. The time includes the client's, which runs in the
node's process. The last line of stdout is JSON, with the medians in microseconds for each file.
"""

import asyncio
import json
import os
import statistics
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from facechain.node.api.handlers.server_config_and_context import ApiConfig
from facechain.node.client.base.low_level_client import NodeApi
from facechain.node.http_server import ApiServer
from facechain.node.store.lmdb_store import LmdbStore
from netns.releases import NEWEST, old_release
from support.api_thread import TOKEN
from support.chain import SUBMITTER, make_genesis
from support.lone_node import LoneNode
from support.pictures import noise_picture, picture_batch

ROOT = Path(__file__).parents[2]
FILES, GROUP, RUNS = 2_000, 100, 5


async def measure(folder):
    pictures = [noise_picture(number, side=32) for number in range(FILES)]
    groups = [pictures[first : first + GROUP] for first in range(0, FILES, GROUP)]
    async with (
        LoneNode(
            make_genesis(heartbeat_ms=0, version=3), open_store=lambda: LmdbStore.open(folder / "store")
        ) as node,
        ApiServer(node, ApiConfig(token=TOKEN, objects=folder / "objects")) as server,
        NodeApi(server.url, token=TOKEN) as client,
    ):
        await node.put(SUBMITTER, *picture_batch(pictures))
        await node.seal()
        for group in groups:
            await client.put_objects([item.data for item in group])
        await node.seal()
        started = time.process_time()
        for group in groups:
            assert all(await client.image_objects([item.file_hash for item in group]))
        between = time.process_time()
        for item in pictures:
            assert await client.image_object(item.file_hash)
        return {"bulk": between - started, "single": time.process_time() - between}


def compare(folder):
    layouts = {"release": old_release(ROOT, max(NEWEST), folder / "release"), "now": ROOT / ".layout"}
    if layouts["release"] is None:
        sys.exit("this checkout's history lacks the release")
    runs = {name: [] for name in layouts}
    for name in [*layouts] * RUNS:
        env = {**os.environ, "PYTHONPATH": f"{layouts[name]}{os.pathsep}{ROOT / 'tests'}"}
        runs[name].append(json.loads(subprocess.check_output([sys.executable, __file__, "--once"], env=env)))
    found = {}
    for way in ("bulk", "single"):
        cost = {name: round(statistics.median(run[way] for run in runs[name]) / FILES * 1e6) for name in runs}
        found[way] = {**cost, "ratio": round(cost["now"] / cost["release"], 2)}
    return found


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as scratch:
        result = asyncio.run(measure(Path(scratch))) if "--once" in sys.argv else compare(Path(scratch))
    sys.stdout.write(json.dumps(result) + "\n")
