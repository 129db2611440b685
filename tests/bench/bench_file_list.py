"""Writes, uploads, downloads and reads a long file list, and prints the peak memory of the client and the node.

    make bench BENCH=file_list ARGS=1048576

The list has one image. Its attachments do not exist, so it is submitted as with `--no-objects`.
"""

import json
import re
import sys
import tempfile
import time
from dataclasses import replace
from itertools import chain
from pathlib import Path

from lab_server import processor_seconds, single_server, write_faces

from facechain.client.base.api_tokens import ask_node
from facechain.client.base.attachment_download import download_list
from facechain.client.keys import read_key
from facechain.client.submitting.outbox.store import Outbox
from facechain.client.submitting.preparing.planning import read_request
from facechain.client.submitting.request import SubmitRequest
from facechain.client.submitting.submitter import Submitter
from facechain.consensus.base.hashing import sha256
from facechain.media.dataset.attachments import RecordedFile
from facechain.media.dataset.file_list import FileList, ListedFile, encode_list
from facechain.node.settings.config import publishing_key
from facechain.system.data_dir import DataDir


def attachment(number):
    return ListedFile(f"points/{number:08}.txt", sha256(b"%d" % number), 500, is_image=False)


def peak_megabytes(pid):
    return round(int(re.search(r"VmHWM:\s+(\d+)", Path(f"/proc/{pid}/status").read_text())[1]) * 1_024 / 1e6)


async def round_trip(client, lab, faces, count):
    key = read_key(lab.keys / f"{publishing_key(lab)}.pem")
    folder = read_request(SubmitRequest(images=faces, publish_folder=True), lambda *_: None)
    real = list(FileList.of(folder.file_list))
    folder = replace(folder, file_list=encode_list(chain(real, map(attachment, range(len(real), count)))))
    submitter = Submitter(client=client, outbox=Outbox.of(lab), open_key=lambda: key, timeout_seconds=600)
    receipt = await submitter.send(SubmitRequest(images=folder, author=key.public, upload=False, wait=1))
    last = attachment(count - 1).content
    assert await client.missing_attachments(receipt.batch, [last]) == {last.digest: 0}
    data = await download_list(client, receipt.batch, RecordedFile.of(folder.file_list))
    assert FileList.of(data).summary().files == count
    return len(data)


def main(count=2**20):
    with tempfile.TemporaryDirectory() as work, single_server(Path(work, "lab")) as node:
        lab, faces = DataDir(root=Path(work, "lab")), write_faces(Path(work, "faces"), 1, 32)
        size_bytes = ask_node(
            node.api, lab, lambda client: round_trip(client.persistent(), lab, faces, count)
        )
        memory = {"client_peak_mb": peak_megabytes("self"), "node_peak_mb": peak_megabytes(node.pid)}
        times = {
            "client_cpu_seconds": round(time.process_time()),
            "node_cpu_seconds": round(processor_seconds(node.pid)),
        }
    print(json.dumps({"bench": "file_list", "files": count, "bytes": size_bytes, **memory, **times}))


if __name__ == "__main__":
    main(*map(int, sys.argv[1:]))
