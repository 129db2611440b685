"""Builds the data directory of a node after many rounds of a producer, ten minutes apart and ending now.

One round of the real `facechain produce` on a throwaway network gives the stages, which all rounds copy. Their images
do not exist, as after `--no-objects`, and there are no empty blocks between them.

Run: PYTHONPATH=tests python tests/bench/year_chain.py FOLDER ROUNDS
"""

import json
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from typing import Final

from facechain.cli.testnet.process import clean_environment, facechain_command
from facechain.consensus.enums_and_permissions import Kind, StageType
from facechain.consensus.params import Retarget
from facechain.consensus.payloads import Stage
from facechain.node.index.chain_index import ChainReader
from facechain.node.index.erasure_requests import ErasureIndex
from facechain.node.keys.keystore import Keystore
from facechain.node.settings.genesis_file import GenesisDocument, write_document
from facechain.node.store.lmdb_store import LmdbStore
from facechain.system.data_dir import DataDir
from support.api_thread import ApiThread
from support.chain import ADMIN, PRODUCER, SUBMITTER, make_genesis
from support.producer_rounds import RoundTemplate, write_rounds

IMAGES: Final = 24
ROUND_MS: Final = 600_000
PRODUCE: Final = (
    *("produce", "--generator", "portraits", "--title", "Test people", "--no-objects"),
    *("--count", str(IMAGES), "--key", "lab"),
)


def add_keys(layout: DataDir) -> None:
    for name, key in (("lab", SUBMITTER), ("miner", PRODUCER), ("admin", ADMIN)):
        Keystore(layout.keys).add(name, key, None)


def real_round() -> RoundTemplate:
    """Run `produce` once, and return the stages that it signed."""
    with tempfile.TemporaryDirectory() as folder, ApiThread(make_genesis(version=3)) as node:
        add_keys(DataDir(root=Path(folder)).create())
        subprocess.run(
            facechain_command(*PRODUCE, "--out", f"{folder}/batch", "--data-dir", folder, "--api", node.url),
            env=clean_environment() | {"FACECHAIN_API_TOKEN": node.token},
            stdout=subprocess.DEVNULL,
            check=True,
        )
        signed = [Stage.decode(item.payload) for item in node.waiting() if item.kind is Kind.STAGE]
    stages = {StageType(stage.stage_type).label: stage for stage in signed}
    return RoundTemplate(**stages, images=IMAGES, side=128)


def build(folder: Path, rounds: int) -> None:
    """Create the data directory `folder`. Its keys are `lab`, `miner` and `admin`."""
    template, layout = real_round(), DataDir(root=folder).create()
    genesis = make_genesis(
        version=3,
        time_ms=time.time_ns() // 1_000_000 - (rounds + 1) * ROUND_MS,
        spacing_ms=ROUND_MS,
        heartbeat_ms=ROUND_MS - 1,
        retarget=Retarget.FIXED,
        fixed_digits=1,
    )
    add_keys(layout)
    with LmdbStore.open(layout.store) as store:
        write_rounds(store, genesis, rounds, template)
        erasures = ErasureIndex()  # a running node keeps this file up to date
        erasures.keep_in(layout.erasures)
        with store.read() as reader:
            erasures.since(ChainReader(reader), 0)
    write_document(
        layout.genesis_file, GenesisDocument.of(genesis)
    )  # last, so that it marks a finished chain


if __name__ == "__main__":
    build(Path(sys.argv[1]), int(sys.argv[2]))
    print(json.dumps({"bench": "year-chain", "cpu_seconds": round(time.process_time())}))
