"""Regenerates public portraits whose files this node lacks, so that it can show them and compare images with them.

Only the built-in generator runs, and its result counts only if it has the record's pixel hash. No block's validity
depends on it. The pixels are never served as the registered file, whose bytes may differ. The classes are
thread-safe. Calls block, so make them in an executor.

A withdrawn, erased or hidden face is never regenerated. Nor is one of a batch that is still in the mempool, or in a
pruned block.
"""

import logging
from collections.abc import Collection
from dataclasses import dataclass
from functools import partial
from threading import Lock
from typing import Final

from facechain.consensus.audit.combine_registrations import Result
from facechain.consensus.image_records import Record
from facechain.consensus.state import StateView
from facechain.consensus.statement import Statement
from facechain.consensus.withhold_or_erase_requests import FileState
from facechain.media.pixels.pixel_hashing import Pixels, pixel_hash
from facechain.media.portraits.recipe import CannotRegenerate, PortraitRecipe, published_recipe
from facechain.node.base.bounded_dict import put_bounded
from facechain.node.chain.active_chain import ActiveChain
from facechain.node.image_store.storage.operator_hidden import HiddenImages
from facechain.node.index.chain_index import ChainReader, Place, RecordPlace
from facechain.node.proofs.batch_cache import BatchCache, CachedBatch
from facechain.node.proofs.file_serving_status import BATCHES_KEPT, CLAIMS_MAX, FileStates
from facechain.node.proofs.revocation_status import RevocationReader

PORTRAITS_KEPT: Final = 512
"""Most regenerated portraits that stay in memory. Each takes 48 KiB."""
FALSE_RECORDS_KEPT: Final = 16_384
"""Most records that are remembered because their seed gives other pixels, so that they are not tried again."""

_log = logging.getLogger(__name__)


class PortraitRecipes:
    """Finds out which batches are public portraits, and caches the answers."""

    def __init__(self) -> None:
        self._recipes: dict[tuple[bytes | None, Place], PortraitRecipe | None] = {}
        self._lock = Lock()

    def at(self, chain: ChainReader, place: Place) -> PortraitRecipe | None:
        """Return how to regenerate the batch at `place`, or None if it is pruned or has other images."""
        key = (chain.block_hash(place.height), place)
        with self._lock:
            if key not in self._recipes:
                batch = chain.statement_at(place)
                recipe = None if batch is None else published_recipe(batch, partial(_statement, chain))
                put_bounded(self._recipes, key, recipe, BATCHES_KEPT)
            return self._recipes[key]


def _statement(chain: ChainReader, statement_id: bytes) -> Statement | None:
    found = chain.statement(statement_id)
    return None if found is None else found[1]


@dataclass(frozen=True, slots=True, kw_only=True)
class Portrait:
    """A registered portrait that this node may regenerate."""

    recipe: PortraitRecipe
    record: Record
    is_withdrawn: bool
    """Whether it counts as withdrawn although nodes may pass its file on, as after its model's withdrawal."""


class RegeneratedPortraits:
    """Decides which portraits may be regenerated, regenerates them, and caches the newest."""

    def __init__(self, chain: ActiveChain, batches: BatchCache, hidden: HiddenImages) -> None:
        self._chain, self._batches, self._hidden = chain, batches, hidden
        self._states, self._recipes = FileStates(), PortraitRecipes()
        self._kept: dict[Record, Pixels] = {}
        self._false: dict[Record, None] = {}
        self._batch_results: dict[tuple[bytes, bytes], Result] = {}
        self._lock, self._loading = Lock(), Lock()
        self._has_generator: bool | None = None

    def to_show(self, digest: bytes) -> Portrait | None:
        """Return the portrait with this file hash, if the explorer may draw it."""
        found = self._find(digest)
        return None if found is None or found.is_withdrawn else found

    def to_compare(self, *, file_hash: bytes, pixel_hash: bytes) -> Pixels | None:
        """Regenerate the portrait with these hashes, if the node would compare an image with its file."""
        found = self._find(file_hash)
        return None if found is None or found.record.pixel_hash != pixel_hash else self.pixels(found)

    def cached(self, portrait: Portrait) -> Pixels | None:
        """Return a portrait's pixels if they are in memory. This may run on the event loop."""
        with self._lock:
            if (pixels := self._kept.get(portrait.record)) is not None:
                put_bounded(self._kept, portrait.record, pixels, PORTRAITS_KEPT, refresh=True)
            return pixels

    def pixels(self, portrait: Portrait) -> Pixels | None:
        """Return a portrait's pixels, or None if its seed does not give the registered ones."""
        from facechain.media.regeneration import render_portrait  # noqa: PLC0415 - loads NumPy

        if (pixels := self.cached(portrait)) is not None:
            return pixels
        pixels = render_portrait(portrait.recipe, portrait.record.generator_index)
        with self._lock:
            if pixel_hash(pixels) != portrait.record.pixel_hash:
                put_bounded(self._false, portrait.record, None, FALSE_RECORDS_KEPT)
                return None
            put_bounded(self._kept, portrait.record, pixels, PORTRAITS_KEPT)
        return pixels

    def forget(self, digests: Collection[bytes]) -> None:
        """Drop the pixels of erased files from memory."""
        erased = set(digests)
        with self._lock:
            self._kept = {key: pixels for key, pixels in self._kept.items() if key.file_hash not in erased}

    def _find(self, digest: bytes) -> Portrait | None:
        if self._has_generator is False or self._hidden.is_hidden_by_operator(digest):
            return None
        with self._chain.snapshot() as chain:
            status = self._states.status(chain, digest)
            if status is None or status.state is not FileState.PUBLISHED:
                return None
            claims = chain.claims_of_file(digest, limit=CLAIMS_MAX)
            found = next(filter(None, (self._at(chain, claim, status.author) for claim in claims)), None)
        return found if found is not None and self._load_generator() else None

    def _at(self, chain: ChainReader, claim: RecordPlace, author: bytes) -> Portrait | None:
        """Read a record by a file's first `author`. Any other key could pair the file's hash with another face."""
        recipe = self._recipes.at(chain, claim.place)
        batch = None if recipe is None else self._batches.open(chain, claim.place)
        if recipe is None or batch is None or batch.statement.author != author:
            return None
        record = batch.records[claim.record]
        same_pixels = chain.claims_of_pixels(record.pixel_hash, limit=CLAIMS_MAX)
        if record in self._false or (len(same_pixels) > 1 and self._is_removed(chain, same_pixels)):
            return None
        revocations = RevocationReader(chain, StateView(chain.reader))
        if len(same_pixels) > 1 or claim.record in batch.named:
            result = revocations.in_list(claim, record.pixel_hash)
        else:
            result = self._batch_result(revocations, batch)
        return Portrait(recipe=recipe, record=record, is_withdrawn=result is Result.WITHDRAWN)

    def _is_removed(self, chain: ChainReader, same_pixels: tuple[RecordPlace, ...]) -> bool:
        """Return whether a face was hidden, or erased by its first author, under any of its file hashes."""
        batches = ((self._batches.open(chain, claim.place), claim.record) for claim in same_pixels)
        files = [batch.records[index].file_hash for batch, index in batches if batch is not None]
        return any(map(self._hidden.is_hidden_by_operator, files)) or any(
            self._states.state(chain, first) is FileState.ERASED for first in files[:1]
        )

    def _batch_result(self, revocations: RevocationReader, batch: CachedBatch) -> Result:
        key = (batch.tip, batch.statement.id)
        if (result := self._batch_results.get(key)) is None:
            result = revocations.result_of_batch(batch.statement.id, batch.batch)
            with self._lock:
                put_bounded(self._batch_results, key, result, BATCHES_KEPT)
        return result

    def _load_generator(self) -> bool:
        """Load the generator when it is first needed, and return whether this installation can run it."""
        from facechain.media.regeneration import load_portraits  # noqa: PLC0415 - loads NumPy

        with self._loading:
            if self._has_generator is None:
                try:
                    load_portraits()
                    self._has_generator = True
                except CannotRegenerate as error:
                    _log.warning("portraits that have no stored file cannot be shown or compared: %s", error)
                    self._has_generator = False
            return self._has_generator
