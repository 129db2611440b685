"""Builds the JSON for the node's status, its peers and the network's genesis.

If the newest block is too old, the status also names the likely cause, for `node status` and `doctor`.
"""

import json
from dataclasses import asdict
from typing import Final

from facechain.consensus.base.display import duration_text
from facechain.consensus.base.steps import Step
from facechain.consensus.params import Genesis
from facechain.consensus.proof_of_work import block_work
from facechain.node.api.base.chain_snapshot import ChainSnapshot
from facechain.node.api.base.image_file_storage import ImageFileStore
from facechain.node.api.base.image_not_found_response import has_waiting_batches
from facechain.node.api.base.node_interface import NodePort, PeerInfo, RuntimeStatus, StoreFailure
from facechain.node.base.clock_health import ClockTrouble
from facechain.node.base.role_advice import mining_role_advice
from facechain.node.chain.reorg_watch import ReorgAlarm, ReorgWatch
from facechain.node.mining.catch_up import WAITING
from facechain.node.repair_advice import ADD_PEER, DOCTOR, absent_peers, lost_blocks
from facechain.node.settings.genesis_file import GenesisDocument

from .blocks import JsonObject
from .equivocations import counts_view
from .image_registrations import checkpoint_view
from .upgrades import live_upgrade

STALE_INTERVALS: Final = 10
"""A tip is stale after this many block intervals. By chance, one unpaced block in 22,000 takes that long."""
STALE_MS_MIN: Final = 60_000
HARD_INTERVALS: Final = 3
"""The difficulty is named as the cause if the expected search takes more than this many block intervals."""
PLAIN_HASHES_PER_SECOND: Final = 1e6
"""The approximate speed of one core with `hashlib`, assumed by a node that has not measured its own."""


def genesis_view(genesis: Genesis) -> JsonObject:
    """Return the genesis as JSON, in the format of `genesis.json`."""
    return dict(json.loads(GenesisDocument.of(genesis).encode()))


def peer_view(peer: PeerInfo) -> JsonObject:
    """Return the JSON for one connected peer."""
    return asdict(peer) | {
        "node_key": peer.node_key.hex(),
        "connected_seconds": round(peer.connected_seconds, 3),
    }


def live_status(node: NodePort) -> JsonObject:
    """Return the fields of a node's status that are kept in memory, such as its height and number of peers, as JSON.

    Call this on the event loop's thread.
    """
    status, tree = node.status(), node.chain.tree
    return {
        "network_id": node.chain.network_id.hex(),
        "name": node.chain.genesis.name,
        "version": status.version,
        "protocol_draft": node.chain.genesis.draft,
        "node_key": status.node_key.hex(),
        "chainwork": f"{tree.tip.chainwork:x}",
        "best_header_height": tree.best_header.height,
        "best_known_height": status.best_known_height,
        "reported_height": reported_height(node),
        "syncing": status.syncing,
        "catching_up": status.catching_up,
        "progress": status.progress,
        "blocks_per_second": status.blocks_per_second,
        "eta_seconds": status.eta_seconds,
        "sync": sync_view(status),
        "relay": asdict(status.relay),
        "peers": len(node.peers()),
        "pruned_below": node.chain.pruned_below,
        "data_sets": None if status.data_sets is None else asdict(status.data_sets),
        "missing_files": None if status.missing_files is None else asdict(status.missing_files),
        "mempool": {"statements": len(node.pool), "bytes": node.pool.size_bytes},
        "batches_waiting": has_waiting_batches(node),
        "mining": status.mining,
        "sole_producer": status.sole_producer,
        "mined_recent_blocks": status.mined_recent_blocks,
        "recent_peers": status.recent_peers,
        "witness": status.witness,
        "hash_rate": status.hash_rate,
        "mining_waits": {"reason": WAITING, "cure": waiting_advice(node, status)}
        if status.mining_waits
        else None,
        "mining_paused": _mining_paused_view(status),
        "lost_final_blocks": lost_blocks_view(node, status),
        "mining_failure": status.mining_failure,
        "uptime_seconds": round(status.uptime_seconds, 3),
        "height": tree.tip.height,
        "tip": tree.tip.hash.hex(),
        "tip_time_ms": tree.tip.time_ms,
        "stale_tip": stale_tip_view(node, status),
        "now_ms": node.now_ms(),
        **live_upgrade(node.chain),
        "store": store_view(node.store_trouble()),
        "clock": clock_view(node.clock_trouble()),
        "reorganisations": reorg_view(node.reorgs),
        "equivocations": counts_view(node.equivocations),
    }


def _mining_paused_view(status: RuntimeStatus) -> JsonObject | None:
    """Return the reason and the advice if the mining key does not have the producer role, and otherwise None."""
    if (key := status.mining_key_without_role) is None:
        return None
    return {"reason": f"key {key.hex()} does not have the producer role", "cure": mining_role_advice(key)}


def lost_blocks_view(node: NodePort, status: RuntimeStatus) -> JsonObject | None:
    """Return the JSON for the newest final block that the store has lost, with the remedy, or None."""
    if (lost := status.lost_final_block) is None:
        return None
    return {
        "height": lost.height,
        "replaced": lost.is_replaced,
        "reason": lost.describe_loss(),
        "cure": waiting_advice(node, status),
    }


def images_view(objects: ImageFileStore | None) -> JsonObject | None:
    """Return the number and size of the stored images as JSON, or None if this node stores no images."""
    if objects is None:
        return None
    return {"held": objects.count, "fetched": objects.fetched_count, "bytes": objects.size_bytes}


def uploads_view(objects: ImageFileStore | None) -> JsonObject | None:
    """Return the limits and usage of upload space as JSON, or None if this node stores no images."""
    if objects is None:
        return None
    space, remote = objects.space(), objects.files.remote
    return {
        "bytes": space.used_bytes,
        "quota_bytes": space.quota_bytes,
        "capacity_bytes": space.capacity_bytes,
        "max_file_bytes": objects.max_file_bytes,
        "nearly_full": space.is_nearly_full,
        "available": remote is None or remote.bucket.is_available,
        "bucket": None if remote is None else asdict(remote.health()),
    }


def sync_view(status: RuntimeStatus) -> JsonObject:
    """Return the JSON for how far this node is behind the best chain that it can download."""
    return {
        "syncing": status.syncing,
        "headers": status.best_known_height,
        "headers_checked": status.headers_checked,
        "bodies_missing": status.bodies_missing,
        "behind_by": status.behind_by,
        "progress": status.progress,
        "blocks_per_second": status.blocks_per_second,
        "eta_seconds": status.eta_seconds,
    }


def store_view(store_error: StoreFailure | None) -> JsonObject:
    """Return the JSON for the store's health: `ok`, or `failing` with the reason and start time."""
    if store_error is None:
        return {"state": "ok", "reason": None, "since_ms": None}
    return {"state": "failing", "reason": store_error.reason, "since_ms": store_error.since_ms}


def clock_view(trouble: ClockTrouble | None) -> JsonObject:
    """Return the JSON for the clock's health: `ok`, or `wrong` with the reason and the advice."""
    if trouble is None:
        return {"state": "ok", "reason": None, "cure": None}
    return {"state": "wrong", "reason": trouble.reason, "cure": trouble.advice}


def reorg_view(watch: ReorgWatch) -> JsonObject:
    """Return the JSON for the number and depth of reorganisations since the node started, and the latest alarm."""
    alarm = watch.alarm
    return {**asdict(watch.counts), "alarm": None if alarm is None else alarm_view(alarm)}


def alarm_view(alarm: ReorgAlarm) -> JsonObject:
    """Return the JSON for an alarm about a competing chain.

    The node raises one when it replaces unusually many of its blocks, or refuses to switch to a chain that
    has more work.
    """
    return {
        "reason": alarm.reason,
        "at_ms": alarm.at_ms,
        "depth": alarm.depth,
        "fork_height": alarm.fork_height,
        "left": alarm.left.hex(),
        "right": alarm.right.hex(),
    }


def stored_status(snapshot: ChainSnapshot) -> JsonObject:
    """Return the fields of the node status that are read from the store: the latest checkpoint."""
    return {"checkpoint": checkpoint_view(snapshot)}


def stale_tip_view(node: NodePort, status: RuntimeStatus) -> JsonObject | None:
    """Return the `reason` and the `cure` for a stale tip as JSON, or None if the tip is recent."""
    params = node.chain.params
    age_ms = node.now_ms() - node.chain.tree.tip.time_ms
    intervals = STALE_INTERVALS + params.producer_window  # a producer may have to wait out the window
    if age_ms <= max(params.heartbeat_ms + intervals * params.spacing_ms, STALE_MS_MIN):
        return None
    cause, advice = _own_fault(node, status) or _mining_fault(node, status)
    return {"reason": f"the newest block is {duration_text(age_ms / 1_000)} old: {cause}", "cure": advice}


def reported_height(node: NodePort) -> int | None:
    """Return the greatest height above this node's tip that a peer reports, or None if there is none.

    A peer can report anything, so use this only to word a message. Peers on a refused branch do not count.
    """
    height = max((peer.height for peer in node.peers() if not peer.split), default=0)
    return height if height > node.chain.tree.tip.height else None


def _undelivered_blocks(node: NodePort, status: RuntimeStatus) -> tuple[str, str] | None:
    """Return the cause and the remedy if a peer reports more blocks, but none have arrived lately."""
    if (height := reported_height(node)) is None or status.blocks_per_second:
        return None
    cause, own = (
        f"a peer reports height {height}, but its blocks are not arriving",
        node.chain.tree.tip.height,
    )
    if all(peer.pruned_below > own + 1 for peer in node.peers() if peer.height > own):
        return f"{cause}, because it has pruned them", "add an archive node as a peer"
    return cause, Step(
        "if this node's height does not rise, check that the network path to the peer passes large packets (a VPN may "
        "need a smaller MTU), or add an archive node with ",
        ADD_PEER,
    )


def waiting_advice(node: NodePort, status: RuntimeStatus) -> Step:
    """Return the one plan for a node that waits for its lost final blocks, or else for its peers. It names no path."""
    if (lost := status.lost_final_block) is None:
        return absent_peers(None)
    return lost_blocks(None, is_empty=not node.chain.tree.tip.height, is_replaced=lost.is_replaced)


def _own_fault(node: NodePort, status: RuntimeStatus) -> tuple[str, str] | None:
    """Return what keeps this node from following the chain, with the remedy, or None if nothing does."""
    if node.store_trouble() is not None:
        return "this node cannot store blocks", "free some disk space"
    if (clock := node.clock_trouble()) is not None:
        return "a clock seems wrong", clock.advice
    if status.lost_final_block is not None:
        return "this node has lost final blocks", waiting_advice(node, status)
    if status.syncing and (undelivered := _undelivered_blocks(node, status)):
        return f"this node is still catching up; {undelivered[0]}", undelivered[1]
    if status.syncing:
        return "this node is still catching up", "if its height does not rise, add an archive node as a peer"
    if not status.mining and any(peer.split for peer in node.peers()):
        return (
            "a peer is on another branch, which this node refuses",
            Step("see the 'fork' check in ", DOCTOR),
        )
    if not status.mining and not node.peers():
        return "this node has no peers and is not mining", Step("add a peer with ", ADD_PEER)
    return None


def _mining_fault(node: NodePort, status: RuntimeStatus) -> tuple[str, str]:
    """Return the likely reason why no producer finds a block, with the remedy."""
    undelivered = _undelivered_blocks(node, status)
    if status.mining_waits and undelivered:
        return f"this node's miner is waiting for a peer; {undelivered[0]}", undelivered[1]
    if status.mining_waits:
        return "this node's miner is waiting for a peer", waiting_advice(node, status)
    if status.mining and not status.may_mine:
        return (
            "this node's key is not allowed to sign the next block",
            "if the key does not have the producer role, run the command shown in the node's log, or start another miner",
        )
    if undelivered:
        return undelivered
    tree = node.chain.tree
    seconds = block_work(tree.context(tree.tip).bits) / (status.hash_rate or PLAIN_HASHES_PER_SECOND)
    if 1_000 * seconds > HARD_INTERVALS * node.chain.params.spacing_ms:
        miner = "this node" if status.hash_rate else "a single unaccelerated core"
        return (
            f"the difficulty is so high that {miner} needs about {duration_text(seconds)} for a block",
            "bring the fastest miner back, or install the 'mining' extra on a miner and raise mining_workers",
        )
    if status.mining:
        return (
            "this node is mining, but has not found a block yet",
            "if the node still does not find one, see node.log",
        )
    return (
        "no connected node seems to be mining",
        "start a miner's node with --mine, or add a mining node as a peer",
    )
