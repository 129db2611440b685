"""Finds the image of a published batch that a text chooses, by the rule of `base.face_rule`.

The choice reads nothing but the chain, so that all nodes agree. Whether this node has the image's file, or hides it,
plays no part. Two caches make a request cost the same in a batch of any size: the candidates of a filter, which
never change, and what is known about withdrawals, which holds until the next block. The candidates of a new
filter are computed in a lane of their own, so that pages do not wait for them.
"""

from bisect import bisect_right
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from functools import partial
from itertools import accumulate
from threading import Lock
from typing import TYPE_CHECKING, Any, Final, Protocol

from facechain.consensus.audit.combine_registrations import Result
from facechain.consensus.image_records import Record
from facechain.consensus.statement import Statement
from facechain.consensus.withhold_or_erase_requests import FileState, Publication
from facechain.media.portraits.options import ATTRIBUTES
from facechain.media.portraits.recipe import PortraitRecipe
from facechain.node.api.base.chain_snapshot import ChainSnapshot, SnapshotReader
from facechain.node.api.base.error_responses import ApiProblem, batch_not_found, not_found
from facechain.node.api.base.face_rule import choose
from facechain.node.api.base.lanes import Lane, in_lane
from facechain.node.api.base.shared_tasks import SharedTasks
from facechain.node.base.bounded_dict import put_bounded
from facechain.node.index.chain_index import Place, RecordPlace
from facechain.node.proofs.batch_cache import CachedBatch
from facechain.node.proofs.revocation_status import RevocationReader

from .batch_parts import group_parts

if TYPE_CHECKING:
    import numpy as np
    from numpy.typing import NDArray

CLUSTER: Final = "cluster"
BATCHES_KEPT: Final = 64
"""Most batches whose withdrawals are cached. An image takes one byte."""
FILTERS_KEPT: Final = 1_024
CANDIDATES_KEPT: Final = 4_000_000
"""Most candidates that are cached for all filters together. Each takes four bytes."""
FILTERS_WAITING_MAX: Final = 128
"""Most new filters that wait for their candidates. Requests with further ones get 503."""


_UNKNOWN, _PRESENT, _REMOVED = range(3)


class Labels(Protocol):
    """The labels of the images that one statement registers, as the filters of a batch's page read them."""

    @property
    def recipe(self) -> PortraitRecipe | None:
        """The published seed and options, or None if the images have no attributes."""

    def column(self, name: str) -> NDArray[np.unsignedinteger[Any]]:
        """Return a number for each image: its cluster, or the position of its value in `ATTRIBUTES`."""


@dataclass(frozen=True, slots=True, kw_only=True)
class FaceFilter:
    """The labels that narrow the choice."""

    attributes: tuple[tuple[str, tuple[str, ...]], ...] = ()
    """Attributes with their allowed values, as in `PortraitOptions.allowed`."""
    cluster: int | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class ChosenFace:
    """The image that a text chooses."""

    part: bytes
    """The id of the statement that registers it."""
    place: Place
    record: Record


type _Key = tuple[tuple[bytes, ...], FaceFilter]
"""The ids of a batch's parts, and a filter."""


class _NewFilterError(Exception):
    """The candidates of a filter are not cached."""

    def __init__(self, key: _Key) -> None:
        self.key = key


class _BatchAtTip:
    """A published batch at one tip. Its images are numbered from 0 across the parts, and looked at when first drawn."""

    def __init__(self, snapshot: ChainSnapshot, batch: bytes) -> None:
        import numpy as np  # noqa: PLC0415 - a node starts without NumPy

        chain = snapshot.chain
        self.tip, self.parts = snapshot.tip.hash, group_parts(snapshot, batch)
        self.places = [place for place in map(chain.place_of, self.parts) if place is not None]
        if not self.places:
            raise batch_not_found(batch)
        if any(snapshot.files.publication_at(chain, at) is not Publication.PUBLISHED for at in self.places):
            raise not_found("not-published", "the images of this batch are not published", got=batch.hex())
        headers = (chain.header_at(place)[1].batch for place in self.places)
        self._starts = [0, *accumulate(0 if header is None else header.record_count for header in headers)]
        self.count = self._starts[-1]
        self._states = np.zeros(self.count, np.uint8)
        self._erased: dict[int, frozenset[int | None]] = {}

    def choose(
        self, snapshot: ChainSnapshot, text: bytes, candidates: NDArray[np.uint32]
    ) -> ChosenFace | None:
        """Return the image that a text chooses among those with these numbers, or None if none is left."""
        import numpy as np  # noqa: PLC0415 - a node starts without NumPy

        revocations = RevocationReader(snapshot.chain, snapshot.state)

        def is_removed(position: int) -> bool:
            number = int(candidates[position])
            if self._states[number] == _UNKNOWN:
                self._states[number] = (
                    _REMOVED if self._is_removed(snapshot, revocations, number) else _PRESENT
                )
            return bool(self._states[number] == _REMOVED)

        def positions_after(position: int) -> Iterable[int]:
            left = np.flatnonzero(self._states[candidates] != _REMOVED)
            return map(int, np.roll(left, -np.searchsorted(left, position)))

        position = choose(text, len(candidates), is_removed, positions_after)
        if position is None:
            return None
        part, index = self._locate(int(candidates[position]))
        record = self._open(snapshot, part).records[index]
        return ChosenFace(part=self.parts[part], place=self.places[part], record=record)

    def all_numbers(self) -> NDArray[np.uint32]:
        """Return the candidates of a choice without a filter."""
        import numpy as np  # noqa: PLC0415 - a node starts without NumPy

        return np.arange(self.count, dtype=np.uint32)

    def _locate(self, number: int) -> tuple[int, int]:
        part = bisect_right(self._starts, number) - 1
        return part, number - self._starts[part]

    def _open(self, snapshot: ChainSnapshot, part: int) -> CachedBatch:
        opened = snapshot.batches.open(snapshot.chain, self.places[part])
        if opened is None:
            raise _pruned()
        return opened

    def _is_removed(self, snapshot: ChainSnapshot, revocations: RevocationReader, number: int) -> bool:
        """Return whether `GET /v1/batches/{id}/withdrawals` lists an image as withdrawn or erased."""
        chain, (part, index) = snapshot.chain, self._locate(number)
        opened, place = self._open(snapshot, part), self.places[part]
        if part not in self._erased:
            self._read_part(snapshot, revocations, part)
        if self._states[number] == _REMOVED or index in self._erased[part]:
            return True
        record, here = opened.records[index], RecordPlace(place.height, place.index, index)
        if snapshot.files.state(chain, record.file_hash) is FileState.ERASED:
            return True
        claims = chain.claims_of_pixels(record.pixel_hash, limit=2)
        if len(claims) > 1 and revocations.of_pixels(record.pixel_hash) is None:
            raise _pruned()  # the image's first registration may be withdrawn, and other nodes would know
        if len(claims) > 1 or index in opened.named:
            return revocations.in_list(here, record.pixel_hash) is Result.WITHDRAWN
        return False

    def _read_part(self, snapshot: ChainSnapshot, revocations: RevocationReader, part: int) -> None:
        """Read what concerns all images of a part. If it is withdrawn or erased as a whole, mark them at once."""
        erased = frozenset(snapshot.chain.erasures_of(self.parts[part]))
        result = revocations.result_of_batch(self.parts[part], self._open(snapshot, part).batch)
        if None in erased or result is Result.WITHDRAWN:
            self._states[self._starts[part] : self._starts[part + 1]] = _REMOVED
        self._erased[part] = erased


class FaceChooser:
    """Chooses images for texts. Use it on the event loop."""

    def __init__(
        self, reader: SnapshotReader, labels_of: Callable[[ChainSnapshot, Statement], Labels]
    ) -> None:
        self._reader, self._labels_of = reader, labels_of
        self._batches: dict[bytes, _BatchAtTip] = {}
        self._candidates: dict[_Key, NDArray[np.uint32]] = {}
        self._keeping = Lock()
        self._filtering: SharedTasks[NDArray[np.uint32]] = SharedTasks("filtering faces", FILTERS_WAITING_MAX)

    async def choose[T](
        self, batch: bytes, text: bytes, wanted: FaceFilter, then: Callable[[ChainSnapshot, ChosenFace], T]
    ) -> T:
        """Find the image that a text chooses, and return what `then` makes of it in the same snapshot.

        `batch` is the id of a batch's group, or of any of its parts.

        Raises:
            ApiProblem: 404 if there is no such image or this node cannot tell which it is, 400 if attributes
                are asked of a batch that has none, and 503 if too many new filters are waiting.
        """
        computed: dict[_Key, NDArray[np.uint32]] = {}  # the cache may drop them before they are used

        def compute(snapshot: ChainSnapshot) -> T:
            return then(snapshot, self._choose(snapshot, batch, text, wanted, computed))

        while True:
            try:
                return await self._reader.view(compute)
            except _NewFilterError as error:
                key = error.key
            computed[key] = await self._filtering.run(key, partial(self._add_filter, key))

    async def close(self) -> None:
        """Cancel the filters that are waiting."""
        await self._filtering.close()

    def _choose(
        self,
        snapshot: ChainSnapshot,
        batch: bytes,
        text: bytes,
        wanted: FaceFilter,
        computed: Mapping[_Key, NDArray[np.uint32]],
    ) -> ChosenFace:
        found = self._batches.get(batch)
        if found is None or found.tip != snapshot.tip.hash:
            found = _BatchAtTip(snapshot, batch)
        with self._keeping:
            put_bounded(self._batches, batch, found, BATCHES_KEPT, refresh=True)
        key = (found.parts, wanted)
        if (candidates := computed.get(key, self._candidates.get(key))) is None:
            if wanted != FaceFilter():
                raise _NewFilterError(key)
            candidates = self._keep(key, found.all_numbers())
        if not len(candidates):
            raise not_found("no-face", "no image in this batch has these labels", got=batch.hex())
        if (face := found.choose(snapshot, text, candidates)) is None:
            raise not_found(
                "no-face", "every image that could be chosen is withdrawn or erased", got=batch.hex()
            )
        return face

    async def _add_filter(self, key: _Key) -> NDArray[np.uint32]:
        if (found := self._candidates.get(key)) is not None:
            return found
        with in_lane(Lane.FACE_FILTERS):
            return self._keep(key, await self._reader.view(lambda snapshot: self._filter(snapshot, *key)))

    def _keep(self, key: _Key, found: NDArray[np.uint32]) -> NDArray[np.uint32]:
        with self._keeping:
            put_bounded(self._candidates, key, found, FILTERS_KEPT)
            while len(self._candidates) > 1 and sum(map(len, self._candidates.values())) > CANDIDATES_KEPT:
                del self._candidates[next(iter(self._candidates))]
        return found

    def _filter(
        self, snapshot: ChainSnapshot, parts: tuple[bytes, ...], wanted: FaceFilter
    ) -> NDArray[np.uint32]:
        """Return the numbers of the images that have the wanted labels, whether or not they are withdrawn."""
        import numpy as np  # noqa: PLC0415 - a node starts without NumPy

        allowed = {
            name: [list(ATTRIBUTES[name]).index(value) for value in values]
            for name, values in wanted.attributes
        }
        if wanted.cluster is not None:
            allowed[CLUSTER] = [wanted.cluster]
        matches = []
        for part in parts:
            if (place := snapshot.chain.place_of(part)) is None:
                raise batch_not_found(part)
            if (statement := snapshot.chain.statement_at(place)) is None:
                raise _pruned()
            labels = self._labels_of(snapshot, statement)
            if wanted.attributes and labels.recipe is None:
                name = wanted.attributes[0][0]
                message = f"the images of this batch do not have the {name} attribute; you can filter them only by cluster"
                raise ApiProblem(400, "bad-request", message, expected=CLUSTER, got=name)
            columns = [np.isin(labels.column(name), values) for name, values in allowed.items()]
            matches.append(np.logical_and.reduce(columns))
        return np.flatnonzero(np.concatenate(matches)).astype(np.uint32)


def _pruned() -> ApiProblem:
    message = "this node has pruned records that the choice depends on; ask a node that keeps all blocks"
    return not_found("evidence-unavailable", message)
