"""Determines which registered images this node lacks and may fetch.

It also removes cached images that were withdrawn or whose blocks left the chain. Calls read the store and the
image folders, so make them in an executor.
"""

import time
from collections.abc import Collection, Iterable, Mapping
from dataclasses import replace
from typing import Final

from facechain.consensus.block import Block
from facechain.consensus.payloads import Retract, RoleApproval, RoleProposal
from facechain.consensus.reinstatement import split_targets
from facechain.consensus.state import StateView
from facechain.consensus.statement import Statement
from facechain.consensus.withhold_or_erase_requests import FileState, Publication
from facechain.node.base.bounded_dict import put_bounded
from facechain.node.chain.active_chain import ActiveChain
from facechain.node.image_store.storage.combined_store import ImageFolders
from facechain.node.index.chain_index import ChainReader, Place
from facechain.node.proofs.file_serving_status import FileStates
from facechain.node.store.schema import Table, height_key
from facechain.node.sync.image_fetch import WantedFiles
from facechain.node.wire.limits import MAX_FILES_LISTED

from .block_images import BlockImages, batch_files, block_files, images_at
from .contents import SetContents
from .file_rule import Holding
from .regenerated_portraits import PortraitRecipes

PATIENCE_SECONDS: Final = 300.0
"""For so long after the first search in vain, a block's portraits are still asked for, since an upload may be late."""
BLOCKS_IN_VAIN_MAX: Final = 64
"""Below this many blocks whose portraits no peer had, none are asked for. It bounds the requests after a start."""

BLOCKS_PER_SEARCH: Final = 256
"""Maximum number of blocks that one search for missing images examines."""

BATCH_BYTES_MIN: Final = 256
"""A block body smaller than this cannot register any image, so the search for missing images skips it."""

CLAIMS_MAX: Final = 16
"""Maximum number of registrations that are read for one cached image, to see if it is in a withdrawn, pruned batch."""

REFUSED_MAX: Final = 65_536
"""Maximum number of file hashes remembered as not being images, so that the files are not fetched again."""


class PortraitSearches:
    """Remembers the blocks whose portraits no peer had. One thread may change it while others read.

    The chain does not say whether a batch's files were uploaded. So a node asks its peers for portraits as for any
    images, but soon gives up, because it can regenerate them. Times are monotonic seconds.
    """

    def __init__(self) -> None:
        self._in_vain_since: dict[int, float] = {}
        self._given_up_below = 0

    def on_searched(self, height: int, *, got: int, now: float) -> None:
        """Note that a search for the portraits of a block brought `got` files."""
        if got:
            self._in_vain_since.pop(height, None)
        elif height >= self._given_up_below:
            self._in_vain_since.setdefault(height, now)
            if len(self._in_vain_since) > BLOCKS_IN_VAIN_MAX:
                self._given_up_below = min(self._in_vain_since) + 1
                del self._in_vain_since[self._given_up_below - 1]

    def on_new_blocks(self, lowest: int) -> None:
        """Forget the blocks from the height `lowest` on, which a reorganisation may have replaced."""
        self._in_vain_since = {at: since for at, since in self._in_vain_since.items() if at < lowest}
        self._given_up_below = min(self._given_up_below, lowest)

    def was_in_vain(self, height: int) -> bool:
        """Return whether the peers probably lack the portraits of a block."""
        return height < self._given_up_below or height in self._in_vain_since

    def is_given_up(self, height: int, now: float) -> bool:
        """Return whether the portraits of a block are no longer searched for."""
        return height < self._given_up_below or now - self._in_vain_since.get(height, now) > PATIENCE_SECONDS


class MissingImages:
    """Finds the registered images that this node lacks and may fetch."""

    def __init__(self, chain: ActiveChain, folders: ImageFolders) -> None:
        self._chain = chain
        self._folders = folders
        self._contents = SetContents(chain, folders)
        self._states = FileStates()
        self._refused: dict[bytes, None] = {}
        self._recipes = PortraitRecipes()
        self.portrait_searches = PortraitSearches()

    def refuse(self, digest: bytes) -> None:
        """Remember not to fetch this file again, because it is not an acceptable image."""
        put_bounded(self._refused, digest, None, REFUSED_MAX)

    def at(self, height: int) -> tuple[WantedFiles, ...]:
        """Return download requests for the image files that this node lacks from its chain's block at `height`."""
        with self._chain.snapshot() as chain:
            if not self._may_have_files(chain, height):
                return ()
            images = images_at(chain, StateView(chain.reader), height)
            portraits = self._spare_portraits(chain, height)
            # A mirror fetches the images of its sets by itself.
            mirrored = self._mirrored(chain, height) if self._folders.policy.is_mirror else set()
        if images is None:
            return ()
        if self.portrait_searches.is_given_up(height, time.monotonic()):
            return self._missing(images, skipped=portraits | mirrored)
        found = self._missing(images, skipped=mirrored)
        has_portraits = any(not portraits.isdisjoint(wanted.missing.values()) for wanted in found)
        return tuple(replace(wanted, has_portraits=has_portraits) for wanted in found)

    def _mirrored(self, chain: ChainReader, height: int) -> set[bytes]:
        is_kept = self._folders.policy.kept_authors(chain)
        kept = (item for item in chain.statements_at(height) if item is not None and is_kept(item.author))
        return {digest for item in kept for digest in batch_files(item)}

    def _spare_portraits(self, chain: ChainReader, height: int) -> set[bytes]:
        """Return the files of a block that this node can do without: public portraits that it has not lost."""
        portraits, others = set[bytes](), list[Statement]()
        for index, item in enumerate(chain.statements_at(height)):
            if item is not None and item.header.batch is not None:
                if self._recipes.at(chain, Place(height, index)) is None:
                    others.append(item)
                else:
                    portraits.update(batch_files(item))
        for item in others if portraits else ():
            portraits.difference_update(batch_files(item))
        return portraits - self._folders.uploaded.awaited(portraits)

    def is_unlikely(self, wanted: WantedFiles) -> bool:
        """Return whether a file is a portrait of a block whose portraits no peer had."""
        return wanted.has_portraits and self.portrait_searches.was_in_vain(wanted.height)

    def _may_have_files(self, chain: ChainReader, height: int) -> bool:
        """Return whether the block at `height` has a batch whose image files are offered for download."""
        body = chain.body(chain.block_hash(height) or bytes(32))
        numbered = () if body is None else enumerate(body.statements)
        places = (Place(height, index) for index, item in numbered if item.header.batch is not None)
        return any(self._states.publication_at(chain, at) is not Publication.UNPUBLISHED for at in places)

    def newest(self, lowest: int, highest: int) -> tuple[tuple[WantedFiles, ...], int]:
        """Search from the height `highest` down to `lowest` for a block whose image files this node lacks.

        Returns (download requests for the first such block, height at which to continue the search). The
        requests are empty if no block was found. At most `BLOCKS_PER_SEARCH` blocks are examined per call.
        """
        first = max(lowest, highest - BLOCKS_PER_SEARCH + 1)
        for height in self._with_bodies(first, highest):
            found = self.at(height)
            if found:
                return found, height - 1
        return (), first - 1

    def _with_bodies(self, lowest: int, highest: int) -> list[int]:
        """Return the heights from `highest` down to `lowest` of the blocks that could register images.

        Only the size of each body is checked, which quickly rules out the many empty blocks.
        """
        with self._chain.store.read() as reader:
            active = reader.scan(
                Table.ACTIVE, start=height_key(lowest), stop=height_key(highest + 1), reverse=True
            )
            return [
                int.from_bytes(key, "big")
                for key, block_hash in active
                if len(reader.get(Table.BODIES, block_hash) or b"") >= BATCH_BYTES_MIN
            ]

    def one(self, digest: bytes) -> WantedFiles | None:
        """Return a download request for a single image, the one with the file hash `digest`.

        Returns None if the image is not registered, was hidden by this node's operator, or may not be
        distributed.
        """
        allowed = self.allowed((digest,))
        if not allowed or digest in self._refused:
            return None
        with self._chain.snapshot() as chain:  # the body may be pruned
            places = chain.claims_of_file(digest, limit=1)
            sealed = chain.sealed_header(chain.block_hash(places[0].height) or b"") if places else None
            is_portrait = bool(places) and self._recipes.at(chain, places[0].place) is not None
        if sealed is None:
            return None
        return WantedFiles(
            block_hash=sealed.hash,
            start=0,
            height=sealed.header.height,
            time_s=sealed.header.time_ms // 1_000,
            missing={0: digest},
            private=_private(allowed, (digest,)),
            is_single=True,
            has_portraits=is_portrait and not self._folders.uploaded.awaited((digest,)),
        )

    def allowed(self, digests: Iterable[bytes]) -> dict[bytes, FileState]:
        """Return those of these files that this node fetches if it lacks them, each as public or private."""
        found = self._contents.absent_images(list(digests))
        due = [digest for digest, state in found.items() if state in {Holding.NOT_ARRIVED, Holding.LOST}]
        with self._chain.snapshot() as chain:
            return {digest: state for digest in due if (state := self._states.state(chain, digest))}

    def _missing(self, images: BlockImages, skipped: Collection[bytes] = ()) -> tuple[WantedFiles, ...]:
        self._drop_withdrawn(images.withdrawn)
        sought = [name for name in images.files if name not in skipped]
        if not sought:
            return ()
        known = {*skipped, *self._folders.among(sought)}
        allowed = self.allowed(name for name in images.files if name not in known)
        lists: dict[int, dict[int, bytes]] = {}
        for number, name in enumerate(images.files):
            if name in known or name in self._refused or name not in allowed:
                continue
            known.add(name)
            start, item = number - number % MAX_FILES_LISTED, number % MAX_FILES_LISTED
            lists.setdefault(start, {})[item] = name
        return tuple(
            WantedFiles(
                block_hash=images.block_hash,
                start=start,
                height=images.height,
                time_s=images.time_s,
                missing=missing,
                private=_private(allowed, missing.values()),
            )
            for start, missing in lists.items()
        )

    def withdraw(self, retracts: Iterable[Retract]) -> list[int]:
        """Remove withdrawn files from the cache, and return the heights of the blocks that registered them."""
        by_target: dict[bytes, set[int | None]] = {}
        for retract in retracts:
            by_target.setdefault(retract.target, set()).add(retract.record)
        heights, withdrawn = set[int](), list[bytes]()
        with self._chain.snapshot() as chain:
            for target, records in by_target.items():
                if (place := chain.place_of(target)) is not None:
                    heights.add(place.height)
                    withdrawn += self._files_of(chain, place, records)
        self._drop_withdrawn(withdrawn)
        return sorted(heights)

    def reinstated(self, decisions: Iterable[Statement]) -> set[int]:
        """Return the heights of the blocks that registered what these proposals and approvals have reinstated."""
        heights: set[int] = set()
        with self._chain.snapshot() as chain:
            for statement in decisions:
                payload = statement.decode_payload()
                proposal = payload.proposal if isinstance(payload, RoleApproval) else statement.id
                entry = StateView(chain.reader).proposal(proposal)
                if entry is not None and entry.effective_height:
                    targets = split_targets(RoleProposal.decode(entry.payload).targets or b"")
                    heights.update(
                        place.height for item in targets if (place := chain.place_of(item.statement))
                    )
        return heights

    def _drop_withdrawn(self, digests: Collection[bytes]) -> None:
        """Remove withdrawn files from the cache of images that were fetched from peers.

        A file can be registered more than once. It stays if only a later registration was withdrawn, not the
        first.
        """
        held = self._folders.fetched.among(digests)
        if held:
            self._folders.fetched.remove(held.difference(self.allowed(held)))

    def _files_of(self, chain: ChainReader, place: Place, records: Collection[int | None]) -> list[bytes]:
        """Return the file hashes of the images at these indices in the batch at `place`. None stands for all.

        If the batch's records were pruned, only its cached files are found.
        """
        is_whole = None in records
        if (batch := chain.statement_at(place)) is not None:
            return [name for index, name in enumerate(batch_files(batch)) if is_whole or index in records]
        sealed = chain.sealed_header(chain.block_hash(place.height) or b"")
        names = [] if sealed is None else self._folders.fetched.dated(sealed.header.time_ms // 1_000)
        return [
            name
            for name in names
            for claim in chain.claims_of_file(name, limit=CLAIMS_MAX)
            if claim.place == place and (is_whole or claim.record in records)
        ]

    def forget(self, disconnected: Iterable[Block], waiting: Iterable[Statement]) -> None:
        """Remove cached images of disconnected blocks, unless the active chain or the mempool also registers them."""
        known = {name for statement in waiting for name in batch_files(statement)}
        with self._chain.snapshot() as chain:
            for block in disconnected:
                self._folders.recent.remove(block_files(block.body))
                held = self._folders.fetched.among(block_files(block.body))
                gone = [
                    name for name in held if name not in known and not chain.claims_of_file(name, limit=1)
                ]
                self._folders.fetched.remove(gone)


def _private(allowed: Mapping[bytes, FileState], digests: Iterable[bytes]) -> frozenset[bytes]:
    """Return those of `digests` whose files are registered as private, and so are accepted only if encrypted."""
    return frozenset(digest for digest in digests if allowed[digest] is FileState.PRIVATE)
