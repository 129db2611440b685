"""Measure what the votes of three witnesses add to a store and to a node's start, and scale that to a year of load.

    PYTHONPATH=tests .venv/bin/python tests/simulation/year_of_votes.py [CHECKPOINTS]

Two chains have the same number of blocks. One has a checkpoint for every fourth block, and the other has no votes.
"""

import json
import sys
import tempfile
import time
from pathlib import Path

from facechain.client.base.checkpoint_status import LOADED_BLOCKS_BETWEEN
from facechain.consensus.enums_and_permissions import Kind
from facechain.consensus.payloads import Checkpoint
from facechain.consensus.statement import sign_statement
from facechain.node.chain.active_chain import ActiveChain
from facechain.node.maintenance.stats import read_stats
from facechain.node.proofs.checkpoint_chain import LinkProver
from facechain.node.store.lmdb_store import LmdbStore
from support.chain import keys, make_genesis
from support.long_chain import LongChain
from support.whole_steps import accept_block

ADMINISTRATORS = keys(3, start=190)
GENESIS = make_genesis(administrators=ADMINISTRATORS, quorum=2)
CHECKPOINTS_A_YEAR = 365 * 1_440 // LOADED_BLOCKS_BETWEEN


def votes_for_tip(line):
    vote = Checkpoint(height=line.tip.header.height, block_hash=line.tip.hash)
    fields = {"payload": vote, "kind": Kind.CHECKPOINT, "claimed_time_ms": line.tip.header.time_ms}
    return [
        sign_statement(key, GENESIS.network_id, sequence=line.next_sequence(key.public), **fields)
        for key in ADMINISTRATORS
    ]


def least_seconds(action):
    def once():
        begun = time.process_time()
        action()
        return time.process_time() - begun

    return min(once() for _ in range(7))


def measure(folder, checkpoints, *, has_votes):
    line, sent = LongChain(GENESIS), 0
    with LmdbStore.open(folder) as store:
        chain = ActiveChain.open(store, GENESIS)
        for height in range(1, checkpoints * LOADED_BLOCKS_BETWEEN + 1):
            block = line.mine(
                votes_for_tip(line) if has_votes and height % LOADED_BLOCKS_BETWEEN == 0 else ()
            )
            accept_block(chain, block, now_ms=block.header.time_ms)
            sent += len(block.body.encode())
        start = least_seconds(lambda: ActiveChain.open(store, GENESIS))
        with chain.snapshot() as reader:
            first_proof = least_seconds(lambda: LinkProver().reach(reader))
    stored = read_stats(folder).used_bytes
    return {"chain_mb": sent / 1e6, "store_mb": stored / 1e6, "start_s": start, "first_proof_s": first_proof}


def main():
    checkpoints = int(sys.argv[1]) if sys.argv[1:] else 1_000
    with tempfile.TemporaryDirectory() as folder:
        plain, voted = (
            measure(Path(folder, str(flag)), checkpoints, has_votes=flag) for flag in (False, True)
        )
    added = {name: voted[name] - plain[name] for name in plain}
    # A start reads only the newest votes, so its difference is not scaled.
    year = {
        name: value * CHECKPOINTS_A_YEAR / checkpoints for name, value in added.items() if name != "start_s"
    }
    sys.stdout.write(json.dumps({"checkpoints": checkpoints, "added": added, "added_in_a_year": year}) + "\n")


if __name__ == "__main__":
    main()
