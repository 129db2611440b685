"""Builds the files that prove an image's registration, reusing the bytes that all images of a batch share.

Those bytes are cached until the tip changes. The modules `evidence_collector` and `checkpoint_chain` read the
parts of a proof from the chain.
"""

from functools import lru_cache

from facechain.consensus.audit.proof_file_format import Evidence, RecordProof
from facechain.consensus.base.encoding import pack
from facechain.consensus.base.kv import StateReader
from facechain.node.index.chain_index import ChainReader, RecordPlace

from .batch_cache import BatchCache, CachedBatch, SharedProofParts
from .checkpoint_chain import LinkProver
from .count_proofs import CountProofs
from .errors import EvidenceUnavailable
from .evidence_collector import collect_evidence, collect_linked_evidence


class ProofFiles:
    """Builds files that prove an image's registration. Thread-safe.

    The parts that are the same for all images of a batch are cached.
    """

    def __init__(self, links: LinkProver | None = None, batches: BatchCache | None = None) -> None:
        """Use `links` to prove checkpoints and `batches` to cache decoded batches. Each is created if omitted."""
        self._links = links or LinkProver()
        self._batches = batches or BatchCache()
        self._counts_at = lru_cache(maxsize=2)(
            lambda _block_hash: CountProofs()
        )  # the tip and the checkpoint

    @property
    def links(self) -> LinkProver:
        """The source of the checkpoint chain in these files."""
        return self._links

    def prove(self, chain: ChainReader, place: RecordPlace, *, linked: bool) -> bytes:
        """Return a file that proves the registration of the image at `place` (block, batch and position).

        By default, the file proves that the image is in the chain up to the tip. With `linked`, it proves
        this up to the newest checkpoint (a block that administrators declared final), and includes the
        checkpoints since the genesis. An image that is newer than that checkpoint gets the default proof.

        Raises:
            EvidenceUnavailable: no image is registered at `place`, or its block's body was pruned.
        """
        return b"".join(self.prove_in_pieces(chain, place, linked=linked))

    def prove_in_pieces(self, chain: ChainReader, place: RecordPlace, *, linked: bool) -> tuple[bytes, ...]:
        """Return the file of `prove` in pieces, of which the large ones are the same for other images of the batch."""
        opened = self._batches.open(chain, place.place)
        if opened is None or place.record >= len(opened.records):
            raise EvidenceUnavailable(f"a record that it needs from block {place.height}")
        assembled = self._assemble(chain, opened, place.record, linked=linked)
        if assembled is not None:
            return assembled
        found, is_cacheable = self._links.newest(chain, place.height) if linked else (None, True)
        evidence = (
            collect_evidence(chain, place) if found is None else collect_linked_evidence(chain, place, *found)
        )
        if is_cacheable and place.record not in opened.named:
            opened.around[linked] = _around(evidence)
            self._batches.keep(place.place, opened)
        return (evidence.encode(),)

    def at_hand(self, chain: ChainReader, place: RecordPlace, *, linked: bool) -> bytes | None:
        """Return the same proof file as `prove` if it can be assembled from cached parts, otherwise None."""
        opened = self._batches.at_hand(chain, place.place)
        pieces = None if opened is None else self._assemble(chain, opened, place.record, linked=linked)
        return None if pieces is None else b"".join(pieces)

    def _assemble(
        self, chain: ChainReader, opened: CachedBatch, index: int, *, linked: bool
    ) -> tuple[bytes, ...] | None:
        """Return the pieces of the proof file for image `index` of the batch `opened`, from cached parts.

        Most of a proof file is the same for all images of a batch. Returns None if that part is not cached or
        does not apply to this image. `linked` selects the kind of proof that includes the administrators'
        checkpoints.
        """
        around = None if index in opened.named else opened.around.get(linked)
        if around is None:
            return None
        counts = b""
        if around.counted_at is not None:
            state = self._state(chain, around.counted_at)
            if state is None:
                return None
            pixel_hash = opened.records[index].pixel_hash
            counts = self._counts_at(around.counted_at).encoded(state, opened.statement.id, index, pixel_hash)
        record = RecordProof(record=opened.records.raw(index), index=index, path=opened.tree.prove(index))
        return around.before, pack(record.values()), around.after, counts

    def _state(self, chain: ChainReader, block_hash: bytes) -> StateReader | None:
        """Return the ledger state after the block `block_hash`, or None if that state is not readily available.

        It is available only for the tip, and for the newest checkpoint if that one's state is cached.
        """
        if block_hash == chain.tip_hash():
            return chain.reader
        return self._links.state_at_hand(chain, block_hash)


def _around(evidence: Evidence) -> SharedProofParts:
    before, after = evidence.around_record()
    counted_at = None if evidence.counts is None else evidence.anchor.hash
    return SharedProofParts(before=before, after=after, counted_at=counted_at)
