"""Fetching the image files of public batches from peers, as a state machine.

Owns which peers were asked what they hold, who owes which files, and the check of what comes: a file is handed on only
if its SHA-256 is one that was wanted. What is wanted, and where files are kept, is up to whoever drives it.

A peer owes one answer at a time, and few peers owe one, so that blocks and statements never wait behind many images.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import islice

from ...consensus.base.errors import DecodeError
from ...consensus.base.hashing import sha256
from ..wire.limits import (
    FILE_PEERS_ASKED,
    MAX_FILE_BYTES,
    MAX_FILE_CHUNK_BYTES,
    MAX_FILE_REQUESTS,
    MAX_FILES_ASKED,
)
from ..wire.messages import Files, GetFiles, GetHeldFiles, HeldFiles
from ..wire.object_frames import split_objects
from .actions import Action, PeerId, Punish, Send
from .answer_clock import AnswerClock

BAD_FILE = "bad-file"
"""What a peer is punished for that sends other bytes than those of the files that it was asked for."""


@dataclass(frozen=True, slots=True, kw_only=True)
class FetchLimits:
    """Policy of fetching; times in seconds."""

    peers_asked: int = FILE_PEERS_ASKED
    requests: int = MAX_FILE_REQUESTS
    """Peers that owe files at a time."""
    first_request: int = 64
    """Files that a peer is asked for at first; later twice as many as it sent last."""
    held_timeout: float = 10.0
    """For the answer to what a peer holds."""
    files_timeout: float = 30.0
    """For files; later they are asked of others. What the peer was asked for before does not count."""


DEFAULT_LIMITS = FetchLimits()

Place = tuple[bytes, int]
"""Where a list of images begins: hash of the block, and number of the image in it."""


@dataclass(frozen=True, slots=True, kw_only=True)
class WantedFiles:
    """Some images of a block, counted as in `GetHeldFiles`, of which files are missing here."""

    block_hash: bytes
    start: int
    height: int
    time_s: int
    """Of the block, Unix time: what is older makes room first."""
    missing: Mapping[int, bytes]
    """File hashes by the number of the image, from `start` on; none twice."""
    private: frozenset[bytes] = frozenset()
    """Those of private batches, which are wanted encrypted."""
    is_single: bool = False
    """One file that somebody waits for: every peer is asked for it, without being asked first what it holds."""

    @property
    def place(self) -> Place:
        """Where the list begins; a single file stands for itself."""
        return (self.missing[0], -1) if self.is_single else (self.block_hash, self.start)


@dataclass(frozen=True, slots=True, kw_only=True)
class Fetched:
    """What came of a block's lists of wanted files, or of a single file, when nobody has more of them."""

    wanted: WantedFiles
    """The single file, or the list that ended last."""
    got: int
    left: int


@dataclass(frozen=True, slots=True, kw_only=True)
class Delivery:
    """Files that came and are what they should be."""

    wanted: WantedFiles
    """The list that they are of."""
    files: Mapping[bytes, bytes]
    """By hash."""


@dataclass(slots=True, kw_only=True)
class _Search:
    """A list of wanted files, and who may have them."""

    wanted: WantedFiles
    missing: dict[int, bytes]
    asked: set[int] = field(default_factory=set)
    """Those that somebody owes."""
    held: dict[PeerId, set[int]] = field(default_factory=dict)
    """What peers say that they have of it."""
    questions: dict[PeerId, float] = field(default_factory=dict)
    """Who was asked what it holds, and when."""

    def of(self, peer: PeerId, most: int) -> dict[bytes, int]:
        """Return files that a peer has and nobody owes, by hash."""
        free = ((name, item) for item, name in self.missing.items() if self.is_free(peer, item))
        return dict(islice(free, most))

    def is_free(self, peer: PeerId, item: int) -> bool:
        """Tell whether a peer has a file that is missing here, and nobody owes it."""
        return item in self.missing and item in self.held.get(peer, ()) and item not in self.asked


@dataclass(slots=True, kw_only=True)
class _Request:
    place: Place
    files: dict[bytes, int]
    """In the order in which they were asked for."""
    asked: float
    is_late: bool = False


@dataclass(frozen=True, slots=True)
class _Part:
    """The beginning of a file that is too large for one answer."""

    place: Place
    item: int
    name: bytes
    data: bytes


@dataclass(slots=True, kw_only=True)
class _Peer:
    clock: AnswerClock
    next_request: int
    request: _Request | None = None
    is_heard: bool = False
    """Its last files are being kept: it is asked again after that."""
    part: _Part | None = None
    seconds: float = 0.0
    """That its last answer took."""

    @property
    def is_late(self) -> bool:
        """Whether it owes files that are no more waited for."""
        return self.request is not None and self.request.is_late


class FileFetch:
    """Decides which peer to ask for which file. Driven by `on_*` calls with a monotonic clock in seconds."""

    def __init__(
        self, clocks: Mapping[PeerId, AnswerClock] | None = None, limits: FetchLimits = DEFAULT_LIMITS
    ) -> None:
        """`clocks`: of peers that are asked for other things, too."""
        self._clocks = {} if clocks is None else clocks
        self._limits = limits
        self._peers: dict[PeerId, _Peer] = {}
        self._searches: dict[Place, _Search] = {}
        self._turn = 0
        self._ended: dict[int, tuple[int, int]] = {}
        """Files that came, and that did not, of lists whose blocks have others that are being worked on; by height."""
        self.finished: list[Fetched] = []
        """Blocks and single files of which nobody has more; to be taken out by the driver."""

    @property
    def searches(self) -> int:
        """How many lists are being worked on."""
        return len(self._searches)

    @property
    def has_peers(self) -> bool:
        """Whether there is anybody to ask."""
        return bool(self._peers)

    def on_connected(self, peer: PeerId) -> None:
        """Know a peer that can be asked for files."""
        clock = self._clocks.get(peer) or AnswerClock()
        self._peers[peer] = _Peer(clock=clock, next_request=self._limits.first_request)

    def on_disconnected(self, peer: PeerId, now: float) -> list[Action]:
        """Forget a peer, and ask others for what it owed."""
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
        """Look for missing files; what comes of it will be in `finished`."""
        search = _Search(wanted=wanted, missing=dict(wanted.missing))
        self._searches[wanted.place] = search
        if wanted.is_single:
            search.held = {peer: {0} for peer, state in self._peers.items() if not state.is_late}
            return self._ask(now)
        search.questions = dict.fromkeys(self._some_peers(), now)
        question = GetHeldFiles(block_hash=wanted.block_hash, start=wanted.start)
        return [*(Send(peer, question) for peer in search.questions), *self._ask(now)]

    def _some_peers(self) -> Iterable[PeerId]:
        """Return whom to ask, in turn when there are many."""
        peers = [peer for peer, state in self._peers.items() if not state.is_late]
        first = self._turn % max(len(peers), 1)
        self._turn = first + self._limits.peers_asked
        return islice((*peers[first:], *peers[:first]), self._limits.peers_asked)

    def drop(self, heights: range) -> None:
        """Forget the lists of some blocks: their files have no room, or are wanted no more."""
        for place, search in list(self._searches.items()):
            if search.wanted.height in heights and not search.wanted.is_single:
                del self._searches[place]
        self._ended = {height: sums for height, sums in self._ended.items() if height not in heights}

    def on_held_files(self, peer: PeerId, message: HeldFiles, now: float) -> list[Action]:
        """Take what a peer says that it has."""
        search = self._searches.get((message.block_hash, message.start))
        asked = None if search is None else search.questions.pop(peer, None)
        if search is None or asked is None:
            return []  # it is too late
        self._peers[peer].clock.on_answer(asked, now)
        search.held[peer] = {item for item in search.missing if _is_set(message.held, item)}
        return self._ask(now)

    def on_files(self, peer: PeerId, message: Files, now: float) -> tuple[list[Action], Delivery | None]:
        """Take files, and return those that are still wanted. The peer is asked for more at `on_kept`."""
        state = self._peers[peer]
        request, state.request = state.request, None
        if request is None:
            return [], None
        state.is_heard = True
        state.seconds = now - request.asked
        state.clock.on_answer(request.asked, now)
        if not request.is_late:
            self._release(request)
        try:
            got = self._read(state, request, message)
        except DecodeError as error:
            return [Punish(peer, BAD_FILE, error.message)], None
        search = self._searches.get(request.place)
        if search is None:
            return [], None
        self._note(peer, state, request, message, search)
        got = {name: data for name, data in got.items() if request.files[name] in search.missing}
        for name in got:
            del search.missing[request.files[name]]
        return [], Delivery(wanted=search.wanted, files=got) if got else None

    def _read(self, state: _Peer, request: _Request, message: Files) -> dict[bytes, bytes]:
        """Return the whole files of an answer; DecodeError when they are not those that were asked for."""
        before, state.part = state.part, None
        strangers = [name for name in message.files if name not in request.files]
        if strangers:
            raise DecodeError("Files.files", expected="files that were asked for", got=strangers[0].hex())
        if message.size:
            return self._read_part(state, request, message, before)
        files = split_objects(message.data, max_objects=len(message.files), max_bytes=MAX_FILE_BYTES)
        if len(files) != len(message.files):
            raise DecodeError("Files.data", expected=f"{len(message.files)} files", got=len(files))
        return dict(_checked(name, data) for name, data in zip(message.files, files, strict=True))

    def _read_part(
        self, state: _Peer, request: _Request, message: Files, before: _Part | None
    ) -> dict[bytes, bytes]:
        if len(message.files) != 1 or message.size > MAX_FILE_BYTES:
            got = f"{message.size} bytes, of {len(message.files)} files"
            raise DecodeError("Files", expected=f"one file of at most {MAX_FILE_BYTES} bytes", got=got)
        (name,) = message.files
        begun = before.data if before is not None and before.name == name else b""
        fitting = min(message.size - len(begun), MAX_FILE_CHUNK_BYTES)
        if len(message.data) != fitting:
            raise DecodeError("Files.data", expected=f"the next {fitting} bytes", got=len(message.data))
        data = begun + message.data
        if len(data) < message.size:
            state.part = _Part(request.place, request.files[name], name, data)
            return {}
        return dict((_checked(name, data),))

    def _note(self, peer: PeerId, state: _Peer, request: _Request, message: Files, search: _Search) -> None:
        """Note what the answer says of what the peer holds: what it left out before the last one is not there."""
        order = list(request.files)
        last = order.index(message.files[-1]) if message.files else len(order)
        lacks = {request.files[name] for name in order[:last] if name not in message.files}
        search.held.get(peer, set()).difference_update(lacks)
        state.next_request = min(max(2 * len(message.files), 1), MAX_FILES_ASKED)

    def on_kept(self, peer: PeerId, now: float) -> list[Action]:
        """Go on with a peer whose files are on disk."""
        state = self._peers.get(peer)
        if state is not None:
            state.is_heard = False
        return self._ask(now)

    def on_tick(self, now: float) -> list[Action]:
        """Give up on answers that do not come."""
        for search in self._searches.values():
            for peer, asked in list(search.questions.items()):
                if now - asked - self._peers[peer].clock.waited(asked) >= self._limits.held_timeout:
                    del search.questions[peer]
        for peer, state in self._peers.items():
            request = state.request
            if request is None or request.is_late:
                continue
            if now - request.asked - state.clock.waited(request.asked) >= self._limits.files_timeout:
                request.is_late = True
                self._release(request)
                for search in self._searches.values():
                    search.held.pop(peer, None)
        return self._ask(now)

    def _release(self, request: _Request) -> None:
        """Let others be asked for what a request named."""
        search = self._searches.get(request.place)
        if search is not None:
            search.asked.difference_update(request.files.values())

    def _ask(self, now: float) -> list[Action]:
        """Ask peers that owe nothing for files that nobody owes: single ones, then those of the newest blocks.

        Quick peers go first, so that slow ones do not take all places.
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
                if self._busy() >= self._limits.requests:
                    break
                if state.request is None and not state.is_heard:
                    actions += self._ask_peer(peer, state, search, now)
        self._finish()
        return actions

    def _busy(self) -> int:
        """Count the peers that owe files, or whose files are being kept. One that is late is no more waited for."""
        return sum(
            state.is_heard or (state.request is not None and not state.is_late)
            for state in self._peers.values()
        )

    def _ask_peer(self, peer: PeerId, state: _Peer, search: _Search, now: float) -> Sequence[Action]:
        files, start, part = search.of(peer, state.next_request), 0, state.part
        if not files:
            return ()
        if part is not None and part.place == search.wanted.place and search.is_free(peer, part.item):
            files, start = {part.name: part.item}, len(part.data)
        else:
            state.part = None
        search.asked.update(files.values())
        state.request = _Request(place=search.wanted.place, files=files, asked=now)
        return (Send(peer, GetFiles(files=tuple(files), start=start)),)

    def _finish(self) -> None:
        """Put aside the lists of which nobody has more."""
        for place, search in list(self._searches.items()):
            free = search.missing.keys() - search.asked
            is_open = search.questions or search.asked or any(free & held for held in search.held.values())
            if search.missing and is_open:
                continue
            del self._searches[place]
            self._note_end(search)

    def _note_end(self, search: _Search) -> None:
        """Note what came of a list. A block is finished with its last one, so that it is looked at again as a whole."""
        wanted, left = search.wanted, len(search.missing)
        got = len(wanted.missing) - left
        if not wanted.is_single:
            before = self._ended.pop(wanted.height, (0, 0))
            got, left = got + before[0], left + before[1]
            others = (item.wanted for item in self._searches.values())
            if any(item.height == wanted.height and not item.is_single for item in others):
                self._ended[wanted.height] = got, left
                return
        self.finished.append(Fetched(wanted=wanted, got=got, left=left))


def _checked(name: bytes, data: bytes) -> tuple[bytes, bytes]:
    got = sha256(data)
    if got != name:
        raise DecodeError("Files.data", expected=f"a file with hash {name.hex()}", got=got.hex())
    return name, data


def _is_set(held: bytes, item: int) -> bool:
    return item < 8 * len(held) and bool(held[item >> 3] & 0x80 >> (item & 7))


def set_bits(items: Iterable[int]) -> bytes:
    """Return what `HeldFiles.held` says of the images with these numbers."""
    held = bytearray()
    for item in items:
        held.extend(bytes(max(0, (item >> 3) + 1 - len(held))))
        held[item >> 3] |= 0x80 >> (item & 7)
    return bytes(held)
