"""Finds and remembers the requests, published in blocks, to erase image files.

The requests are saved in a separate file next to the store, for two reasons.
Requests in blocks that were never searched are found later. And a request stays in force
after a reorganisation or a restore. If the file is deleted, the blocks are searched again.
"""

import logging
import os
import struct
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from threading import Lock
from typing import Final, Protocol

from facechain.consensus.block import SealedHeader
from facechain.consensus.enums_and_permissions import Kind, Role
from facechain.consensus.state import StateView
from facechain.consensus.statement import Statement
from facechain.consensus.withhold_or_erase_requests import ERASURE_TAG, Erasure
from facechain.node.base.bounded_dict import put_bounded
from facechain.node.store.interface import Reader
from facechain.node.store.schema import Table
from facechain.system.file_access import open_descriptor, sync_descriptor, sync_folder

SEARCHED_KEPT: Final = 1_024
"""Number of block hashes remembered as points up to which the chain has been searched for erasure requests.

After a reorganisation, or in an older view of the chain, the newest point may not be on the chain. The search
then continues from an older point instead of starting over.
"""
SAVED_EVERY_BLOCKS: Final = 256

_ROW: Final = struct.Struct(">B32s32sI")
"""Layout of one row in the file of erasure requests. Its first byte says which of two kinds it is.

A request row has the statement's id, the batch's id and the image's index in the batch. A progress row has
the hash of the block up to which the chain was searched, followed by zeros.
"""
_REQUEST, _SEARCHED = 1, 2
_ALL_RECORDS: Final = 2**32 - 1

_log = logging.getLogger(__name__)


class ErasureSource(Protocol):
    """The methods of `chain_index.ChainReader` that the search for erasure requests uses."""

    reader: Reader

    def tip_hash(self) -> bytes:
        """Return the hash of the chain's newest block."""

    def block_hash(self, height: int) -> bytes | None:
        """Return the hash of the active chain's block at `height`, or None if the chain has no block there."""

    def sealed_header(self, block_hash: bytes) -> SealedHeader | None:
        """Return the signed header of the block with this hash, or None if it is not stored."""

    def statements_at(self, height: int) -> tuple[Statement | None, ...]:
        """Return the statements in the active chain's block at `height`.

        None takes the place of each image batch whose records were deleted to save disk space (pruned).
        """


@dataclass(frozen=True, slots=True, kw_only=True)
class SignedErasure:
    """A request to delete image files, together with the id of the signed statement that contains it.

    The signer is the author of the images' batch, or an administrator.
    """

    statement: bytes
    erasure: Erasure

    def encode(self) -> bytes:
        """Encode the request as one row of the file in which `ErasureIndex` saves requests."""
        record = _ALL_RECORDS if self.erasure.record is None else self.erasure.record
        return _ROW.pack(_REQUEST, self.statement, self.erasure.batch, record)


class ErasureIndex:
    """A thread-safe index of the requests to erase image files. Each query first looks for them in new blocks."""

    def __init__(self) -> None:
        """Create an empty index. Nothing is saved to disk unless `keep_in` is called."""
        self._lock = Lock()
        self._path: Path | None = None
        self._requests: list[SignedErasure] = []
        self._seen: set[SignedErasure] = set()
        self._by_batch: dict[bytes, dict[int | None, SignedErasure]] = {}
        self._repeated: dict[bytes, list[SignedErasure]] = {}
        """By batch, the requests whose target an earlier request has."""
        self._searched: dict[bytes, None] = {}
        """Hashes of the blocks up to which the chain has been searched for erasure requests, newest last."""
        self._unsaved_blocks = 0
        self._saved = 0

    def keep_in(self, path: Path) -> None:
        """Load the requests saved in the file `path`, and append new ones to it from now on."""
        with self._lock:
            self._path, data = path, b""
            with suppress(FileNotFoundError):
                data = path.read_bytes()
            rows = _ROW.iter_unpack(data[: len(data) - len(data) % _ROW.size])
            for number, (kind, name, batch, record) in enumerate(rows):
                if kind == _SEARCHED:
                    self._note_searched(name)
                elif kind == _REQUEST:
                    erasure = Erasure(batch=batch, record=None if record == _ALL_RECORDS else record)
                    self._add(SignedErasure(statement=name, erasure=erasure))
                else:  # torn by a power cut: later rows might mark blocks as searched whose requests were lost
                    os.truncate(path, number * _ROW.size)
                    break
            self._saved = len(self._requests)

    def of_batch(self, chain: ErasureSource, batch: bytes) -> dict[int | None, SignedErasure]:
        """Return the requests to erase image files of the batch with this id.

        Each is keyed by the image's index in the batch. The key None means all images of the batch. Of
        several requests with one target, one that is on the chain is preferred, because only that can be proven.
        """
        with self._lock:
            self._catch_up(chain)
            found = dict(self._by_batch.get(batch, {}))
            for item in self._repeated.get(batch, ()):
                if chain.reader.get(Table.STATEMENTS, found[item.erasure.record].statement) is None:
                    found[item.erasure.record] = item
            return found

    def since(self, chain: ErasureSource, known: int) -> list[SignedErasure]:
        """Return the chain's erasure requests in order of discovery, skipping the first `known` of them."""
        with self._lock:
            self._catch_up(chain)
            return self._requests[known:]

    def _catch_up(self, chain: ErasureSource) -> None:
        if chain.tip_hash() in self._searched:
            return
        tip = chain.sealed_header(chain.tip_hash())
        top = below = 0 if tip is None else tip.height
        while below > 0 and chain.block_hash(below) not in self._searched:
            below -= 1
        known = len(self._requests)
        for height in range(below + 1, top + 1):
            for item in _erasures_at(chain, height):
                self._add(item)
            self._note_searched(chain.block_hash(height) or b"")
        self._unsaved_blocks += top - below
        if len(self._requests) > known or self._unsaved_blocks >= SAVED_EVERY_BLOCKS:
            self._save(chain.tip_hash())

    def _add(self, item: SignedErasure) -> None:
        """Record an erasure request, even if another request has the same target.

        An administrator's request may delete more files than the earlier request did.
        """
        if item not in self._seen:
            self._seen.add(item)
            first = self._by_batch.setdefault(item.erasure.batch, {}).setdefault(item.erasure.record, item)
            if first is not item:
                self._repeated.setdefault(item.erasure.batch, []).append(item)
            self._requests.append(item)

    def _note_searched(self, block_hash: bytes) -> None:
        put_bounded(self._searched, block_hash, None, SEARCHED_KEPT)

    def _save(self, tip: bytes) -> None:
        if self._path is None:
            return
        rows = [item.encode() for item in self._requests[self._saved :]]
        try:
            with open(open_descriptor(self._path, os.O_WRONLY | os.O_CREAT, 0o600), "wb") as file:  # noqa: PTH123
                file.seek(-(file.seek(0, os.SEEK_END) % _ROW.size), os.SEEK_END)
                file.write(b"".join((*rows, _ROW.pack(_SEARCHED, tip, b"", 0))))
                file.flush()
                sync_descriptor(file.fileno())
            sync_folder(self._path.parent)
        except OSError as error:
            _log.warning(
                "cannot write %s, so the blocks will be searched again at the next start: %s",
                self._path,
                error,
            )
        else:
            self._saved, self._unsaved_blocks = len(self._requests), 0


def _erasures_at(chain: ErasureSource, height: int) -> Iterator[SignedErasure]:
    """Yield the valid requests to erase image files in the block at `height`.

    A request is valid if its batch is already on the chain, and it is signed by that batch's author or by an
    administrator.
    """
    block_hash = chain.block_hash(height) or b""
    stored = chain.reader.get(Table.BODIES, block_hash) or chain.reader.get(Table.PRUNED, block_hash) or b""
    if ERASURE_TAG.encode() not in stored:  # avoids decoding nearly every block
        return
    state = StateView(chain.reader)
    for statement in chain.statements_at(height):
        if statement is None or statement.kind is not Kind.CANCEL:
            continue
        erasure = Erasure.read(statement.decode_payload())
        entry = None if erasure is None else state.stage(erasure.batch)
        if erasure is None or entry is None or entry.kind is not Kind.IMAGE_BATCH or entry.height > height:
            continue
        if entry.author == statement.author or state.role(Role.ADMIN, statement.author).holds_at(height):
            yield SignedErasure(statement=statement.id, erasure=erasure)
