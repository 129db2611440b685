"""Batches that were asked about last, opened: audits come in runs over one batch.

Owns what the records of a batch have in common at one tip, and how much memory that takes. Whoever answers a question
puts here what the next one about the same batch needs again.
"""

from __future__ import annotations

from dataclasses import dataclass, field, replace
from threading import Lock
from typing import Any, Final

from ...consensus.base.merkle import Tree
from ...consensus.payloads import ImageBatch
from ...consensus.records import Records
from ...consensus.statement import BatchHeader, Statement
from ..blocks.index import ChainReader, Place
from .mentions import Mentions

KEPT_BYTES: Final = 24 * 2**20
"""Of all batches that are kept open, together. One that is larger is opened for every question."""

_OWN_BYTES: Final = 4_096
"""What a batch takes beside its records, its tree and its proof files."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Around:
    """A proof file but for what belongs to the record alone."""

    before: bytes
    after: bytes
    counted_at: bytes | None
    """Block after which the chain's counts of the record are proven; None under protocol version 1, which has none."""

    @property
    def byte_count(self) -> int:
        """How much memory it takes, about."""
        return len(self.before) + len(self.after)


@dataclass(slots=True, kw_only=True)
class OpenBatch:
    """A batch of the active chain, as of one tip."""

    tip: bytes
    """Hash of the block after which all this holds."""
    block_hash: bytes
    statement: Statement
    """Without its payload."""
    batch: BatchHeader
    records: Records
    named: frozenset[int]
    """Records that a retraction or an attestation names. What is told of the others is the same for all."""
    claim: dict[str, Any] | None = None
    """What the API says of a record that nobody names."""
    told: tuple[str, str] | None = None
    """The JSON of that, before and after what belongs to the record alone."""
    around: dict[bool, Around] = field(default_factory=dict)
    """Proof files of records that nobody names, by whether there may be links."""
    _tree: Tree | None = None
    _growing: Lock = field(default_factory=Lock, compare=False)

    @property
    def tree(self) -> Tree:
        """The tree over the records, computed when it is first asked for; threads that ask meanwhile wait for it."""
        with self._growing:
            if self._tree is None:
                self._tree = self.records.tree()
            return self._tree

    @property
    def byte_count(self) -> int:
        """Return about how much memory the batch takes, its tree included."""
        files = sum(item.byte_count for item in self.around.values())
        return _OWN_BYTES + 2 * len(self.records.packed) + files

    def at(self, tip: bytes, named: frozenset[int]) -> OpenBatch:
        """Return the same batch as of another tip."""
        return replace(self, tip=tip, named=named, claim=None, told=None, around={})


class OpenBatches:
    """Opens batches and keeps those that were asked for last; safe to share between threads."""

    def __init__(self, kept_bytes: int = KEPT_BYTES) -> None:
        """Start with none."""
        self._kept_bytes = kept_bytes
        self._kept: dict[Place, OpenBatch] = {}
        """The one that was asked for last is the last one."""
        self._lock = Lock()

    def open(self, chain: ChainReader, place: Place) -> OpenBatch | None:
        """Return the batch at a place of the active chain; None when there is none, or its records were pruned."""
        tip, kept = chain.tip_hash(), self._asked(place)
        if kept is not None and kept.tip == tip:
            return kept
        opened = _open(chain, place, tip, kept)
        if opened is not None:
            self.keep(place, opened)
        return opened

    def at_hand(self, chain: ChainReader, place: Place) -> OpenBatch | None:
        """Return the same if it is open at this tip already; else None."""
        kept = self._asked(place)
        return kept if kept is not None and kept.tip == chain.tip_hash() else None

    def _asked(self, place: Place) -> OpenBatch | None:
        with self._lock:
            kept = self._kept.pop(place, None)
            if kept is not None:
                self._kept[place] = kept
            return kept

    def keep(self, place: Place, opened: OpenBatch) -> None:
        """Keep a batch, or what was added to it, as far as there is room: the ones not asked for longest go."""
        with self._lock:
            self._kept.pop(place, None)
            self._kept[place] = opened
            held = sum(item.byte_count for item in self._kept.values())
            while held > self._kept_bytes:
                held -= self._kept.pop(next(iter(self._kept))).byte_count


def _open(chain: ChainReader, place: Place, tip: bytes, known: OpenBatch | None) -> OpenBatch | None:
    block_hash = chain.block_hash(place.height)
    if block_hash is None:
        return None
    if known is not None and known.block_hash == block_hash:
        return known.at(tip, Mentions(chain).records(known.statement.id))
    statement = chain.statement_at(place)
    if statement is None or statement.header.batch is None:
        return None
    return OpenBatch(
        tip=tip,
        block_hash=block_hash,
        statement=Statement(statement.header_bytes, statement.signature, b""),
        batch=statement.header.batch,
        records=ImageBatch.decode(statement.payload).records,
        named=Mentions(chain).records(statement.id),
    )
