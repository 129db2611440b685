"""Finds which images of a batch's part a node leaves out of downloads, and why.

An image can be withdrawn or erased through another batch that has the same pixels or the same file. Looking
up every image is slow, so this is done once for each part, to find those other batches. Later calls read only
the status of those batches, and examine images only if a status has changed.

Calls read the store, so make them in an executor.
"""

from array import array
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from enum import StrEnum
from functools import cached_property
from typing import Final, NamedTuple, cast

from facechain.consensus.audit.combine_registrations import Result, result_of
from facechain.consensus.audit.revocation import Cause
from facechain.consensus.image_records import Records
from facechain.consensus.state import StateView
from facechain.consensus.statement import BatchHeader
from facechain.consensus.withhold_or_erase_requests import FileState, Publication
from facechain.node.base.sized_cache import SizedCache
from facechain.node.index.chain_index import ChainReader, Place, RecordPlace
from facechain.node.index.record_hashes import maybe_shared

from .batch_cache import BatchCache
from .file_serving_status import CLAIMS_MAX, FileStates
from .key_successors import with_successors
from .related_statements import RelatedStatements
from .revocation_status import RevocationReader

KEPT_BYTES: Final = 48 * 2**20
FILES_SAMPLED: Final = 256
"""Maximum number of file hashes sampled from a part, to estimate the size of its files."""


class LeftOut(StrEnum):
    """Why a download lacks an image. If several reasons apply, the first counts."""

    WITHDRAWN = "withdrawn"
    ERASED = "erased"
    UNPUBLISHED = "unpublished"
    """The key that first registered the image's file has not published it."""
    HIDDEN = "hidden"
    """The node's operator has hidden it."""


@dataclass(frozen=True, slots=True, kw_only=True)
class _Status:
    """The revocation status of a part, and whether it is published or hidden.

    In `withdrawn` and `erased`, the position None stands for all images. Some fields are only compared, to find
    out whether a cached result is still right.
    """

    result: Result
    is_disputed: bool
    """The `result` of a withdrawn part does not show a dispute, which lets a later registration decide."""
    withdrawn: frozenset[int | None]
    erased: frozenset[int | None]
    barred_keys: Sequence[bytes]
    """The keys that cannot publish the erased pixels again."""
    is_published: bool
    is_hidden: bool

    @property
    def concerns_all(self) -> bool:
        return (
            self.result is not Result.VERIFIED
            or None in self.erased
            or self.is_hidden
            or not self.is_published
        )


@dataclass(frozen=True, slots=True, kw_only=True)
class _Sharing:
    """The images of a part that are also registered elsewhere, as of the block at `height`."""

    height: int
    block_hash: bytes
    erasures_read: int
    positions: Sequence[int]
    others: tuple[Place, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class PartImages:
    """The images of one part that downloads leave out, and a sample of the remaining images.

    Images that the operator has hidden individually are not considered.
    """

    result: Result
    left_out: Mapping[LeftOut, Sequence[int]]
    """Maps each reason that occurs to the positions of the images that are left out for it."""
    sample: tuple[bytes, ...] | None
    """File hashes of the remaining images, sampled evenly. None if the part's records were pruned."""


class Removals(NamedTuple):
    """The positions of a part's removed images, as audits need them. An image can be in several of the lists."""

    withdrawn: list[int]
    erased: list[int]
    withdrawn_before: list[int]
    """The images that would be withdrawn, if the key of their oldest registration were not disputed."""


@dataclass(frozen=True, slots=True, kw_only=True)
class _Examined:
    """What was found out about a part. It holds while the `statuses` of the part and of those it shares with do."""

    sharing: _Sharing
    statuses: list[_Status]
    images: PartImages
    removals: Removals | None = None


PartImagesCache = SizedCache[tuple[bytes | None, Place], _Examined]


class LeftOutReader:
    """Examines parts in one snapshot of the chain."""

    def __init__(
        self,
        chain: ChainReader,
        *,
        batches: BatchCache,
        files: FileStates,
        cache: PartImagesCache,
        hidden_ids: frozenset[bytes],
    ) -> None:
        self._chain, self._batches, self._files = chain, batches, files
        self._cache, self._hidden_ids = cache, hidden_ids
        self._revocations = RevocationReader(chain, StateView(chain.reader))
        self._statuses: dict[Place, _Status] = {}
        self._looked_up: dict[Place, _Sharing] = {}

    def of(self, place: Place) -> PartImages:
        """Return what is left of the part at `place`."""
        own = self._status(place)
        if own.result is Result.WITHDRAWN:
            everything = range(self._header(place)[1].record_count)
            return PartImages(result=own.result, left_out={LeftOut.WITHDRAWN: everything}, sample=())
        return self._keep(place, self._examined(place)).images

    def removals(self, place: Place, records: Records) -> Removals:
        """Return the withdrawn and erased images of the part at `place`, also those removed through other batches."""
        found = self._examined(place)
        removals = found.removals or self._find_removals(place, records, found.sharing)
        self._keep(place, replace(found, removals=removals))
        return removals

    def _examined(self, place: Place) -> _Examined:
        known = self._cache.get((self._chain.block_hash(place.height), place))
        known = known and self._if_valid(known, place)
        sharing = known.sharing if known else self._look_up(place)
        statuses = [self._status(place), *map(self._status, sharing.others)]
        if known and known.statuses == statuses:
            return known
        return _Examined(sharing=sharing, statuses=statuses, images=self._examine(place, sharing))

    def _keep(self, place: Place, found: _Examined) -> _Examined:
        positions = len(found.sharing.positions) + sum(map(len, found.images.left_out.values()))
        size_bytes = 1_000 * len(found.statuses) + 4 * positions + 80 * len(found.images.sample or ())
        size_bytes += 36 * sum(map(len, found.removals or ()))
        self._cache.put((self._chain.block_hash(place.height), place), found, size_bytes)
        return found

    def _find_removals(self, place: Place, records: Records, sharing: _Sharing) -> Removals:
        chain, own, everything = self._chain, self._status(place), range(len(records))
        named = (
            _positions(own.withdrawn | own.erased, everything)
            if own.result is Result.VERIFIED
            else everything
        )
        found = Removals([], [], [])
        for index in sorted({*named, *self._in_doubt(records, sharing)}):
            record, at = records[index], RecordPlace(place.height, place.index, index)
            is_withdrawn = self._revocations.in_list(at, record.pixel_hash) is Result.WITHDRAWN
            # `in_list` cannot read a deciding registration that was pruned.
            if is_withdrawn or self._files.stays_withdrawn(chain, record.pixel_hash):
                found.withdrawn.append(index)
            elif self._files.is_withdrawal_passed_over(chain, record.pixel_hash):
                found.withdrawn_before.append(index)
            if own.erased & {None, index} or self._files.state(chain, record.file_hash) is FileState.ERASED:
                found.erased.append(index)
        return found

    def _header(self, place: Place) -> tuple[bytes, BatchHeader]:
        part, header = self._chain.header_at(place)
        return part, cast("BatchHeader", header.batch)

    def _records(self, place: Place) -> Records | None:
        opened = self._batches.open(self._chain, place)
        return None if opened is None else opened.records

    def _status(self, place: Place) -> _Status:
        if place not in self._statuses:
            chain, (part, header) = self._chain, self._header(place)
            reasons = self._revocations.of_batch(part, header, measurements=False)
            erased = frozenset(chain.erasures_of(part))
            self._statuses[place] = _Status(
                result=result_of(reasons),
                is_disputed=any(reason.cause is Cause.KEY_DISPUTED for reason in reasons),
                withdrawn=frozenset(RelatedStatements(chain).placed_withdrawals(part)),
                erased=erased,
                barred_keys=with_successors(chain, chain.header_at(place)[1].author) if erased else (),
                is_published=self._files.publication_at(chain, place) is Publication.PUBLISHED,
                is_hidden=part in self._hidden_ids,
            )
        return self._statuses[place]

    def _if_valid(self, found: _Examined, place: Place) -> _Examined | None:
        """Return a cached result if its lookup of other batches is still valid, and otherwise None.

        A newer batch matters only if it is erased or hidden, or if the part is unsettled: a newer batch can publish
        images that are unpublished, and can become the deciding registration of images whose key is disputed.
        """
        chain, known = self._chain, found.sharing
        if chain.block_hash(known.height) != known.block_hash:
            return None
        is_unsettled = LeftOut.UNPUBLISHED in found.images.left_out or found.images.result is Result.DISPUTED
        if is_unsettled and known.block_hash != chain.tip_hash():
            return None
        erased = [item.erasure.batch for item in chain.erasures_since(known.erasures_read)]
        places = filter(None, map(chain.place_of, erased))
        if any(place in self._look_up(newer).others for newer in places if newer.height > known.height):
            return None
        if self._newest_hidden_height > known.height:
            return None
        return replace(found, sharing=replace(known, erasures_read=known.erasures_read + len(erased)))

    @cached_property
    def _newest_hidden_height(self) -> int:
        places = filter(None, map(self._chain.place_of, self._hidden_ids))
        return max((place.height for place in places), default=0)

    def _look_up(self, place: Place) -> _Sharing:
        if place not in self._looked_up:
            self._looked_up[place] = self._find_sharing(place)
        return self._looked_up[place]

    def _find_sharing(self, place: Place) -> _Sharing:
        chain, positions, others = self._chain, array("I"), set[Place]()
        records = self._records(place) or Records(b"")
        for index in maybe_shared(chain, records):
            record = records[index]
            of_pixels = chain.claims_of_pixels(record.pixel_hash, limit=CLAIMS_MAX)
            of_file = chain.claims_of_file(record.file_hash, limit=CLAIMS_MAX)
            if len(of_pixels) > 1 or len(of_file) > 1:
                positions.append(index)
                others.update(claim.place for claim in (*of_pixels, *of_file))
        tip = chain.sealed_header(chain.tip_hash())
        return _Sharing(
            height=0 if tip is None else tip.height,
            block_hash=chain.tip_hash(),
            erasures_read=len(chain.erasures_since(0)),
            positions=positions,
            others=tuple(sorted(others)),
        )

    def _examine(self, place: Place, sharing: _Sharing) -> PartImages:
        own, records = self._status(place), self._records(place)
        everything = range(self._header(place)[1].record_count)
        reasons = dict.fromkeys(_positions(own.erased, everything), LeftOut.ERASED)
        reasons |= dict.fromkeys(_positions(own.withdrawn, everything), LeftOut.WITHDRAWN)
        sample = None
        if records is not None:
            for index in everything if own.is_hidden else self._in_doubt(records, sharing):
                found = self._reason(RecordPlace(place.height, place.index, index), records)
                if found is LeftOut.UNPUBLISHED and not own.is_published:
                    continue
                if found is LeftOut.WITHDRAWN or (found is not None and index not in reasons):
                    reasons[index] = found
            remaining = [index for index in everything if index not in reasons]
            sample = tuple(records[index].file_hash for index in spread(remaining, FILES_SAMPLED))
        left_out: dict[LeftOut, array[int]] = {}
        for index, reason in sorted(reasons.items()):
            left_out.setdefault(reason, array("I")).append(index)
        return PartImages(result=own.result, left_out=left_out, sample=sample)

    def _in_doubt(self, records: Records, sharing: _Sharing) -> Iterable[int]:
        """Return the positions of the images that must be examined individually.

        These are the images with another registration that may be withdrawn, disputed, erased, hidden or
        unpublished.
        """
        named = set[bytes]()
        for other in sharing.others:
            status = self._status(other)
            if status.concerns_all:
                return sharing.positions
            if status.withdrawn or status.erased:
                if (theirs := self._records(other)) is None:
                    return sharing.positions
                for index in _positions(status.withdrawn | status.erased, range(len(theirs))):
                    named |= {theirs[index].pixel_hash, theirs[index].file_hash}
        shared = ((index, records[index]) for index in (sharing.positions if named else ()))
        return [index for index, record in shared if record.pixel_hash in named or record.file_hash in named]

    def _reason(self, at: RecordPlace, records: Records) -> LeftOut | None:
        record = records[at.record]
        state = self._files.state(self._chain, record.file_hash)
        if (
            state is FileState.WITHDRAWN
            or self._revocations.in_list(at, record.pixel_hash) is Result.WITHDRAWN
        ):
            return LeftOut.WITHDRAWN
        if state is FileState.ERASED:
            return LeftOut.ERASED
        if state is not FileState.PUBLISHED:
            return LeftOut.UNPUBLISHED
        deciding = self._files.deciding_batches(self._chain, record.file_hash) if self._hidden_ids else ()
        return None if self._hidden_ids.isdisjoint(deciding) else LeftOut.HIDDEN


def spread[T](items: Sequence[T], count: int) -> list[T]:
    """Return at most `count` evenly spaced items."""
    count = min(count, len(items))
    return [items[at * len(items) // count] for at in range(count)]


def _positions(named: frozenset[int | None], everything: range) -> Iterable[int]:
    if None in named:
        return everything
    return [index for index in named if index is not None and index in everything]
