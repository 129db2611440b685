"""`facechain db` beside a process of another container that has the same process id."""

import subprocess
import sys
from pathlib import Path

from facechain.cli.testnet.process import clean_environment
from facechain.node.chain.active_chain import ActiveChain
from facechain.node.store.lmdb_store import LmdbStore
from support.chain import make_genesis

TWIN = """
import fcntl, os, sys
from facechain.cli.main import run
lock, *command = sys.argv[1:]
own = os.getpid()
ready, say = os.pipe()
ended, lives = os.pipe()
if not os.fork():
    held = os.open(lock, os.O_RDWR)
    fcntl.lockf(held, fcntl.LOCK_EX, 1, own)  # as LMDB does in a process that has this number elsewhere
    os.write(say, b"!")
    os.close(lives)
    os.read(ended, 1)
    os._exit(0)
os.read(ready, 1)
sys.exit(run(command))
"""


def test_a_process_with_the_same_id_elsewhere_keeps_no_tool_from_reading(tmp_path: Path) -> None:
    folder = tmp_path / "node" / "store"
    with LmdbStore.open(folder) as store:
        ActiveChain.open(store, make_genesis())
        for command in (["stats"], ["backup", "--out", str(tmp_path / "copy")]):
            words = [str(folder / "lock.mdb"), "db", *command, "--data-dir", str(tmp_path / "node")]
            done = subprocess.run(
                [sys.executable, "-c", TWIN, *words],
                env=clean_environment(),
                capture_output=True,
                text=True,
                check=False,
            )
            assert (done.returncode, done.stderr) == (0, ""), done.stderr
            assert "height" in done.stdout
    assert (tmp_path / "copy" / "store" / "data.mdb").exists()
