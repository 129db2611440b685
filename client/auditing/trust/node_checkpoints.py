"""Gets a node's checkpoints, with what shows whether they descend from the auditor's own.

A node sends all of that in one answer. If the answer has no proof of descent, block headers take its place.
`consensus.audit.chain_choice` decides what follows from it.
"""

from contextlib import suppress
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING

from facechain.client.base.errors import ClientError, NotFoundError, RefusedError
from facechain.client.base.node_requests import NodeBusy, NotANode
from facechain.consensus.audit.chain_choice import TrustAnchors, choose_checkpoint, other_branch
from facechain.consensus.audit.checkpoint_chain import CheckpointLink, SeenLink, check_links
from facechain.consensus.audit.light_client import BlockId, LightClient, TrustedStart
from facechain.consensus.audit.proof_file_format import MAX_EVIDENCE_BYTES, read_links
from facechain.consensus.audit.role_and_header_files import decode_frames
from facechain.consensus.audit.state_proof import HeaderProof, read_path
from facechain.consensus.base import merkle
from facechain.consensus.base.encoding import as_bytes, as_list, split_fixed, unpack
from facechain.consensus.base.errors import ConsensusError, ProofError
from facechain.consensus.block import HEADER_BYTES, Header, SealedHeader
from facechain.consensus.chain import context_headers
from facechain.consensus.params import Genesis, read_known_genesis
from facechain.consensus.state_transition import genesis_block

from .header_chain import PAGE_HEADERS

if TYPE_CHECKING:
    from facechain.client.base.low_level_client import NodeApi
    from facechain.consensus.audit.revocation import Reason


@dataclass(frozen=True, slots=True, kw_only=True)
class NodeCheckpoints:
    """A node's checkpoint chain, verified from its genesis, and the tip that the node claims."""

    genesis: Genesis
    tip: BlockId
    links: tuple[CheckpointLink, ...] = ()
    genesis_path: tuple[bytes, ...] = ()
    """The history path of block 0 under the last link."""
    descent: HeaderProof | None = None
    """The unverified proof of the block at the height of the auditor's checkpoint."""
    start: tuple[Header, ...] = ()
    """The unverified headers of block 1 and of the blocks just before the last link, if the node sent them."""


async def ask_checkpoints(node: NodeApi, height: int, genesis: Genesis | None) -> NodeCheckpoints:
    """Download a node's checkpoints, with the proof of its block at `height`. Invalid checkpoints count as none."""
    links: tuple[CheckpointLink, ...] = ()
    path: tuple[bytes, ...] = ()
    start: tuple[Header, ...] = ()
    descent = tip = None
    with suppress(NotFoundError, RefusedError, NodeBusy, NotANode, ConsensusError):
        answer = unpack(await node.checkpoint_descent(height), max_bytes=MAX_EVIDENCE_BYTES)
        fields = as_list(answer, "checkpoints", min_items=2, max_items=6)
        links, path = read_links(fields[0], least=0), read_path(fields[1], "genesis path")
        match fields[2:]:
            case [proof, bytes(encoded), bytes(header), bytes(packed)]:
                start = tuple(
                    map(
                        Header.decode,
                        split_fixed(packed, "headers", size=HEADER_BYTES, max_items=PAGE_HEADERS),
                    )
                )
                descent = None if proof is None else HeaderProof.decode(as_bytes(proof, "header proof"))
                genesis, sealed = genesis or read_known_genesis(encoded), SealedHeader.decode(header)
                tip = sealed.height, sealed.hash
    if tip is None:
        status = await node.status()
        tip = status.height, status.tip
    found = NodeCheckpoints(genesis=genesis or await node.genesis(), tip=tip)
    try:
        check_links(found.genesis, links)
    except ConsensusError:
        return found
    return replace(found, links=links, genesis_path=path, descent=descent, start=start)


async def compare_checkpoints(
    node: NodeApi, shown: NodeCheckpoints, own: TrustAnchors, *, headers_max: int
) -> tuple[SeenLink | None, Reason | None]:
    """Return the checkpoint that the auditor should remember, and a reason if the node's checkpoints conflict."""
    if own.seen is None or not shown.links or shown.links[-1].sealed.height <= own.seen.height:
        return choose_checkpoint(own, shown.genesis, shown.links)
    try:
        ancestor = await _ancestor(node, shown, own.seen.height, headers_max)
    except ConsensusError:
        text = (
            f"the node sent an invalid proof that its chain includes block {own.seen.height}, which you "
            "have seen as final"
        )
        return own.seen, replace(other_branch(own.seen), text=text)
    if ancestor is not None:
        return choose_checkpoint(own, shown.genesis, shown.links, [(own.seen.height, ancestor)])
    if (conflict := await tip_conflict(node, shown.tip, own)) is not None:
        return own.seen, conflict
    return choose_checkpoint(own, shown.genesis, shown.links)


async def _ancestor(node: NodeApi, shown: NodeCheckpoints, height: int, headers_max: int) -> bytes | None:
    """Return the hash of the block at `height` below the node's newest checkpoint, or None if nothing proves it.

    Raises ConsensusError if the node's proof or headers are false.
    """
    newest = shown.links[-1].sealed
    if (proof := shown.descent) is not None:
        proof.check()
        if (proof.anchor.hash, proof.header.height) != (newest.hash, height):
            raise ProofError("header proof", expected=f"one of block {height}", got="another")
        return proof.header.hash
    if newest.height - height > headers_max:
        return None
    child = newest.header
    while (count := min(child.height - height - 1, PAGE_HEADERS)) > 0:
        try:
            page = list(decode_frames(await node.header_proofs(child.height - count, count)))
        except NotFoundError:
            return None
        if len(page) != count:
            raise ProofError("headers", expected=count, got=len(page))
        for item in reversed(page):
            if (item.sealed.height, item.sealed.hash) != (child.height - 1, child.previous):
                raise ProofError("header", expected=child.previous.hex(), got=item.sealed.hash.hex())
            child = item.sealed.header
    return child.previous


async def tip_conflict(node: NodeApi, tip: BlockId, own: TrustAnchors) -> Reason | None:
    """Return a reason if the chain that ends at the node's `tip` lacks a block that the auditor knows as final.

    The node's word is enough here, because it can only count against the node.
    """
    if own.seen is None:
        return None
    if own.final_hash(tip[0]) is not None:
        return other_branch(own.seen) if own.conflicts_with([tip]) else None
    earlier = None if own.saved_headers is None else own.saved_headers.final
    height = earlier[0] if earlier is not None and own.is_ahead_of(tip[0]) else own.seen.height
    with suppress(NotFoundError):
        if height < tip[0] and own.conflicts_with([(height, (await node.block(height)).hash)]):
            return other_branch(own.seen)
    return None


async def start_at_checkpoint(node: NodeApi, shown: NodeCheckpoints, seen: SeenLink | None) -> LightClient:
    """Start a light client at the node's newest checkpoint, or at the genesis if that is not possible.

    A checkpoint above the auditor's own, `seen`, was not accepted, and is no start.
    """
    if shown.links and seen is not None and shown.links[-1].sealed.height <= seen.height:
        with suppress(ClientError, ConsensusError):
            start = await _trusted_start(node, shown)
            return LightClient.from_trusted(shown.genesis, start, start.sealed.hash)
    return LightClient.from_genesis(shown.genesis)


async def _trusted_start(node: NodeApi, shown: NodeCheckpoints) -> TrustedStart:
    """Return what a light client needs in order to start at the node's newest checkpoint."""
    link, zero = shown.links[-1], genesis_block(shown.genesis)[0]
    height = link.sealed.height
    lowest = max(0, height - context_headers(shown.genesis.params) + 1)
    if height == 1:
        first, ancestors = link.sealed.header, []
    elif shown.start:
        first, *ancestors = shown.start
    else:
        frames = await node.header_proofs(max(lowest, 1), height - max(lowest, 1))
        ancestors = [item.sealed.header for item in decode_frames(frames)]
        first = SealedHeader.decode(await node.sealed_header((await node.block(1)).hash)).header
    return TrustedStart(
        sealed=link.sealed,
        ancestors=(zero.header, *ancestors) if lowest == 0 else tuple(ancestors),
        sub_roots=link.sub_roots,
        first=first,
        # Blocks 0 and 1 are siblings in the history tree, so their Merkle paths differ only in the first hash.
        first_path=() if height == 1 else (merkle.leaf_hash(zero.hash), *shown.genesis_path[1:]),
    )
