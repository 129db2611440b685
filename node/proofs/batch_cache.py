"""Caches decoded batches, because audits often ask for many images of the same batch.

An entry also holds results that are the same for all images of the batch, such as most of a proof file.
Request handlers add these as they compute them, and they are valid until the tip changes.
"""

from dataclasses import dataclass, field, replace
from threading import Lock
from typing import Any, Final

from facechain.consensus.base.merkle import Tree
from facechain.consensus.image_records import Records
from facechain.consensus.payloads import ImageBatch
from facechain.consensus.statement import BatchHeader, Statement
from facechain.node.base.sized_cache import SizedCache
from facechain.node.index.chain_index import ChainReader, Place

from .related_statements import RelatedStatements

KEPT_BYTES: Final = 24 * 2**20
"""Memory limit of the batch cache. A batch larger than this is decoded again for every request."""

_OWN_BYTES: Final = 4_096
"""Estimated fixed memory cost, in bytes, of each batch of images in the cache, on top of the batch's data."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SharedProofParts:
    """The bytes of a proof file that are the same for all images of a batch.

    They come before and after the part that describes the individual image.
    """

    before: bytes
    after: bytes
    counted_at: bytes | None
    """Hash of the block at which a proof file counts how often its image was withdrawn or attested.

    An attestation is a claim to have reproduced the image. The hash is None in protocol version 1, which
    cannot prove these counts.
    """

    @property
    def byte_count(self) -> int:
        """The approximate memory that these parts of a proof file take, in bytes."""
        return len(self.before) + len(self.after)


@dataclass(slots=True, kw_only=True)
class CachedBatch:
    """A batch of registered images, decoded and cached together with parts of the API's answers about them.

    The cached answers are valid only until the chain gets a new block.
    """

    tip: bytes
    """Hash of the chain's tip when this cache entry was made. Its cached API answers are stale at any other tip."""
    block_hash: bytes
    statement: Statement
    """The signed statement that registers the batch, without its payload (the list of images)."""
    batch: BatchHeader
    records: Records
    named: frozenset[int]
    """Positions in the batch of the images that were individually withdrawn, erased or attested (reproduced).

    The JSON and proof bytes that are cached for the whole batch must not be used for these images.
    """
    claim: tuple[frozenset[bytes], dict[str, Any]] | None = None
    """The API's JSON for the registration of one image in this batch, or None if it is not cached yet.

    It serves as a template for the batch's other images, which differ only in a few fields. It comes after the ids
    that the operator had hidden when it was made, and is stale if those have changed.
    """
    told: tuple[frozenset[bytes], str, str] | None = None
    """The JSON text that all registrations in this batch share, or None if it is not cached yet.

    It holds the hidden ids as in `claim`, and the text before and after the fields that differ between images.
    """
    around: dict[bool, SharedProofParts] = field(default_factory=dict)
    """The cached bytes that the proof files of this batch's images have in common.

    The key says whether the proof files were requested with the administrators' checkpoints included.
    """
    _tree: Tree | None = None
    _growing: Lock = field(default_factory=Lock, compare=False)

    @property
    def tree(self) -> Tree:
        """The Merkle tree over the records of the batch's images. It is built once, at the first access."""
        with self._growing:
            if self._tree is None:
                self._tree = self.records.tree()
            return self._tree

    @property
    def byte_count(self) -> int:
        """Approximate memory use of the batch, including its Merkle tree."""
        files = sum(item.byte_count for item in self.around.values())
        return _OWN_BYTES + 2 * len(self.records.packed) + files

    def at(self, tip: bytes, named: frozenset[int]) -> CachedBatch:
        """Return a copy of this cached batch for a new tip, without the cached JSON and proof bytes, which are stale.

        `named` has the positions of the batch's images that, at the new tip, have been individually
        withdrawn, erased or attested (reproduced).
        """
        return replace(self, tip=tip, named=named, claim=None, told=None, around={})


class BatchCache:
    """A thread-safe LRU cache of decoded batches."""

    def __init__(self, kept_bytes: int = KEPT_BYTES) -> None:
        self._kept = SizedCache[Place, CachedBatch](kept_bytes)

    def open(self, chain: ChainReader, place: Place) -> CachedBatch | None:
        """Return the decoded batch at `place` (block height and position in the block), and cache it.

        Return None if the active chain has no batch there, or if the batch's image records were pruned.
        """
        tip, kept = chain.tip_hash(), self._kept.get(place)
        if kept is not None and kept.tip == tip:
            return kept
        opened = _open(chain, place, tip, kept)
        if opened is not None:
            self.keep(place, opened)
        return opened

    def at_hand(self, chain: ChainReader, place: Place) -> CachedBatch | None:
        """Return the batch at `place` (block height and position) if it is cached for the current tip, else None."""
        kept = self._kept.get(place)
        return kept if kept is not None and kept.tip == chain.tip_hash() else None

    def keep(self, place: Place, opened: CachedBatch) -> None:
        """Put a batch into the cache, evicting the least recently used batches to stay within the memory limit.

        Call this again after adding results to a cached batch, so that the limit is checked against its new
        size.
        """
        self._kept.put(place, opened, opened.byte_count)


def _open(chain: ChainReader, place: Place, tip: bytes, known: CachedBatch | None) -> CachedBatch | None:
    block_hash = chain.block_hash(place.height)
    if block_hash is None:
        return None
    if known is not None and known.block_hash == block_hash:
        return known.at(tip, RelatedStatements(chain).records(known.statement.id))
    statement = chain.statement_at(place)
    if statement is None or statement.header.batch is None:
        return None
    return CachedBatch(
        tip=tip,
        block_hash=block_hash,
        statement=Statement(statement.header_bytes, statement.signature, b""),
        batch=statement.header.batch,
        records=ImageBatch.decode(statement.payload).records,
        named=RelatedStatements(chain).records(statement.id),
    )
