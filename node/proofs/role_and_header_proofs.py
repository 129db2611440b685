"""Builds proofs for light clients, which follow the chain's headers without downloading its blocks.

One kind proves a key's role at the tip. The other proves that each header was signed by a key that was
allowed to. Clients verify them with `consensus.audit.state_proof` and `consensus.audit.light_client`.
"""

from threading import Lock
from typing import Final

from facechain.consensus.audit.light_client import ProvenHeader
from facechain.consensus.audit.state_proof import (
    ROLES_ROOT,
    EntryProof,
    HeaderProof,
    RoleProof,
    prove_role_entry,
)
from facechain.consensus.block import Header, SealedHeader
from facechain.consensus.chain import context_headers
from facechain.consensus.enums_and_permissions import SEALING_ROLE, Role
from facechain.consensus.params import Params
from facechain.consensus.state import sub_roots
from facechain.node.index.chain_index import ChainReader

from .past_state import PastState, SavedPastState, sealed_header

MARK_BLOCKS: Final = 4_096
"""Number of blocks between the cached copies of past ledger states, which speed up proofs for old headers."""


def prove_role(chain: ChainReader, role: Role, key: bytes) -> bytes:
    """Return an encoded Merkle proof of whether and when `key` has had `role`, as of the chain's tip.

    Raises:
        StoreDamaged: the tip's header is not stored.
    """
    return RoleProof.make(chain.reader, sealed_header(chain, chain.tip_hash()), role, key).encode()


def prove_descent(
    chain: ChainReader, final: PastState, height: int, params: Params
) -> tuple[bytes | None, bytes]:
    """Return what an auditor needs to move from its checkpoint at `height` to the one whose state is `final`.

    That is the encoded proof of the older block, or None if it is not below, and the headers with which a light
    client starts at the newer one: block 1, and those just before it. A pruned node has all of these.
    """

    def header_at(at: int) -> Header:
        return sealed_header(chain, chain.block_hash(at)).header

    proof = (
        HeaderProof.make(final, final.block, header_at(height)).encode() if height < final.height else None
    )
    before = range(max(1, final.height - context_headers(params) + 1), final.height)
    return proof, b"".join(header_at(at).encode() for at in (1, *before))


class HeaderProver:
    """Gives light clients block headers, each with proof that its signer was allowed to mine it. Thread-safe.

    The proof for an old header needs the ledger state of that time, which is reconstructed by undoing blocks.
    That is slow, so some past states are cached, each as its difference from the state at a recent tip.
    """

    def __init__(self, mark_blocks: int = MARK_BLOCKS) -> None:
        """Create the prover. It caches one past ledger state for every `mark_blocks` blocks."""
        self._mark_blocks = mark_blocks
        self._lock = Lock()
        self._base: SealedHeader | None = None
        self._marks: dict[int, SavedPastState] = {}

    def prove(self, chain: ChainReader, first: int, count: int) -> tuple[ProvenHeader, ...]:
        """Return up to `count` headers from the height `first` (1 or more) up, with proof that their signers may mine.

        The proof for a signer is not repeated in later headers, unless the network's roles have changed.

        Raises:
            EvidenceUnavailable: undo data is missing, for example because the node started from a later
                snapshot.
            StoreDamaged: stored data cannot be decoded.
        """
        state = PastState(chain)
        last = min(first + count - 1, state.height)
        if first > last:
            return ()
        with self._lock:
            self._rewind(chain, state, last)
        found: list[tuple[SealedHeader, tuple[bytes, ...]]] = []
        roles: dict[tuple[bytes, bytes], EntryProof] = {}
        while state.height >= first:
            child = state.block
            state.step_back()
            roots, producer = sub_roots(state), child.header.producer
            found.append((child, roots))
            if (roots[ROLES_ROOT], producer) not in roles:
                roles[roots[ROLES_ROOT], producer] = prove_role_entry(state, SEALING_ROLE, producer)
        found.reverse()
        return tuple(
            ProvenHeader(
                sealed=sealed,
                sub_roots=roots,
                # Only the first header that needs a role proof carries it.
                role=roles.pop((roots[ROLES_ROOT], sealed.header.producer), None),
            )
            for sealed, roots in found
        )

    def _rewind(self, chain: ChainReader, state: PastState, height: int) -> None:
        """Rewind `state` from the tip to `height`, jumping to the nearest cached state above it if there is one."""
        tip, base = state.block, self._base
        if base is not None and chain.block_hash(base.height) != base.hash:
            base, self._marks = None, {}
        if base is not None and height >= base.height and tip.height - height >= self._mark_blocks:
            base, self._marks = None, {}  # the cache is far behind the tip: start over
        if base is not None:
            while state.height > max(base.height, height):
                state.step_back()
            if height >= base.height:
                return
            # Rebase the cached states onto the new tip.
            self._marks = {at: mark.on(state.changed) for at, mark in self._marks.items()}
            above = [at for at in self._marks if at >= height]
            if above:
                state.jump(self._marks[min(above)])
        self._base = tip
        while state.height > height:
            state.step_back()
            if state.height % self._mark_blocks == 0:
                self._marks[state.height] = SavedPastState(block=state.block, changed=dict(state.changed))
