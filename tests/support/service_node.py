"""A real node that mines alone, on a port that outlasts its restarts, and the arguments of a marking client for it."""

import time
from pathlib import Path
from typing import Any

from facechain.consensus.params import Retarget
from facechain.consensus.upgrade import SECOND_VERSION
from facechain.node.api.auth.token_file import load_or_create_token
from facechain.node.keys.keystore import Keystore
from facechain.node.settings.genesis_file import GenesisDocument, write_document
from facechain.system.data_dir import DataDir
from support.chain import PRODUCER, SUBMITTER, make_genesis
from support.marking import signer_files
from support.node_processes import NodeProcess, WarmNodeProcess
from support.ports import free_ports


def service_node(folder: Path, *, spacing_ms: int) -> tuple[NodeProcess, dict[str, Any]]:
    """Return a node that is not started yet. It mines a statement at once, and an empty block about every `spacing_ms`."""
    genesis = make_genesis(
        time_ms=time.time_ns() // 1_000_000,
        version=SECOND_VERSION,
        retarget=Retarget.FIXED,
        fixed_digits=1,
        spacing_ms=spacing_ms,
        heartbeat_ms=spacing_ms * 9 // 10,
    )
    write_document(folder / "genesis.json", GenesisDocument.of(genesis))
    layout = DataDir(root=folder / "node").create()
    Keystore(layout.keys).add("producer", PRODUCER, None)
    api = f"127.0.0.1:{free_ports(1)[0]}"
    node = WarmNodeProcess(
        layout.root, folder / "genesis.json", "--api", api, "--mine", "--mining-key", "producer"
    )
    return node, {
        "address": f"http://{api}",
        "key": SUBMITTER,
        "token": load_or_create_token(layout.api_token_file),
        "data_dir": folder / "service",
        **signer_files(folder),
    }
