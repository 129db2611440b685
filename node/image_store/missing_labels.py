"""Finds the batches on the chain whose published labels this node lacks.

Peers do not pass labels on, so a node normally lacks those that were uploaded elsewhere. Labels count as lost if the
list of uploads has them. After a restore that list is as old as the backup, so they also count as lost if their author
publishes through this node: its key is in the data directory, or it has uploaded other labels here. Calls read the
store, so make them in an executor.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from ...consensus.payloads import Stage
from ...consensus.withhold_or_erase_requests import Publication
from ...media.dataset.published_labels import RecordedFile
from ..chain.active_chain import ChainState
from ..index.batch_groups import GroupIndex
from ..index.chain_index import ChainReader
from ..keys.keystore import Keystore, KeystoreError
from ..proofs.file_serving_status import FileStates
from .combined_store import ImageFolders
from .label_status import parts_of, why_not_kept
from .operator_hidden import given_up_marker


@dataclass(frozen=True, slots=True, kw_only=True)
class LabelledBatch:
    """The first part of a published batch that records a file of labels."""

    id: bytes
    author: bytes
    clustering: bytes
    file_hash: bytes


class MissingLabels:
    """Compares the chain's published labels with the node's files. Use it from one thread at a time."""

    def __init__(self, chain: ChainState, folders: ImageFolders) -> None:
        self._chain, self._folders = chain, folders
        self._states, self._groups = FileStates(), GroupIndex()
        self._by_block: dict[bytes, tuple[LabelledBatch, ...]] = {}
        """The result for each block with batches, so that none is decoded twice."""
        self.elsewhere: list[bytes] = []
        """The ids of other authors' batches whose labels the last search did not find, newest first."""

    def lost(self) -> Iterator[list[LabelledBatch]]:
        """Yield the batches whose lost or damaged labels this node would serve, one or none in each step."""
        with self._chain.snapshot() as chain:
            heights = sorted({place.height for place in chain.batch_places()})
        batches: list[LabelledBatch] = []
        while heights:
            batches += self._take_labelled(heights)
            yield []
        uploaded = self._folders.uploaded
        listed, noted_lost = set(uploaded.listed.labelled_batches()), set(uploaded.labels.lost())
        authors = _public_keys(self._folders.keys) | {item.author for item in batches if item.id in listed}
        elsewhere = []
        for item in batches:
            if item.id not in noted_lost and uploaded.labels.has(item.id, item.file_hash):
                continue
            is_missed = self._would_serve(item)
            if is_missed and item.author not in authors:
                elsewhere.append(item.id)
            yield [item] if is_missed and item.author in authors else []
        self.elsewhere = elsewhere

    def _take_labelled(self, heights: list[int]) -> list[LabelledBatch]:
        """Take heights off the list until one block had to be decoded, and return their labelled batches."""
        found, known = list[LabelledBatch](), len(self._by_block)
        with self._chain.snapshot() as chain:
            while heights and len(self._by_block) == known:
                height = heights.pop()
                if (block := chain.block_hash(height)) is not None:
                    if block not in self._by_block:
                        self._by_block[block] = tuple(self._labelled_at(chain, height))
                    found += self._by_block[block]
        return found

    def _labelled_at(self, chain: ChainReader, height: int) -> Iterator[LabelledBatch]:
        for place, batch, _ in chain.batches_at(height):
            stored = None if batch.part_index else chain.statement(batch.clustering)
            stage = None if stored is None else stored[1].decode_payload()
            recorded = RecordedFile.in_stage(stage.details) if isinstance(stage, Stage) else None
            if recorded is not None and self._states.publication_at(chain, place) is Publication.PUBLISHED:
                first, header = chain.header_at(place)
                yield LabelledBatch(
                    id=first, author=header.author, clustering=batch.clustering, file_hash=recorded.digest
                )

    def _would_serve(self, batch: LabelledBatch) -> bool:
        hidden = self._folders.hidden
        if batch.id in hidden.statements.ids() or hidden.is_hidden_by_operator(given_up_marker(batch.id)):
            return False
        with self._chain.snapshot() as chain:
            parts = parts_of(chain, self._groups, batch.id)
            return why_not_kept(chain, self._states, parts, batch.clustering) is None


def _public_keys(folder: Path | None) -> set[bytes]:
    found: set[bytes] = set()
    if folder is not None:
        keys = Keystore(folder)
        for name in keys.names():
            with suppress(KeystoreError, OSError):
                found.add(keys.info(name).public)
    return found
