"""A blocking client in a forked worker fails at once or works, and never disturbs the parent's."""

import subprocess
import sys

import pytest

from support.marking import signer_files
from support.pictures import make_picture

# The program runs in an interpreter of its own, because a child that exits normally would end the test session too.
PROGRAM = """
import gc, os, signal, sys
from pathlib import Path
from facechain.client import LedgerKey, MarkingClient, NodeClient
from facechain.client.batch import decode_and_hash

url, token, network = sys.argv[1:]
node = NodeClient(url, token=token, network=network).open()
marking = MarkingClient(
    url, key=LedgerKey.from_seed(bytes(32)), certificate="chain.pem", certificate_key="signer.pem", data_dir="marks"
).open()
node.audit(Path("face.png"))
scratch, events = node._client._scratch, node.events()
next(events)

locks = (marking._lock, decode_and_hash._LARGE_IMAGE)  # as if other threads were using them
for lock in locks:
    lock.acquire()
if not (child := os.fork()):
    signal.alarm(60)
    for call in (node.status, marking.backlog):
        try:
            call()
        except RuntimeError as error:
            print("open()" in str(error))
    with node, marking, decode_and_hash._LARGE_IMAGE:
        print(node.audit(Path("face.png")).result, marking.backlog())
        try:
            next(events)
        except RuntimeError as error:
            print("forked" in str(error))
    gc.collect()
    sys.exit(0)
for lock in locks:
    lock.release()
print(os.waitpid(child, 0)[1], scratch.exists(), node.status().height, marking.backlog())
"""


def test_inherited_client_works_once_the_child_opens_it_again(image_node, tmp_path, monkeypatch):
    pytest.importorskip("c2pa")
    monkeypatch.delenv("FACECHAIN_DATA_DIR", raising=False)
    signer_files(tmp_path)
    (tmp_path / "face.png").write_bytes(make_picture(1).data)
    arguments = [image_node.url, image_node.token, image_node.genesis.network_id.hex()]
    done = subprocess.run(
        [sys.executable, "-u", "-c", PROGRAM, *arguments],
        cwd=tmp_path,
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.stdout.splitlines() == ["True", "True", "not-found 0", "True", "0 True 0 0"], done.stderr


FORK_DURING_A_WRITE = """
import os, signal, sys, threading
from pathlib import Path
from facechain.client.marking.queue import ImageQueue

folder, writing, forking = Path(sys.argv[1]), threading.Event(), threading.Event()
queue = ImageQueue.open(folder)

def write():
    with queue.transaction():
        writing.set()
        forking.wait()

threading.Thread(target=write).start()
writing.wait()
os.register_at_fork(before=forking.set)
if not (child := os.fork()):
    signal.alarm(30)
    os._exit(ImageQueue.open(folder).count())
print(os.waitpid(child, 0)[1], queue.count())
"""


def test_a_child_can_open_the_queue_although_it_was_forked_during_a_write(tmp_path):
    command = [sys.executable, "-c", FORK_DURING_A_WRITE, tmp_path / "outbox/marking/key"]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.stdout.split() == ["0", "0"], done.stderr
