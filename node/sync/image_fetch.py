"""Fetches image files from peers, as a state machine without I/O.

The caller lists the files that it wants. This module asks peers which of them they have, requests them, and
accepts a file only if its SHA-256 is one that was requested. The caller stores the results.

Each peer has at most one pending request, and only a few peers have one at a time, so that blocks and
statements never queue behind many images.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from itertools import islice

from facechain.consensus.base.errors import DecodeError
from facechain.consensus.base.hashing import sha256
from facechain.node.wire.length_prefixed_files import split_objects
from facechain.node.wire.limits import (
    FILE_PEERS_ASKED,
    MAX_FILE_BYTES,
    MAX_FILE_CHUNK_BYTES,
    MAX_FILE_REQUESTS,
    MAX_FILES_ASKED,
)
from facechain.node.wire.messages import Files, GetFiles, GetHeldFiles, HeldFiles

from .actions import Action, PeerId, Punish, Send
from .partial_files import PartialFile, PartialFiles
from .request_timeouts import ReplyClock

BAD_FILE = "bad-file"
"""The reason for punishing a peer whose reply does not contain the requested files."""


@dataclass(frozen=True, slots=True, kw_only=True)
class FetchLimits:
    """Limits and timeouts for fetching image files. Times are in seconds."""

    peers_asked: int = FILE_PEERS_ASKED
    requests: int = MAX_FILE_REQUESTS
    """Maximum number of peers with a pending file request at one time."""
    first_request: int = 64
    """Number of image files asked for in the first request to a peer.

    Each later request asks for twice as many files as the peer's previous reply contained.
    """
    held_timeout: float = 10.0
    """Seconds to wait for a peer to say which of a block's image files it has."""
    files_timeout: float = 30.0
    """Seconds to wait for a peer to send requested image files.

    Time that the peer spends answering earlier requests is not counted.
    """


DEFAULT_LIMITS = FetchLimits()

Place = tuple[bytes, int]
"""The key that identifies one search for missing image files.

It is (block hash, number of the first image) for a block's files, and (file hash, -1) for a single file.
"""


@dataclass(frozen=True, slots=True, kw_only=True)
class WantedFiles:
    """A list of image files that this node lacks and wants to fetch from peers.

    The files all belong to one block. With the block's images numbered from 0, the list covers those from
    `start` on.
    """

    block_hash: bytes
    start: int
    height: int
    time_s: int
    """Unix time of the block that registered these image files.

    When the cache of fetched files is full, the files of the oldest blocks are deleted first.
    """
    missing: Mapping[int, bytes]
    """The SHA-256 hashes of the missing image files, each listed once.

    Each key is an offset: key 0 is the block's image number `start`, key 1 is the next image, and so on.
    """
    private: frozenset[bytes] = frozenset()
    """Hashes of the missing files that belong to private batches and are therefore encrypted."""
    is_single: bool = False
    """Whether this search is for one image file that a client is waiting for.

    Such a file is requested directly, without first asking peers whether they have it.
    """
    has_portraits: bool = False
    """Whether the search is also for public portraits, which their author may never have uploaded."""

    @property
    def place(self) -> Place:
        """The key under which the search for these image files is tracked.

        It is (block hash, number of the first image covered) for a block's files, and (file hash, -1) for a
        single file.
        """
        return (self.missing[0], -1) if self.is_single else (self.block_hash, self.start)


@dataclass(frozen=True, slots=True, kw_only=True)
class FetchResult:
    """The outcome of asking peers for missing image files: `got` files arrived, and `left` are still missing."""

    wanted: WantedFiles
    """The list of image files that peers were asked for.

    If a block's files were split into several lists, this is the list whose search finished last.
    """
    got: int
    left: int


@dataclass(frozen=True, slots=True, kw_only=True)
class FileDelivery:
    """Image files that one peer sent. Each has been verified against its requested hash."""

    wanted: WantedFiles
    """The list of missing files for which the peer was asked."""
    files: Mapping[bytes, bytes]
    """File contents by SHA-256 hash."""


@dataclass(slots=True, kw_only=True)
class _Search:
    """The state of the search for one list of wanted files."""

    wanted: WantedFiles
    missing: dict[int, bytes]
    asked: set[int] = field(default_factory=set)
    """Positions in `missing` of the image files that have been requested from a peer and have not arrived yet."""
    held: dict[PeerId, set[int]] = field(default_factory=dict)
    """For each peer, the wanted image files that it claims to have, given as keys of `missing`."""
    questions: dict[PeerId, float] = field(default_factory=dict)
    """For each peer that has not yet said which image files it has, the monotonic time at which it was asked."""

    def of(self, peer: PeerId, most: int) -> dict[bytes, int]:
        """Choose up to `most` missing image files that `peer` claims to have and that nobody has been asked for.

        The result maps each file's hash to its key in `missing`.
        """
        free = ((name, item) for item, name in self.missing.items() if self.is_free(peer, item))
        return dict(islice(free, most))

    def is_free(self, peer: PeerId, item: int) -> bool:
        """Return whether the file with the key `item` in `missing` is not yet requested, and `peer` claims to have it."""
        return item in self.missing and item in self.held.get(peer, ()) and item not in self.asked


@dataclass(slots=True, kw_only=True)
class _ImageRequest:
    place: Place
    files: dict[bytes, int]
    """Maps the hash of each requested image file to its key in `WantedFiles.missing`, in the order of the request."""
    asked: float
    is_late: bool = False
    part: PartialFile | None = None
    """The partly received file that the reply should continue."""


@dataclass(slots=True, kw_only=True)
class _FetchPeer:
    clock: ReplyClock
    next_request: int
    request: _ImageRequest | None = None
    is_storing: bool = False
    """Whether the files that this peer last sent are still being stored.

    The peer gets no new request until the caller reports, with `FileFetch.on_kept`, that they are stored.
    """
    takes_over: bool = True
    """Whether this peer may be asked to resume downloads that began on other connections."""
    seconds: float = 0.0
    """Seconds that the peer took to answer its last file request."""

    @property
    def is_late(self) -> bool:
        """Whether the peer's pending file request has timed out."""
        return self.request is not None and self.request.is_late

    def is_overdue(self, asked: float, timeout: float, now: float, *, is_needed: bool) -> bool:
        """Return whether a request has timed out.

        A slow transfer extends the timeout only if `is_needed` is set.
        """
        extra = self.clock.extra_seconds(MAX_FILE_CHUNK_BYTES) if is_needed else 0.0
        return now - asked - self.clock.waited(asked) >= timeout + extra


class FileFetch:
    """Decides which peer to ask for which missing image file, and verifies the files that arrive.

    The caller reports each event by calling an `on_*` method, and carries out the returned actions. Times are
    monotonic seconds.
    """

    def __init__(
        self, clocks: Mapping[PeerId, ReplyClock] | None = None, limits: FetchLimits = DEFAULT_LIMITS
    ) -> None:
        """Start with no peers and no wanted files.

        `clocks` tells when each peer last answered any request, including those for blocks and statements.
        With it, a file request does not time out merely because the peer is still answering earlier requests.
        """
        self._clocks = {} if clocks is None else clocks
        self._limits = limits
        self._peers: dict[PeerId, _FetchPeer] = {}
        self._searches: dict[Place, _Search] = {}
        self._parts = PartialFiles()
        self._turn = 0
        self._ended: dict[int, tuple[int, int]] = {}
        """Running totals of (files received, files still missing) for each block, by height.

        A block has an entry while some of the searches for its image files have finished and others have not.
        """
        self.finished: list[FetchResult] = []
        """Results of finished searches. The caller removes them from this list."""

    @property
    def searches(self) -> int:
        """Number of searches for missing image files that are in progress."""
        return len(self._searches)

    @property
    def has_peers(self) -> bool:
        """Whether any connected peer can be asked for files."""
        return bool(self._peers)

    def on_connected(self, peer: PeerId) -> None:
        """Add a peer that can be asked for files."""
        clock = self._clocks.get(peer) or ReplyClock()
        self._peers[peer] = _FetchPeer(clock=clock, next_request=self._limits.first_request)

    def on_disconnected(self, peer: PeerId, now: float) -> list[Action]:
        """Remove a peer, and send its pending file requests to other peers."""
        state = self._peers.pop(peer, None)
        if state is None:
            return []
        if state.request is not None:
            self._release(state.request)
        for search in self._searches.values():
            search.held.pop(peer, None)
            search.questions.pop(peer, None)
        return self._ask(now)

    def want(self, wanted: WantedFiles, now: float) -> list[Action]:
        """Start asking peers for missing files. When the search ends, its result is appended to `self.finished`."""
        search = _Search(wanted=wanted, missing=dict(wanted.missing))
        self._searches[wanted.place] = search
        if wanted.is_single:
            search.held = {peer: {0} for peer, state in self._peers.items() if not state.is_late}
            return self._ask(now)
        search.questions = dict.fromkeys(self._next_peers(), now)
        question = GetHeldFiles(block_hash=wanted.block_hash, start=wanted.start)
        return [*(Send(peer, question) for peer in search.questions), *self._ask(now)]

    def _next_peers(self) -> Iterable[PeerId]:
        """Choose the next few peers to ask which image files they have.

        The peers take turns. A peer whose file request has timed out is skipped.
        """
        peers = [peer for peer, state in self._peers.items() if not state.is_late]
        first = self._turn % max(len(peers), 1)
        self._turn = first + self._limits.peers_asked
        return islice((*peers[first:], *peers[:first]), self._limits.peers_asked)

    def drop(self, heights: range) -> None:
        """Stop fetching the image files of the blocks at these heights.

        A single file that a client is waiting for is still fetched.
        """
        for place, search in list(self._searches.items()):
            if search.wanted.height in heights and not search.wanted.is_single:
                del self._searches[place]
        self._ended = {height: sums for height, sums in self._ended.items() if height not in heights}

    def cancel(self, wanted: WantedFiles) -> None:
        """Give up the search for a single file. A reply that is under way is still checked."""
        self._searches.pop(wanted.place, None)

    def on_held_files(self, peer: PeerId, message: HeldFiles, now: float) -> list[Action]:
        """Handle a peer's answer about which of the wanted image files it has, and return any new requests for files."""
        search = self._searches.get((message.block_hash, message.start))
        asked = None if search is None else search.questions.pop(peer, None)
        if search is None or asked is None:
            return []  # a late reply
        self._peers[peer].clock.on_answer(asked, now)
        search.held[peer] = {item for item in search.missing if _is_set(message.held, item)}
        return self._ask(now)

    def on_files(self, peer: PeerId, message: Files, now: float) -> tuple[list[Action], FileDelivery | None]:
        """Verify the files that a peer sent, and return the actions to take and the files to store, if any.

        The peer gets no new request until the caller has stored them and called `on_kept`.
        """
        state = self._peers[peer]
        request, state.request = state.request, None
        if request is None:
            return [], None
        state.is_storing = True
        state.seconds = now - request.asked
        state.clock.on_answer(request.asked, now)
        if not request.is_late:
            self._release(request)
        try:
            got = self._read(peer, request, message)
        except DecodeError as error:
            return [Punish(peer, BAD_FILE, error.message)], None
        search = self._searches.get(request.place)
        if search is None:
            return [], None
        self._update_holdings(peer, state, request, message, search)
        got = {name: data for name, data in got.items() if request.files[name] in search.missing}
        for name in got:
            del search.missing[request.files[name]]
            self._parts.forget(name)
        return [], FileDelivery(wanted=search.wanted, files=got) if got else None

    def _read(self, peer: PeerId, request: _ImageRequest, message: Files) -> dict[bytes, bytes]:
        """Return a reply's complete files by hash. Raise `DecodeError` if they are not the requested files."""
        unrequested = [name for name in message.files if name not in request.files]
        if unrequested:
            raise DecodeError("Files.files", expected="files that were asked for", got=unrequested[0].hex())
        if message.size:
            return self._read_part(peer, message, request.part)
        files = split_objects(message.data, max_objects=len(message.files), max_bytes=MAX_FILE_BYTES)
        if len(files) != len(message.files):
            raise DecodeError("Files.data", expected=f"{len(message.files)} files", got=len(files))
        return dict(_checked(name, data) for name, data in zip(message.files, files, strict=True))

    def _read_part(self, peer: PeerId, message: Files, before: PartialFile | None) -> dict[bytes, bytes]:
        if len(message.files) != 1 or message.size > MAX_FILE_BYTES:
            got = f"{message.size} bytes, of {len(message.files)} files"
            raise DecodeError("Files", expected=f"one file of at most {MAX_FILE_BYTES} bytes", got=got)
        (name,) = message.files
        begun = before or PartialFile(name=name)
        fitting = min(message.size - len(begun.data), MAX_FILE_CHUNK_BYTES)
        if len(message.data) != fitting:
            raise DecodeError("Files.data", expected=f"the next {fitting} bytes", got=len(message.data))
        data = begun.data + message.data
        if len(data) < message.size:
            self._parts.keep(peer, replace(begun, data=data))
            return {}
        if begun.is_taken_over and sha256(data) != name:
            self._peers[peer].takes_over = False
            return {}
        return dict((_checked(name, data),))

    def _update_holdings(
        self, peer: PeerId, state: _FetchPeer, request: _ImageRequest, message: Files, search: _Search
    ) -> None:
        """Update what is known about a peer after it has answered a request for image files.

        Requested files that the reply skipped are no longer expected from this peer. The peer's next request
        will ask for twice as many files as this reply contained.
        """
        if not message.files and request.part is not None and request.part.is_taken_over:
            state.takes_over = False  # a forged part may be longer than the file, so ask from its first byte
            return
        order = list(request.files)
        last = order.index(message.files[-1]) if message.files else len(order)
        lacks = {request.files[name] for name in order[:last] if name not in message.files}
        search.held.get(peer, set()).difference_update(lacks)
        state.next_request = min(max(2 * len(message.files), 1), MAX_FILES_ASKED)

    def on_kept(self, peer: PeerId, now: float) -> list[Action]:
        """Resume requests to a peer, now that the files it sent have been stored."""
        state = self._peers.get(peer)
        if state is not None:
            state.is_storing = False
        return self._ask(now)

    def on_tick(self, now: float) -> list[Action]:
        """Expire timed-out requests, and ask other peers instead."""
        for search in self._searches.values():
            for peer, asked in list(search.questions.items()):
                is_needed = not search.held
                if self._peers[peer].is_overdue(asked, self._limits.held_timeout, now, is_needed=is_needed):
                    del search.questions[peer]
        for peer, state in self._peers.items():
            request = state.request
            if request is None or request.is_late:
                continue
            is_needed = not self._has_idle_holder(request)
            if state.is_overdue(request.asked, self._limits.files_timeout, now, is_needed=is_needed):
                request.is_late = True
                self._release(request)
                for search in self._searches.values():
                    search.held.pop(peer, None)
        return self._ask(now)

    def _has_idle_holder(self, request: _ImageRequest) -> bool:
        """Return whether an idle peer claims to have any of the requested files."""
        search = self._searches.get(request.place)
        if search is None or search.wanted.is_single:  # nobody is asked whether it has a single file
            return False
        idle = (held for peer, held in search.held.items() if self._peers[peer].request is None)
        return any(not held.isdisjoint(request.files.values()) for held in idle)

    def is_arriving(self, name: bytes) -> bool:
        """Return whether a peer is in the middle of sending the file with this hash."""
        return any(
            request.part is not None or state.clock.is_transferring()
            for state in self._peers.values()
            if (request := state.request) is not None and not request.is_late and name in request.files
        )

    def _release(self, request: _ImageRequest) -> None:
        """Allow the files of a request to be requested from other peers."""
        search = self._searches.get(request.place)
        if search is not None:
            search.asked.difference_update(request.files.values())

    def _ask(self, now: float) -> list[Action]:
        """Return requests for missing image files to the peers that are not busy.

        Files that a client is waiting for come first, then the files of the newest blocks. Fast peers are
        asked first, because only a few peers may have a request at a time and slow ones would block the rest.
        """
        actions: list[Action] = []
        order = sorted(
            self._searches.values(),
            key=lambda item: (item.wanted.is_single, item.wanted.height),
            reverse=True,
        )
        for search in order:
            for peer in sorted(search.held, key=lambda peer: self._peers[peer].seconds):
                state = self._peers[peer]
                if self._busy_peers() >= self._limits.requests:
                    break
                if state.request is None and not state.is_storing:
                    actions += self._ask_peer(peer, state, search, now)
        self._finish()
        return actions

    def _busy_peers(self) -> int:
        """Count the peers that are busy delivering image files.

        A peer is busy while this node waits for its reply, up to the timeout, and while the files it sent are
        being stored.
        """
        return sum(
            state.is_storing or (state.request is not None and not state.is_late)
            for state in self._peers.values()
        )

    def _ask_peer(self, peer: PeerId, state: _FetchPeer, search: _Search, now: float) -> Sequence[Action]:
        files, part = search.of(peer, state.next_request), None
        if not files:
            return ()
        if parts := self._parts.for_peer(peer, takes_over=state.takes_over):
            begun = [item for item, name in search.missing.items() if name in parts]
            if free := [item for item in begun if search.is_free(peer, item)]:
                part = parts[search.missing[free[0]]]
                files = {part.name: free[0]}
        search.asked.update(files.values())
        state.request = _ImageRequest(place=search.wanted.place, files=files, asked=now, part=part)
        return (Send(peer, GetFiles(files=tuple(files), start=0 if part is None else len(part.data))),)

    def _finish(self) -> None:
        """End each search whose files have all arrived, or whose remaining files no peer offers."""
        for place, search in list(self._searches.items()):
            free = search.missing.keys() - search.asked
            is_open = search.questions or search.asked or any(free & held for held in search.held.values())
            if search.missing and is_open:
                continue
            del self._searches[place]
            self._record_result(search)

    def _record_result(self, search: _Search) -> None:
        """Add the result of a finished file search to `finished`.

        If a block's files are split over several searches, their counts are added up and reported after the
        last one, so that the block is retried as a whole.
        """
        wanted, left = search.wanted, len(search.missing)
        got = len(wanted.missing) - left
        if not wanted.is_single:
            before = self._ended.pop(wanted.height, (0, 0))
            got, left = got + before[0], left + before[1]
            others = (item.wanted for item in self._searches.values())
            if any(item.height == wanted.height and not item.is_single for item in others):
                self._ended[wanted.height] = got, left
                return
        self.finished.append(FetchResult(wanted=wanted, got=got, left=left))


def _checked(name: bytes, data: bytes) -> tuple[bytes, bytes]:
    got = sha256(data)
    if got != name:
        raise DecodeError("Files.data", expected=f"a file with hash {name.hex()}", got=got.hex())
    return name, data


def _is_set(held: bytes, item: int) -> bool:
    return item < 8 * len(held) and bool(held[item >> 3] & 0x80 >> (item & 7))


def set_bits(items: Iterable[int]) -> bytes:
    """Return a bitmap in which the bits at the positions `items` are set, most significant bit first.

    A node sends such a bitmap to tell a peer which of a block's image files it has.
    """
    held = bytearray()
    for item in items:
        held.extend(bytes(max(0, (item >> 3) + 1 - len(held))))
        held[item >> 3] |= 0x80 >> (item & 7)
    return bytes(held)
