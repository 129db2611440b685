"""Notices that the newest block is too old, and names the likely cause for `node status` and `doctor`."""

from typing import Final

from facechain.consensus.base.display import duration_text
from facechain.consensus.base.steps import Step
from facechain.consensus.proof_of_work import block_work
from facechain.node.api.base.node_interface import NodePort, RuntimeStatus
from facechain.node.repair_advice import ADD_PEER, DOCTOR, absent_peers, lost_blocks

from .blocks import JsonObject

STALE_INTERVALS: Final = 10
"""A tip is stale after this many block intervals. By chance, one unpaced block in 22,000 takes that long."""
STALE_MS_MIN: Final = 60_000
HARD_INTERVALS: Final = 3
"""The difficulty is named as the cause if the expected search takes more than this many block intervals."""
PLAIN_HASHES_PER_SECOND: Final = 1e6
"""The approximate speed of one core with `hashlib`, assumed by a node that has not measured its own."""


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
