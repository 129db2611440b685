"""Builds the response for an image that is not found on the chain.

"Not found" means little from a node that is behind, isolated or pruned, so the response describes the state
of this node. `consensus.audit.not_found_reliability` decides what can be concluded from it.
"""

from dataclasses import replace
from typing import Final

from facechain.consensus.audit.evidence_verification import Subject
from facechain.consensus.audit.judgement import Judgement, TrustAnchors, judge
from facechain.consensus.audit.not_found_reliability import Search

from .chain_snapshot import ChainSnapshot
from .error_responses import ApiProblem
from .node_interface import NodePort

THIS_NODE: Final = "this node"


def search_of(node: NodePort) -> Search:
    """Describe how up to date this node is, so that a client can judge an answer of "image not found".

    The description includes the node's chain height, its number of peers and any problem with its clock. Call
    this on the event loop.
    """
    chain, clock, status = node.chain, node.clock_trouble(), node.status()
    return Search(
        asked=THIS_NODE,
        network_name=chain.genesis.name,
        network_id=chain.network_id,
        height=chain.tree.tip.height,
        time_ms=chain.tree.tip.time_ms,
        now_ms=node.now_ms(),
        peers=len(node.peers()),
        is_sole_producer=status.sole_producer,
        syncing=status.catching_up,
        pruned_below=chain.pruned_below,
        clock_trouble="" if clock is None else clock.reason,
        has_waiting=has_waiting_batches(node),
    )


def has_waiting_batches(node: NodePort) -> bool:
    """Return whether any batch waits for a block at this node."""
    return any(statement.header.batch is not None for statement in node.pool)


def search_in(snapshot: ChainSnapshot, search: Search | None) -> Search | None:
    """Return `search`, which describes how up to date this node is, with the height and time of the tip of `snapshot`.

    The description accompanies an answer of "image not found". Returns None if `search` is None.
    """
    return (
        None
        if search is None
        else replace(search, height=snapshot.height, time_ms=snapshot.tip.header.time_ms)
    )


def judge_missing(snapshot: ChainSnapshot, search: Search | None) -> Judgement:
    """Return the verdict for an image that is not on the chain: "not found" or "inconclusive".

    `search` describes this node's state, such as its height and peers, which decides between the two.
    """
    return judge((), Subject(), TrustAnchors(), search=search_in(snapshot, search))


def not_registered(snapshot: ChainSnapshot, digest: bytes, search: Search | None) -> ApiProblem:
    """Return the 404 `not-registered` error for a hash that is not on the chain."""
    judgement = judge_missing(snapshot, search)
    return ApiProblem(
        404,
        "not-registered",
        judgement.headline,
        expected="the hash of a registered image",
        got=digest.hex(),
        more={
            "result": judgement.result.value,
            "reasons": [reason.text for reason in judgement.reasons],
            "searched": None if judgement.search is None else judgement.search.facts(),
        },
    )
