"""Brings a user's file of block headers up to a node's chain, for `facechain headers sync`."""

import logging
import time
from typing import TYPE_CHECKING

from .header_chain import HeaderChain, check_network, read_headers
from .untrusted_chain import refuse_conflict

if TYPE_CHECKING:
    from collections.abc import Callable
    from pathlib import Path

    from facechain.client.base.low_level_client import NodeApi
    from facechain.system.data_dir import DataDir

_log = logging.getLogger(__name__)


async def sync_headers(
    node: NodeApi,
    path: Path,
    *,
    trusted: bytes | None,
    progress: Callable[[int], None],
    data_dir: DataDir | None = None,
    on_warning: Callable[[str], object] = _log.warning,
) -> HeaderChain:
    """Download a node's new block headers into the file `path`, which is created if it does not exist.

    `trusted` is the required network id, if any. `progress` is called with the height reached. The checkpoint
    in the trust store of `data_dir` is brought up to date first, and headers that conflict with it are dropped.

    Raises:
        NoTrustAnchor: the node's chain conflicts with that checkpoint. The file is not changed.
    """
    from facechain.consensus.audit.chain_choice import TrustAnchors, choose_checkpoint
    from facechain.system.files.atomic_write import write_durably

    from .cut_off import cut_off_warning
    from .node_checkpoints import ask_checkpoints
    from .trust_store import TrustStore

    if path.exists():
        chain = read_headers(path, trusted)
    else:
        chain = HeaderChain(await node.genesis())
        check_network(chain, trusted, node.api)
    genesis = chain.client.genesis
    if data_dir is None:
        seen, _ = choose_checkpoint(TrustAnchors(), genesis, (await ask_checkpoints(node, 0, genesis)).links)
    else:
        store = TrustStore(data_dir.audits, genesis.network_id)
        own = await store.follow(node, None)
        refuse_conflict(own)
        seen = own.seen
        if (warning := await cut_off_warning(node, store)) is not None:
            on_warning(warning)
    if seen is not None:
        if chain.client.hash_at(seen.height) not in {None, seen.block_hash}:
            on_warning(
                f"dropped a branch from {path} because it conflicts with the checkpoint at block {seen.height}"
            )
        chain.client.obey_checkpoint(seen.height, seen.block_hash)
    await chain.follow(node, now_ms=time.time_ns() // 1_000_000, progress=progress)
    write_durably(path, chain.encode())
    return chain
