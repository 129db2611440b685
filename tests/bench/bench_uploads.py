"""Start of a node that has many uploads, in processor time; prints a JSON line for each number of files.

The files are first put there without a list, as an earlier release leaves them. Every node is killed, so each later
start is one after a crash. A start lasts until the node takes connections.

Run: PYTHONPATH=tests python tests/bench/bench_uploads.py [FILES ...]
"""

import json
import statistics
import sys
import tempfile
import time
from contextlib import closing
from pathlib import Path

import psutil

from facechain.consensus.base.hashing import sha256
from facechain.node.image_store.storage.hashed_files import HashedFiles
from facechain.node.image_store.storage.uploaded import UploadedFiles
from facechain.node.settings.genesis_file import GenesisDocument, write_document
from facechain.system.data_dir import DataDir
from support.chain import make_genesis
from support.node_processes import NodeProcess

RUNS = 5


def start_seconds(layout):
    with NodeProcess(layout.root, layout.genesis_file) as node:
        return round(sum(psutil.Process(node.pid).cpu_times()[:2]), 2)


def seconds(work):
    begun = time.process_time()
    work()
    return round(time.process_time() - begun, 4)


def measure(layout, count):
    write_document(layout.genesis_file, GenesisDocument.of(make_genesis()))
    folder = HashedFiles(layout.objects)
    for number in range(count):
        folder.write(sha256(data := number.to_bytes(8)), data)
    found = {"bench": "uploads", "files": count, "first_start_seconds": start_seconds(layout)}
    with closing(UploadedFiles(layout.objects, list_file=layout.upload_list)) as files:
        files.open()
        found["first_survey_seconds"] = seconds(lambda: list(files.survey()))
        found["later_survey_seconds"] = seconds(lambda: list(files.survey()))
        files.close()
        found["open_seconds"] = seconds(files.open)
        assert (files.count, files.size_bytes) == (count, 8 * count)
    found["list_bytes"] = layout.upload_list.stat().st_size
    found["start_seconds"] = statistics.median(start_seconds(layout) for _ in range(RUNS))
    return found


if __name__ == "__main__":
    for files in map(int, sys.argv[1:] or (20_000, 200_000)):
        with tempfile.TemporaryDirectory() as scratch:
            print(json.dumps(measure(DataDir(root=Path(scratch)).create(), files)), flush=True)
