"""Makes one attempt to complete one set: finds each missing file, chooses a peer for it, and stores it."""

import asyncio
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Final

from facechain.consensus.base.errors import DecodeError
from facechain.node.image_store.due.contents import FileGroup, SetContents, SetFacts
from facechain.node.image_store.due.file_rule import Holding
from facechain.node.image_store.due.holdings import Obstacle
from facechain.node.sync.actions import Action, PeerId, Punish
from facechain.node.sync.image_fetch import BAD_FILE
from facechain.node.sync.set_download import SetDownload, SoughtFile

from .set_writer import ForgedFileError, NoRoomError, SetWriter
from .sources import SetSource
from .unfinished import UnfinishedFiles

SHARE_SECONDS: Final = 10.0
"""How long an attempt may run while other work is waiting.

`SEARCH_FACTOR` times the time spent searching for missing files is added to this.
"""
SEARCH_FACTOR: Final = 20
"""Extra seconds that an attempt may run for each second spent searching for missing files.

After an interruption the set must be searched again, which is slow for a million files.
"""


@dataclass(slots=True, kw_only=True)
class SetProgress:
    """What the attempts for one set have found out."""

    obstacle: Obstacle = Obstacle.WAITING
    needed_bytes: int = 0
    """The free space that the next attempt needs, if the obstacle is `NO_ROOM`."""
    first_group: int = 0
    """The index of the group of files at which the next attempt resumes after an interruption."""
    is_in_doubt: bool = False
    """Whether the last bytes raised the doubt of their sender. The peer that has waited longest is then next.

    The set remembers this, because a peer can shed its own doubt by connecting again.
    """


class _InterruptedError(Exception):
    """Ends an attempt that has used up its time while other work or other peers are waiting."""


class Attempt:
    """One pass over the files of a set. After `run`, its attributes say how it went."""

    def __init__(
        self,
        contents: SetContents,
        progress: SetProgress,
        *,
        unfinished: UnfinishedFiles,
        sources: Mapping[PeerId, SetSource],
        perform: Callable[[Iterable[Action]], None],
        must_yield: Callable[[], bool],
    ) -> None:
        """`must_yield` returns whether other work is waiting."""
        self._contents, self._progress, self._unfinished = contents, progress, unfinished
        self._sources, self._perform, self._must_yield = sources, perform, must_yield
        self._began = time.monotonic()
        self._obstacles: set[Obstacle] = set()
        self._failed: set[PeerId] = set()
        """The peers that stalled or broke a rule, and are not asked again in this attempt."""
        self._slow_peer: PeerId | None = None
        """The most recent peer that was slow in its turn. All other peers are asked first."""
        self._has_doubted = False
        self.search_seconds = 0.0
        self.stored = self.left = 0
        """`stored` counts the files that this attempt has stored, and `left` those that are still missing."""
        self.is_interrupted = False

    async def run(self, set_id: bytes) -> None:
        """Fetch what the set lacks. Raises OSError or StoreError if the disk or the store fails."""
        facts = await self._search(partial(self._contents.facts, set_id))
        if facts is None:
            return
        try:
            await self._complete(facts)
        except NoRoomError as error:
            self.left += 1
            self._progress.obstacle, self._progress.needed_bytes = Obstacle.NO_ROOM, error.needed_bytes
        except _InterruptedError:
            self.left += 1
            self._progress.obstacle, self.is_interrupted = Obstacle.WAITING, True
        else:
            order = (Obstacle.OVERSIZED, Obstacle.WAITING, Obstacle.NO_PEER, Obstacle.UNAVAILABLE)
            self._progress.obstacle = next(
                (item for item in order if item in self._obstacles), Obstacle.WAITING
            )

    async def _complete(self, facts: SetFacts) -> None:
        writer = SetWriter(self._contents, facts.batch, self._unfinished)
        groups = enumerate(self._contents.groups(facts))
        first, self._progress.first_group = self._progress.first_group, 0
        while (found := await self._search(lambda: next(groups, None))) is not None:
            number, group = found
            files = group.sought(facts)
            if files and number < first:
                self.left += 1
                self._obstacles.add(Obstacle.WAITING)
            elif files:
                try:
                    await self._complete_group(writer, group, files)
                except _InterruptedError:
                    # Slow peers must not keep the next attempt from the later files, which a fast one may have.
                    self._progress.first_group = number + (self._slow_peer is not None or bool(self._failed))
                    raise
        if facts.is_kept and facts.lacks_parts:
            self.left += 1
            self._obstacles.add(Obstacle.WAITING)

    async def _complete_group(self, writer: SetWriter, group: FileGroup, files: Sequence[SoughtFile]) -> None:
        steps = writer.begin(group, files, set(group.having(Holding.LOST)))
        while await asyncio.to_thread(next, steps, False):  # noqa: FBT003 - the value when no step is left
            pass
        await self._download(writer, group, files)
        self.stored += len(writer.stored)
        self.left += len(files) - len(writer.stored)

    async def _search[T](self, step: Callable[[], T]) -> T:
        def timed() -> T:
            began = time.thread_time()
            try:
                return step()
            finally:
                self.search_seconds += time.thread_time() - began

        return await asyncio.to_thread(timed)

    async def _download(self, writer: SetWriter, group: FileGroup, files: Sequence[SoughtFile]) -> None:
        """Ask the peers in turn, until every file is stored or no remaining peer may have it."""
        lacking: dict[PeerId, set[bytes]] = {}
        while files := [file for file in files if file.digest not in writer.stored]:
            wanted = [file for file in files if file.digest not in writer.refused]
            if (chosen := self._choose(wanted, lacking)) is None:
                self._obstacles.add(self._why_nobody_is_left())
                return
            source, asked = chosen
            if self._has_used_its_time():
                if self._jumps_the_queue(source):
                    # The next attempt asks all peers again, and begins with the later files.
                    self._slow_peer = source.peer
                    raise _InterruptedError
                if self._must_yield():
                    raise _InterruptedError
            not_there = await self._give_turn(source, writer, group, asked)
            lacking.setdefault(source.peer, set()).update(not_there)
            if source.is_slow and len(not_there) < len(asked) and source.peer not in self._failed:
                # A peer that trickles must not keep the files, so the others are asked again. They may have them by now.
                self._slow_peer = source.peer
                lacking = {source.peer: lacking[source.peer]}

    def _jumps_the_queue(self, source: SetSource) -> bool:
        """Return whether more unchecked bytes could keep a peer waiting that this attempt no longer asks."""
        has_waited = source.waits_since < self._began
        return self._has_doubted and not has_waited and len(self._sources) > 1

    def _why_nobody_is_left(self) -> Obstacle:
        if not self._sources:
            return Obstacle.NO_PEER
        return Obstacle.UNAVAILABLE if self._failed.isdisjoint(self._sources) else Obstacle.WAITING

    def _has_used_its_time(self) -> bool:
        return time.monotonic() > self._began + SHARE_SECONDS + SEARCH_FACTOR * self.search_seconds

    def _choose(
        self, files: Sequence[SoughtFile], lacking: Mapping[PeerId, set[bytes]]
    ) -> tuple[SetSource, list[SoughtFile]] | None:
        """Return the next peer that may have some of the files, together with those files.

        Speed counts last, because anybody can quickly send bytes that cannot be checked yet.
        """

        def rank(source: SetSource) -> tuple[bool, int, bool, float]:
            is_preferred = source.is_named and not source.is_slow
            return source.peer != self._slow_peer, -source.doubt, is_preferred, source.bytes_per_second

        queue = sorted(self._sources.values(), key=rank, reverse=True)
        if self._progress.is_in_doubt:
            queue.sort(key=lambda source: source.waits_since)
        for source in queue:
            if not source.is_ready:
                self._failed.add(source.peer)
            if source.peer in self._failed:
                continue
            unknown = (file for file in files if file.digest not in lacking.get(source.peer, ()))
            if asked := [file for file in unknown if not self._is_left_to_another(file.digest, source)]:
                return source, asked
        return None

    def _is_left_to_another(self, digest: bytes, source: SetSource) -> bool:
        """Return whether `source` must let another peer finish a file.

        If a file once had a wrong hash, its download restarts whenever the peer changes. So the peer that began
        it keeps it, unless that peer is slow. A named peer always goes before an unnamed one.
        """
        peer = self._unfinished.sender(digest) if self._unfinished.has_failed(digest) else None
        sender = None if peer is None or peer in self._failed else self._sources.get(peer)
        if sender is None or sender is source or not sender.is_ready:
            return False
        return sender.is_named if sender.is_named != source.is_named else not sender.is_slow

    async def _give_turn(
        self, source: SetSource, writer: SetWriter, group: FileGroup, files: Sequence[SoughtFile]
    ) -> set[bytes]:
        """Download from one peer for a while, and return the files that it lacks."""
        resumed = await asyncio.to_thread(writer.resumed, group.batch, files, source.peer)
        image_bytes_max = self._contents.folders.policy.image_bytes_max
        download = SetDownload(group.batch, resumed, image_bytes_max=image_bytes_max)
        checked_before, doubt_before = writer.checked_bytes, source.doubt
        try:
            received_bytes = await source.take_turn(download, partial(writer.store, group, peer=source.peer))
        except (DecodeError, ForgedFileError) as error:
            self._perform([Punish(source.peer, BAD_FILE, str(error))])
            self._failed.add(source.peer)
            self._has_doubted = self._progress.is_in_doubt = True
            return set()
        if received_bytes:
            is_checked = 2 * (writer.checked_bytes - checked_before) >= received_bytes
            source.unchecked_turns = 0 if is_checked else source.unchecked_turns + 1
            self._progress.is_in_doubt = source.doubt > doubt_before
            self._has_doubted |= self._progress.is_in_doubt
        if not received_bytes and not download.lacking:
            self._failed.add(source.peer)
            source.rest()
        await asyncio.to_thread(self._unfinished.on_lacking, source.peer, download.lacking)
        if download.has_oversized:
            self._obstacles.add(Obstacle.OVERSIZED)
        return download.lacking
