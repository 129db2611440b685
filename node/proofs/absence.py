"""Builds proofs that no image with a given pixel hash is registered.

A proof holds as of one block: the newest checkpoint if possible, otherwise the tip. Clients verify it with
`consensus.audit.absence_file`.
"""

from threading import Lock
from typing import TYPE_CHECKING, Final

from facechain.consensus.audit.absence import AbsenceProof, Gap
from facechain.consensus.audit.absence_file import AbsenceFile
from facechain.consensus.audit.state_proof import prove_role_entry
from facechain.consensus.enums_and_permissions import SEALING_ROLE
from facechain.consensus.state import prove_history, record_index, sub_roots
from facechain.consensus.upgrade import has_v2_rules
from facechain.node.index.chain_index import ChainReader
from facechain.node.store.meta_keys import GENESIS_KEY
from facechain.node.store.schema import Table

from .checkpoint_chain import PATIENCE_SECONDS, LinkProver
from .past_state import sealed_header

if TYPE_CHECKING:
    from facechain.consensus.audit.checkpoint_chain import CheckpointLink
    from facechain.consensus.base.kv import StateReader
    from facechain.consensus.block import SealedHeader
    from facechain.node.store.record_runs.absence_proof_trees import RunTrees


_BUSY: Final = "another proof is being generated; try again in a few seconds"


class AbsenceUnprovable(Exception):
    """A proof of absence cannot be built. `code` and `message` give the reason."""

    def __init__(self, code: str, message: str) -> None:
        super().__init__(message)
        self.code = code
        self.message = message


class AbsenceProver:
    """Builds proofs that an image is not registered. Thread-safe.

    Only one proof is built at a time, because the first one after start-up reads the whole image index.
    """

    def __init__(self, links: LinkProver | None = None) -> None:
        """Set up the prover.

        Proofs include the chain of checkpoints that starts at the genesis. `links` is the object that builds
        this chain. If it is None, a new one is created.
        """
        self._links = links or LinkProver()
        self._lock = Lock()

    def prove(self, chain: ChainReader, trees: RunTrees, pixel_hash: bytes) -> bytes:
        """Return an encoded proof that `pixel_hash` is not registered.

        The proof holds as of the newest checkpoint if this node can prove that block's state, and otherwise
        as of the tip.

        Raises:
            AbsenceUnprovable: the image is registered (code `registered`), the chain uses protocol version 1
                (`records-not-committed`), or the node cannot build the proof just now (`busy`).
        """
        if not self._lock.acquire(timeout=PATIENCE_SECONDS):
            raise AbsenceUnprovable("busy", _BUSY)
        try:
            linked, is_settled = self._links.newest(chain)
            if not is_settled:
                raise AbsenceUnprovable("busy", _BUSY)
            if linked is not None and has_v2_rules(linked[0].block.header.version):
                state, links = linked
                return _collect(chain, trees, pixel_hash, state, state.block, links=links)
            tip = sealed_header(chain, chain.tip_hash())
            return _collect(chain, trees, pixel_hash, chain.reader, tip)
        finally:
            self._lock.release()


def _collect(
    chain: ChainReader,
    trees: RunTrees,
    pixel_hash: bytes,
    state: StateReader,
    anchor: SealedHeader,
    *,
    links: tuple[CheckpointLink, ...] = (),
) -> bytes:
    """Return an encoded proof that the image was not registered as of the block `anchor`.

    `state` must be the ledger state after that block. `links` are the checkpoints that lead to it, if
    any.
    """
    if not has_v2_rules(anchor.header.version) or not anchor.height:
        raise AbsenceUnprovable(
            "records-not-committed",
            "a proof of absence needs a mined block of protocol version 2, which commits to all records, "
            f"but the chain is at block {anchor.height} of version {anchor.header.version}",
        )
    runs = record_index(state).runs()
    gaps: list[Gap] = []
    for rooted in runs:
        gap = trees.gap(chain.reader, rooted.run, pixel_hash)
        if gap is None:
            raise AbsenceUnprovable(
                "registered",
                f"cannot prove absence: an image with pixel hash {pixel_hash.hex()} is registered",
            )
        gaps.append(gap)
    file = AbsenceFile(
        genesis=chain.reader.get(Table.META, GENESIS_KEY) or b"",
        anchor=anchor,
        sub_roots=sub_roots(state),
        genesis_path=prove_history(state, 0),
        anchor_role=prove_role_entry(state, SEALING_ROLE, anchor.header.producer),
        pixel_hash=pixel_hash,
        proof=AbsenceProof(runs=runs, gaps=tuple(gaps)),
        links=links,
    )
    return file.encode()
