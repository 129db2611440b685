"""Keeps a list of all image batches and stages on the chain, oldest first, for the gallery pages.

A stage is a signed step in making images, such as training a model. The list is built once from the chain's
state. After that only new blocks are read, unless the chain is reorganised.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass
from itertools import islice
from threading import Lock
from typing import Final

from ...consensus.enums_and_permissions import Kind, StageType
from ...consensus.payloads import Stage
from ...consensus.state import StageEntry
from ...media.marks.generator_model import VERSION_DETAIL, model_label
from ..api.base.chain_snapshot import ChainSnapshot
from ..store.schema import Table

BLOCKS_READ_MAX: Final = 200
"""The gallery updates its cached list of batches by reading the new blocks, if there are at most this many.

If there are more, it rebuilds the list from the chain's current state.
"""

_ID_BYTES: Final = 32


@dataclass(frozen=True, slots=True)
class CatalogueEntry:
    """One item in the gallery's list: an image batch, or a signed step in making images such as training a model."""

    height: int
    id: bytes
    author: bytes
    stage_type: int
    """The kind of step in making images that this entry describes, as a `StageType` value, or 0 for an image batch."""


class Catalogue:
    """A cached list of the chain's image batches and production steps (such as training). It is thread-safe."""

    def __init__(self) -> None:
        self._lock = Lock()
        self._tip = b""
        self._height = -1
        self._entries: list[CatalogueEntry] = []
        self._model_labels: dict[bytes, str] = {}

    def newest(
        self,
        snapshot: ChainSnapshot,
        stage_type: int,
        *,
        author: bytes | None = None,
        skip: int = 0,
        limit: int,
    ) -> tuple[list[CatalogueEntry], int]:
        """Return one page of entries of one type, newest first, and the total number of such entries.

        `stage_type` is 0 for image batches, or else the `StageType` of a step in making images, such as
        training. With `author`, only that key's entries count.
        """
        with self._lock:
            self._follow(snapshot)
            entries = [
                entry
                for entry in self._entries
                if entry.stage_type == stage_type and author in {None, entry.author}
            ]
        return list(islice(reversed(entries), skip, skip + limit)), len(entries)

    def counted(self, snapshot: ChainSnapshot, stage_type: int) -> Counter[bytes]:
        """Return how many entries of one type each author has signed.

        `stage_type` is 0 for image batches, or else the `StageType` of a step in making images, such as
        training.
        """
        with self._lock:
            self._follow(snapshot)
            return Counter(entry.author for entry in self._entries if entry.stage_type == stage_type)

    def models(self, snapshot: ChainSnapshot) -> list[tuple[CatalogueEntry, str]]:
        """Return every model with its name and version, oldest first."""
        with self._lock:
            self._follow(snapshot)
            entries = [entry for entry in self._entries if entry.stage_type == StageType.TRAINING]
        for entry in entries:
            stored = None if entry.id in self._model_labels else snapshot.chain.statement(entry.id)
            if stored is not None and isinstance(stage := stored[1].decode_payload(), Stage):
                self._model_labels[entry.id] = model_label(
                    stage.name, dict(stage.details).get(VERSION_DETAIL)
                )
        return [(entry, self._model_labels.get(entry.id, "")) for entry in entries]

    def _follow(self, snapshot: ChainSnapshot) -> None:
        """Update the cached list of batches and provenance stages to match a snapshot's tip."""
        chain = snapshot.chain
        tip = chain.tip_hash()
        if tip == self._tip:
            return
        is_above = 0 <= snapshot.height - self._height <= BLOCKS_READ_MAX
        if self._tip and is_above and chain.block_hash(self._height) == self._tip:
            for height in range(self._height + 1, snapshot.height + 1):
                self._entries.extend(sorted(_entries_at(snapshot, height), key=_age))
        else:
            self._entries = sorted(_all_entries(snapshot), key=_age)
        self._tip, self._height = tip, snapshot.height


def _age(entry: CatalogueEntry) -> tuple[int, bytes]:
    return entry.height, entry.id


def _all_entries(snapshot: ChainSnapshot) -> Iterator[CatalogueEntry]:
    for key, value in snapshot.chain.reader.scan(Table.STAGES):
        if len(key) == _ID_BYTES:
            entry = StageEntry.decode(value)
            yield CatalogueEntry(entry.height, key, entry.author, entry.stage_type)


def _entries_at(snapshot: ChainSnapshot, height: int) -> Iterator[CatalogueEntry]:
    for statement in snapshot.chain.statements_at(height):
        if statement is None:
            continue
        if statement.kind is Kind.IMAGE_BATCH:
            yield CatalogueEntry(height, statement.id, statement.author, 0)
        elif statement.kind is Kind.STAGE and isinstance(payload := statement.decode_payload(), Stage):
            yield CatalogueEntry(height, statement.id, statement.author, StageType(payload.stage_type))
