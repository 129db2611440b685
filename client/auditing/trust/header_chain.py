"""Maintains an auditor's own chain of block headers: loads it from a file, synchronises it and saves it.

Every header is validated by `consensus.audit.light_client`, whether it comes from the file or from a node.
"""

import time
from pathlib import Path
from typing import TYPE_CHECKING, Final, Self

from facechain.client.base.errors import CheckFailedError, UsageError
from facechain.client.base.responses import NoProgressError

from .untrusted_chain import HeaderFromFuture

if TYPE_CHECKING:
    from collections.abc import Callable

    from facechain.client.base.low_level_client import NodeApi
    from facechain.consensus.audit.light_client import LightClient, ProvenHeader
    from facechain.consensus.audit.state_proof import EntryProof
    from facechain.consensus.base.errors import ConsensusError
    from facechain.consensus.block import Header
    from facechain.consensus.params import Genesis

PAGE_HEADERS: Final = 2_000
"""Headers requested at a time, about 1 MiB."""

OVERLAP_HEADERS: Final = 8
"""How many already known headers a sync downloads again, so that it notices if the node has switched to a fork."""


MAX_FILE_BYTES: Final = 2**32
"""Largest headers file that is loaded into memory: about eight million headers."""


class HeaderChain:
    """An auditor's own validated copy of the block headers, which can be updated from a node and saved to a file."""

    def __init__(self, genesis: Genesis, client: LightClient | None = None) -> None:
        """Create a chain of block headers that has only the network's first block, or else those in `client`."""
        from facechain.consensus.audit.light_client import LightClient

        self.client: LightClient = client or LightClient.from_genesis(genesis)
        self._items: dict[bytes, ProvenHeader] = {}
        self._roles: dict[tuple[bytes, bytes], EntryProof] = {}

    @classmethod
    def read(cls, path: Path, *, now_ms: int, trusted: bytes | None = None) -> Self:
        """Load a headers file and validate every header.

        `trusted` is the id of the network that the headers must belong to. None accepts any network.

        Raises:
            UsageError: the file is not a headers file.
            CheckFailedError: a header is invalid, or belongs to another network.
            HeaderFromFuture: the only fault is that headers are dated in the future.
        """
        from facechain.consensus.audit.role_and_header_files import decode_headers_file
        from facechain.consensus.base.errors import ConsensusError, DecodeError

        try:
            genesis, items = decode_headers_file(_content(path))
            chain = cls(genesis)
            intake = _Intake(chain, now_ms)
            for item in items:
                intake.accept(item)
        except DecodeError as error:
            raise UsageError(f"{path}: {error.what}", expected=error.expected, got=error.got) from error
        except ConsensusError as error:
            raise _refused(str(path), error) from error
        check_network(chain, trusted, str(path))
        intake.check_times(str(path))
        return chain

    def accept(self, item: ProvenHeader, *, now_ms: int) -> None:
        """Validate and add a header. Raise ConsensusError if it is invalid."""
        from facechain.consensus.audit.state_proof import ROLES_ROOT

        node = self.client.accept(item, now_ms=now_ms)
        self._items.setdefault(node.hash, item)
        if item.role is not None:
            self._roles.setdefault((item.sub_roots[ROLES_ROOT], node.producer), item.role)

    def encode(self) -> bytes:
        """Return the headers of the best chain as the bytes of a headers file.

        A header needs a proof that its producer was allowed to mine. Headers that share such a proof store it
        only once, with the first of them.
        """
        from facechain.consensus.audit.light_client import ProvenHeader
        from facechain.consensus.audit.role_and_header_files import encode_headers_file
        from facechain.consensus.audit.state_proof import ROLES_ROOT

        roles = dict(self._roles)
        items = []
        for height in range(1, self.client.tip.height + 1):
            node = self.client.at(height)
            if node is not None:
                item = self._items[node.hash]
                role = roles.pop((item.sub_roots[ROLES_ROOT], node.producer), None)
                items.append(ProvenHeader(sealed=item.sealed, sub_roots=item.sub_roots, role=role))
        return encode_headers_file(self.client.genesis, items)

    async def follow(self, node: NodeApi, *, now_ms: int, progress: Callable[[int], None]) -> None:
        """Download and validate the block headers that the node has and this chain lacks.

        The download starts a few blocks below the local tip, and goes further back if the node is on another
        fork.

        Raises:
            CheckFailedError: the node sent an invalid header, or another one than was requested.
            HeaderFromFuture: the only fault is that headers are dated in the future. The earlier ones are kept.
        """
        from facechain.consensus.audit.role_and_header_files import decode_frames
        from facechain.consensus.base.errors import ConsensusError, Temporary

        overlap, lowest = OVERLAP_HEADERS, self.client.base.height + 1
        first = max(lowest, self.client.tip.height + 1 - overlap)
        can_go_back, intake = True, _Intake(self, now_ms)
        while True:
            count = 0
            try:
                for item in decode_frames(await node.header_proofs(first, PAGE_HEADERS)):
                    intake.accept(item)
                    if (height := item.sealed.header.height) != first + count:
                        expected = f"that of block {first + count}"
                        raise NoProgressError(node.api, "headers", expected=expected, got=f"that of {height}")
                    count += 1
            except Temporary as error:
                if error.code != "missing-parent" or count or first == lowest or not can_go_back:
                    raise _refused(node.api, error) from error
                overlap *= 4
                first = max(lowest, first - overlap)
                can_go_back = first > lowest  # or a node could send the download back to its start for ever
                continue
            except ConsensusError as error:
                raise _refused(node.api, error) from error
            first += count
            if intake.newest_refused is None:
                progress(first - 1)
            if count < PAGE_HEADERS:
                break
        intake.check_times(node.api)


class _Intake:
    """Adds headers to a chain, up to the first that is dated in the future.

    That header and the later ones are checked on a copy of the chain. A slow clock is thus blamed only if
    nothing else is wrong with any of them.
    """

    def __init__(self, chain: HeaderChain, now_ms: int) -> None:
        self._chain, self._now_ms = chain, now_ms
        self.newest_refused: Header | None = None

    def accept(self, item: ProvenHeader) -> None:
        """Validate a header. Raise ConsensusError for any fault but its time."""
        from facechain.consensus.base.errors import Temporary

        header = item.sealed.header
        if self.newest_refused is None:
            try:
                return self._chain.accept(item, now_ms=self._now_ms)
            except Temporary as error:
                if error.code != HeaderFromFuture.code:
                    raise
            self._chain = HeaderChain(self._chain.client.genesis, self._chain.client.copy())
        if self.newest_refused is None or header.time_ms > self.newest_refused.time_ms:
            self.newest_refused = header
        return self._chain.accept(item, now_ms=header.time_ms)

    def check_times(self, source: str) -> None:
        """Raise HeaderFromFuture if a header was left out. `source` names the headers' file or node."""
        if (header := self.newest_refused) is not None:
            seconds = (header.time_ms - self._now_ms) // 1_000
            raise HeaderFromFuture(
                f"block {header.height} of {source} is dated {seconds:,} s ahead of this machine's clock, "
                "so either this clock is slow or the block's miner had a fast clock",
                advice="check this machine's clock and try again; if the clock is right, tell the network's operator",
            )


def read_headers(
    path: Path, trusted: bytes | None, *, check_alone: Callable[[], object] = lambda: None
) -> HeaderChain:
    """Load and validate a file of block headers; see `HeaderChain.read`.

    If the headers are dated in the future, `check_alone` is called first. It checks the caller's evidence without
    them and raises if that is invalid, so that a slow clock cannot hide an alteration.
    """
    try:
        return HeaderChain.read(path, now_ms=time.time_ns() // 1_000_000, trusted=trusted)
    except HeaderFromFuture:
        check_alone()
        raise


def read_trusted_headers(
    path: Path, trusted: bytes | None, *, check_alone: Callable[[], object]
) -> HeaderChain | None:
    """Load a file of headers as `read_headers` does, but return None unless the reader has named a network.

    Headers of a network that only a node has named confirm nothing about that node's proofs.
    """
    chain = read_headers(path, trusted, check_alone=check_alone)
    return None if trusted is None else chain


def check_network(chain: HeaderChain, trusted: bytes | None, source: str) -> None:
    """Raise CheckFailedError unless the headers in `chain` belong to the network whose id is `trusted`.

    With None, any network is accepted. `source` names the headers' file or node in the error message.
    """
    found = chain.client.genesis.network_id
    if trusted is not None and found != trusted:
        raise CheckFailedError(
            f"the headers of {source} belong to network {found.hex()}, not to {trusted.hex()}"
        )


def _refused(source: str, error: ConsensusError) -> CheckFailedError:
    return CheckFailedError(f"headers of {source}: {error.diagnostics()}")


def _content(path: Path) -> bytes:
    """Return the bytes of a file of block headers.

    If the file does not start with the format's magic bytes, return only its first few bytes. The decoder
    then rejects it without a possibly huge file being read.
    """
    from facechain.consensus.audit.role_and_header_files import HEADERS_MAGIC

    with path.open("rb") as file:
        start = file.read(len(HEADERS_MAGIC))
        if start != HEADERS_MAGIC:
            return start
        if path.stat().st_size > MAX_FILE_BYTES:
            raise UsageError(f"{path} is too large for a headers file: the limit is {MAX_FILE_BYTES:,} bytes")
        return start + file.read()
