"""Runs a node as a process: shuts it down on SIGTERM and SIGINT, and reopens its log on SIGHUP.

While the node accepts connections, `node.json` in the data directory holds its process id, addresses and
network. systemd is told that the node is ready once that file is written.
"""

import asyncio
import contextlib
import gc
import json
import logging
import os
import signal
from functools import partial
from pathlib import Path

from facechain.consensus.params import Genesis
from facechain.node.api.base.marking_interface import MarkingPort
from facechain.node.api.base.node_interface import Registrar, WitnessPort
from facechain.node.base.connection_garbage import CONNECTION_GARBAGE
from facechain.node.base.interpreter_tuning import tune_interpreter
from facechain.node.base.malloc_tuning import tune_malloc
from facechain.node.base.open_file_limit import raise_limit
from facechain.node.settings.config import NodeConfig
from facechain.node.settings.last_start import note_start
from facechain.system.files.atomic_write import Durability, write_file
from facechain.system.signals import call_on_signals, posix_signal
from facechain.system.systemd import notify_ready

from .node_logs import reopen_log_files
from .service import ListenAddresses, Node, NodeKeys

RUN_FILE = "node.json"

_log = logging.getLogger(__name__)


def run_node(
    config: NodeConfig,
    genesis: Genesis,
    keys: NodeKeys,
    *,
    register: Registrar | None = None,
    marking: MarkingPort | None = None,
    witness: WitnessPort | None = None,
) -> None:
    """Run a node until SIGTERM or SIGINT; arguments and errors are those of `Node.open` and `Node.run`."""
    tune_malloc()
    raise_limit()
    tune_interpreter()
    # The log can also be rotated while a large store is being opened.
    signal.signal(posix_signal("SIGHUP"), lambda *_: reopen_log_files())
    with Node.open(config, genesis, keys, register=register, marking=marking, witness=witness) as node:
        gc.freeze()  # modules and stored headers stay, so collections need not scan them
        asyncio.run(_serve(node))


async def _serve(node: Node) -> None:
    stop = asyncio.Event()
    loop = asyncio.get_running_loop()
    call_on_signals((signal.SIGTERM, signal.SIGINT), stop.set)
    call_on_signals([posix_signal("SIGHUP")], reopen_log_files)
    path = node.config.data_dir / RUN_FILE
    started: asyncio.Future[ListenAddresses] = loop.create_future()
    started.add_done_callback(partial(_announce_start, path, node))
    collecting = asyncio.create_task(CONNECTION_GARBAGE.run(), name="connection garbage")
    try:
        await node.run(stop, started)
    finally:
        collecting.cancel()
        started.cancel()
        with contextlib.suppress(FileNotFoundError):
            path.unlink()


def _announce_start(path: Path, node: Node, started: asyncio.Future[ListenAddresses]) -> None:
    if started.cancelled():
        return
    addresses = started.result()
    text = json.dumps(
        {
            "pid": os.getpid(),
            "peer": str(addresses.peer),
            "api": str(addresses.api),
            "network_id": node.chain.network_id.hex(),
        }
    )
    try:
        note_start(
            node.config.layout,
            str(addresses.api),
            has_peers=bool(node.config.peers),
            public_url=node.config.public_url,
        )
    except OSError as error:
        _log.warning("cannot write to %s: %s", node.config.layout.last_start_file, error.strerror)
    try:
        write_file(path, f"{text}\n".encode(), durability=Durability.NONE)
    except OSError as error:
        _log.error("cannot write to %s: %s; free up disk space", path, error.strerror)
    notify_ready()
