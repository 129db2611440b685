"""What light clients ask of a node: roles under the tip, and headers with the proof of their seals' authority.

Owns the pages of headers, and the marks on the way back to old ones. Whoever receives the proofs checks them
(`consensus.audit.state_proof`, `consensus.audit.light`).
"""

from __future__ import annotations

from threading import Lock
from typing import Final

from ...consensus.audit.light import ProvenHeader
from ...consensus.audit.state_proof import ROLES_ROOT, EntryProof, RoleProof, prove_role_entry
from ...consensus.block import SealedHeader
from ...consensus.kinds import SEALING_ROLE, Role
from ...consensus.state import sub_roots
from ..blocks.index import ChainReader
from .past_state import ROOT_KEY, Mark, PastState, sealed_header

__all__ = ["MARK_BLOCKS", "ROOT_KEY", "HeaderProver", "PastState", "prove_role"]

MARK_BLOCKS: Final = 4_096
"""Blocks between two states that are remembered on the way back from the tip."""


def prove_role(chain: ChainReader, role: Role, key: bytes) -> bytes:
    """Return the encoded proof of what the tip's state knows of (role, key).

    Raises:
        EvidenceUnavailable: the tip's header is not stored.
    """
    return RoleProof.make(chain.reader, sealed_header(chain, chain.tip_hash()), role, key).encode()


class HeaderProver:
    """Proves headers of the active chain, page by page; safe to share between threads.

    The way back from the tip is long for old headers, so its marks are kept: the states at some of its blocks, as
    what is different there from the state after `_base`, a block that was the tip then.
    """

    def __init__(self, mark_blocks: int = MARK_BLOCKS) -> None:
        """Keep a mark every so many blocks."""
        self._mark_blocks = mark_blocks
        self._lock = Lock()
        self._base: SealedHeader | None = None
        self._marks: dict[int, Mark] = {}

    def prove(self, chain: ChainReader, first: int, count: int) -> tuple[ProvenHeader, ...]:
        """Return up to ``count`` headers from height ``first`` on, at least 1, lowest first.

        The role of a key is proven once for each sub-root of roles.

        Raises:
            EvidenceUnavailable: undo data on the way was pruned, or the node began with a snapshot above ``first``.
            StoreDamaged: what is stored does not read back.
        """
        state = PastState(chain)
        last = min(first + count - 1, state.height)
        if first > last:
            return ()
        with self._lock:
            self._go_back(chain, state, last)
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
                # Proven where it is used first, and not again.
                role=roles.pop((roots[ROLES_ROOT], sealed.header.producer), None),
            )
            for sealed, roots in found
        )

    def _go_back(self, chain: ChainReader, state: PastState, height: int) -> None:
        """Take the tip's state back to the block at ``height``, from the nearest mark above it."""
        tip, base = state.block, self._base
        if base is not None and chain.block_hash(base.height) != base.hash:
            base, self._marks = None, {}
        if base is not None and height >= base.height and tip.height - height >= self._mark_blocks:
            base, self._marks = None, {}  # the chain has grown long since: begin anew
        if base is not None:
            while state.height > max(base.height, height):
                state.step_back()
            if height >= base.height:
                return
            # The marks tell what is different from the state after the new tip from now on.
            self._marks = {at: mark.on(state.changed) for at, mark in self._marks.items()}
            above = [at for at in self._marks if at >= height]
            if above:
                state.jump(self._marks[min(above)])
        self._base = tip
        while state.height > height:
            state.step_back()
            if state.height % self._mark_blocks == 0:
                self._marks[state.height] = Mark(block=state.block, changed=dict(state.changed))
