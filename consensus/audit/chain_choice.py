"""Decides whether valid evidence comes from the chain that an auditor follows.

An auditor chooses a chain as a node does. The checkpoint that it remembers comes first, and work decides only
above that block. Every audit, online or offline, calls :func:`place_evidence`. An online audit first calls
:func:`choose_checkpoint` with the node's checkpoints.

Evidence from another branch is never called invalid, because an honest node can have been on that branch.

Source: ``docs/protocol.md``, section "An auditor's chain".
"""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from enum import StrEnum
from typing import Final, Protocol

from facechain.consensus.base.errors import ProofError
from facechain.consensus.block import Header, SealedHeader
from facechain.consensus.params import Genesis, read_known_genesis

from .checkpoint_chain import CheckpointLink, SeenLink
from .light_client import BlockId, LightClient
from .revocation import Cause, Reason, Severity

_NEW_PROOF: Final = (
    "get a new proof from an up-to-date node with `facechain audit --proof FILE` or `facechain fetch`"
)


class TrustAnchorKind(StrEnum):
    """How an auditor knows that a proof comes from the real chain.

    The proof's newest block is on the auditor's own node (BLOCK), is among the headers that the auditor has
    verified (HEADERS), or was signed as final by the network's administrators (LINKS).
    """

    BLOCK = "block"
    HEADERS = "headers"
    LINKS = "links"


@dataclass(frozen=True, slots=True, kw_only=True)
class NodeChain:
    """What an online check has found out about the chain of the node that it asks."""

    height: int
    tip: bytes
    conflict: Reason | None = None
    """Set if that chain conflicts with the auditor's checkpoint. None of the node's evidence counts then."""
    postponed: Reason | None = None
    """Set if the auditor's headers end below that chain's tip only because the next one is dated in the future."""


@dataclass(frozen=True, slots=True, kw_only=True)
class TrustAnchors:
    """What an auditor already trusts about the real chain, such as the network id or its own block headers.

    These must be obtained independently of the proof being checked. Without any, no image counts as verified.
    """

    network_id: bytes | None = None
    """Id of the network that the auditor trusts. It determines whose signatures can declare a block final."""
    headers: LightClient | None = None
    """A light client with block headers that the auditor has verified itself."""
    seen: SeenLink | None = None
    """The newest checkpoint of the trusted network that the auditor has verified so far."""
    block: bytes | None = None
    """Hash of a block that the auditor's own full node has on its chain."""
    saved_headers: LightClient | None = None
    """The headers in the trust store. They are also in `headers`, unless the user has named a file of others."""
    saved_files: str = "this network's files in the audits/ folder of your data directory"
    """The trust store's files, as a message names them."""
    node: NodeChain | None = None
    """The chain of the node that has just sent the evidence. None in an offline check."""

    def final_hash(self, height: int) -> bytes | None:
        """Return the hash of the block that the auditor knows as final at this height, if it knows one."""
        if self.seen is None or height > self.seen.height:
            return None
        if height == self.seen.height:
            return self.seen.block_hash
        for headers in filter(None, (self.saved_headers, self.headers)):
            has_checkpoint = headers.hash_at(self.seen.height) == self.seen.block_hash
            is_below_earlier = headers.final is not None and height <= headers.final[0]
            if (has_checkpoint or is_below_earlier) and (found := headers.hash_at(height)):
                return found
        return None

    def conflicts_with(self, blocks: Iterable[BlockId]) -> bool:
        """Return whether the auditor knows another block as final in the place of one of these."""
        return any(self.final_hash(height) not in {None, block_hash} for height, block_hash in blocks)

    @property
    def usable_headers(self) -> LightClient | None:
        """The headers that can confirm evidence. Those that conflict with the checkpoint cannot."""
        if self.headers is None or self.seen is None:
            return self.headers
        for headers in filter(None, (self.headers, self.saved_headers)):
            height = min(headers.tip.height, self.seen.height)
            found = headers.hash_at(height)
            if found is None or not self.conflicts_with([(height, found)]):
                return headers
        return None

    def is_ahead_of(self, height: int) -> bool:
        """Return whether a chain that ends at this height ends below the auditor's checkpoint."""
        return self.seen is not None and height < self.seen.height


class Anchored(Protocol):
    """The interface of a proof that is checked against the state root of one block, called the proof's *anchor*."""

    @property
    def genesis(self) -> bytes:
        """The encoded genesis of the proof's network."""
        ...

    @property
    def anchor(self) -> SealedHeader:
        """Header of the block whose state root the proof refers to."""
        ...

    @property
    def links(self) -> Sequence[CheckpointLink]:
        """The checkpoints, signed by administrators, that lead from the genesis to the block that this proof is about.

        They show that the block is final. Empty if the administrators have not signed that block.
        """
        ...


@dataclass(frozen=True, slots=True, kw_only=True)
class Placement:
    """Whether valid evidence counts, and what the auditor remembers afterwards."""

    voucher: TrustAnchorKind | None
    """What confirms the evidence's chain, or None if nothing does."""
    seen: SeenLink | None
    reasons: tuple[Reason, ...] = ()
    """Why the evidence does not count or, if it does, any caution."""


def choose_checkpoint(
    own: TrustAnchors, genesis: Genesis, links: Sequence[CheckpointLink], ancestors: Sequence[BlockId] = ()
) -> tuple[SeenLink | None, Reason | None]:
    """Return the checkpoint to remember after seeing `links`, and a reason if they conflict with the present one.

    `check_links` must have accepted the links. `ancestors` are blocks that are proven to be below the last one.
    """
    if not links:
        return own.seen, None
    if own.seen is None:
        return SeenLink.of(genesis, links[-1]), None
    is_signed = _is_signed(own.seen, genesis, links)
    if own.conflicts_with((*block_ids([links[-1].sealed.header]), *ancestors)):
        return own.seen, _two_checkpoints(own, own.seen, links[-1], is_signed=is_signed)
    # Anybody can put an earlier link before true ones, so its conflict says nothing about who signed the last.
    if own.conflicts_with(block_ids(link.sealed.header for link in links)):
        return own.seen, other_branch(own.seen)
    # A higher block with an earlier time is probably from before a restore, so it must prove its descent.
    may_descend = (
        links[-1].sealed.header.time_ms >= own.seen.time_ms
        or (own.seen.height, own.seen.block_hash) in ancestors
    )
    if is_signed and may_descend and links[-1].sealed.height > own.seen.height:
        return SeenLink.of(genesis, links[-1]), None
    return own.seen, None


def place_evidence(evidence: Anchored, own: TrustAnchors, ancestors: Sequence[BlockId] = ()) -> Placement:
    """Decide whether evidence that has passed its checks counts. `ancestors` are the older blocks that it proves.

    1. Nothing counts from a node or a branch that conflicts with the checkpoint.
    2. The auditor's own node, its headers or the evidence's checkpoints must confirm the newest block.
    3. Below the checkpoint, that block must be known as final, or be signed by the remembered administrators.
    """
    anchor, genesis = evidence.anchor, read_known_genesis(evidence.genesis)
    links = () if own.network_id is None else evidence.links
    # 1. Refuse a conflict.
    if own.node is not None and own.node.conflict is not None:
        return _refused(own, own.node.conflict)
    ancestors = (*ancestors, *_ancestors_in_headers(anchor, own))
    seen, conflict = choose_checkpoint(own, genesis, links, ancestors)
    if conflict is not None:
        return _refused(own, conflict)
    if own.conflicts_with((*block_ids([anchor.header]), *ancestors)):
        text = "the proof is outdated: it is from a branch that lost to the one that you have seen as final"
        return _refused(own, _unvouched(text, _NEW_PROOF))
    # 2. Find what confirms it.
    is_signed = bool(links) and (own.seen is None or _is_signed(own.seen, genesis, links))
    voucher = _voucher(anchor, own, has_links=bool(links), is_signed=is_signed)
    # 3. Place it beside the checkpoint.
    is_placed = is_signed or anchor.hash in {own.final_hash(anchor.height), own.block}
    if own.seen is not None and anchor.height < own.seen.height:
        return _below_checkpoint(anchor.height, own, own.seen, voucher, is_placed=is_placed)
    if voucher is None:
        return _refused(own, _no_anchor(evidence, own))
    if is_signed and seen is not None and seen.height < anchor.height:  # its time speaks against its descent
        is_placed = False
    if own.seen is None or is_placed or (own.seen.height, own.seen.block_hash) in ancestors:
        return Placement(voucher=voucher, seen=seen)
    return Placement(voucher=voucher, seen=seen, reasons=(_descent_unproven(anchor.height, own.seen),))


def headers_to_check(evidence: Anchored, own: TrustAnchors) -> LightClient | None:
    """Return the headers by which the evidence's check `chain` counts confirmations, or fails for another network."""
    headers = own.usable_headers
    found = None if headers is None else headers.at(evidence.anchor.height)
    if headers is None or found is None:
        return None
    return (
        headers
        if found.hash == evidence.anchor.hash or headers.genesis.encode() != evidence.genesis
        else None
    )


def block_ids(headers: Iterable[Header]) -> list[BlockId]:
    """Return the height and hash of each header, and those of its parent."""
    return [
        block
        for header in headers
        if header.height
        for block in ((header.height, header.hash), (header.height - 1, header.previous))
    ]


def other_branch(seen: SeenLink) -> Reason:
    """Return the reason for refusing a chain that lacks the auditor's checkpoint."""
    text = f"the answer comes from a branch that conflicts with block {seen.height}, which you have seen as final"
    return _unvouched(text, "ask another node")


def behind(height: int, seen: SeenLink) -> Reason:
    """Return the caution for an answer from a node whose chain ends at `height`, below the checkpoint."""
    text = f"the node is behind: its answer is as of block {height}, and you have seen block {seen.height} as final"
    return Reason(cause=Cause.NODE_BEHIND, severity=Severity.CAUTION, text=text)


def _ancestors_in_headers(anchor: SealedHeader, own: TrustAnchors) -> Iterator[BlockId]:
    """Yield the block that is below `anchor` in the checkpoint's place, by any headers that have both."""
    if own.seen is not None and anchor.height >= own.seen.height:
        for headers in filter(None, (own.headers, own.saved_headers)):
            if headers.hash_at(anchor.height) == anchor.hash and (found := headers.hash_at(own.seen.height)):
                yield own.seen.height, found


def _descent_unproven(height: int, seen: SeenLink) -> Reason:
    text = (
        f"nothing shows that the proof's block {height} is on one chain with block {seen.height}, which "
        "you have seen as final"
    )
    return Reason(cause=Cause.DESCENT_UNPROVEN, severity=Severity.CAUTION, text=text, remedy=_NEW_PROOF)


def _is_signed(seen: SeenLink, genesis: Genesis, links: Sequence[CheckpointLink]) -> bool:
    """Return whether a quorum of the remembered administrators, or of their proven successors, signed the last link."""
    try:
        if links[-1].sealed.height > seen.height:
            seen.accept(genesis, [link for link in links if link.sealed.height > seen.height])
        else:
            links[-1].check_quorum(genesis, seen.administrators, seen.quorum)
    except ProofError:
        return False
    return True


def _voucher(
    anchor: SealedHeader, own: TrustAnchors, *, has_links: bool, is_signed: bool
) -> TrustAnchorKind | None:
    if own.block == anchor.hash:
        return TrustAnchorKind.BLOCK
    headers = own.usable_headers
    in_headers = None if headers is None else headers.at(anchor.height)
    if in_headers is not None and in_headers.hash == anchor.hash:
        return TrustAnchorKind.HEADERS
    if own.final_hash(anchor.height) == anchor.hash:
        return TrustAnchorKind.LINKS if has_links else TrustAnchorKind.HEADERS
    if in_headers is not None:
        # A file that the user names may be all that shows the signers as revoked.
        return TrustAnchorKind.LINKS if is_signed and headers is own.saved_headers else None
    is_older = has_links and own.is_ahead_of(anchor.height)
    return TrustAnchorKind.LINKS if is_signed or is_older else None


def _below_checkpoint(
    height: int, own: TrustAnchors, seen: SeenLink, voucher: TrustAnchorKind | None, *, is_placed: bool
) -> Placement:
    cautions = () if own.node is None else (behind(height, seen),)
    if voucher is not None and is_placed:
        return Placement(voucher=voucher, seen=seen, reasons=cautions)
    doubt = _descent_unproven(height, seen)
    if own.node is not None:
        return _refused(own, _unvouched(doubt.text, "ask a node that is up to date"), *cautions)
    if voucher is None:
        return _refused(own, _unvouched(doubt.text, doubt.remedy))
    return Placement(voucher=voucher, seen=seen, reasons=(doubt,))


def _two_checkpoints(own: TrustAnchors, seen: SeenLink, other: CheckpointLink, *, is_signed: bool) -> Reason:
    text = f"this chain's checkpoint at block {other.sealed.height} conflicts with block {seen.height}, which you have seen as final"
    if not is_signed:
        text += "; the administrators whom you know did not sign it, so it may be the work of revoked keys"
        return _unvouched(text, "ask another node, and tell the network's operator")
    return _unvouched(
        f"{text}; the administrators signed both, so their keys were stolen, their server was restored from "
        "a backup, or their quorum is no majority",
        "ask the network's operator which chain is right. Only if they confirm this chain should you "
        f"accept it: delete {own.saved_files} and check again",
    )


def _no_anchor(evidence: Anchored, own: TrustAnchors) -> Reason:
    """Explain why nothing confirms evidence that is not below the checkpoint, and what to do."""
    headers, height = own.usable_headers, evidence.anchor.height
    update = "update your headers with `facechain headers sync`"
    newer = "ask a node for a newer proof, or get block headers with `facechain headers sync`"
    genesis = read_known_genesis(evidence.genesis)
    if evidence.links and own.seen is not None and not _is_signed(own.seen, genesis, evidence.links):
        whose = f"the administrators that your trust store has from block {own.seen.height}"
        return _unvouched(f"the proof lacks the votes of {whose}", newer)
    if headers is not None and headers.at(height) is not None:
        text = f"the proof's block {height} is on another branch than your headers, so one of the two is outdated"
        # An online check has just got a new proof, and has updated the stored headers.
        is_updated = own.node is not None and headers is own.saved_headers
        later = (
            f"ask another node, or check again when this node's chain has passed block {headers.tip.height}"
        )
        return _unvouched(text, later if is_updated else f"{_NEW_PROOF}, or {update}")
    if own.node is not None and own.node.postponed is not None:
        return own.node.postponed
    if headers is not None:
        return _unvouched(
            f"your headers end at block {headers.tip.height}, the proof's tip is block {height}", update
        )
    if own.network_id is None:
        return _unvouched(
            "you did not say which network you trust",
            "specify the genesis file or the id of the network you trust",
        )
    return _unvouched(
        "no checkpoint covers the proof's newest block, and you have no block headers to compare it with",
        newer,
    )


def _unvouched(text: str, remedy: str) -> Reason:
    return Reason(cause=Cause.UNVOUCHED, severity=Severity.CAUTION, text=text, remedy=remedy)


def _refused(own: TrustAnchors, *reasons: Reason) -> Placement:
    return Placement(voucher=None, seen=own.seen, reasons=reasons)
