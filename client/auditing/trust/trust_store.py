"""The trust store, which keeps a network's newest checkpoint and its latest block headers between audits.

Every online check updates it from a node, which is not trusted. `consensus.audit.chain_choice` has the rule by
which the checkpoint advances, and `consensus.audit.light_client` verifies the headers.
"""

import logging
import time
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import cache
from pathlib import Path
from typing import TYPE_CHECKING, Final

from facechain.client.base.errors import ClientError, UsageError
from facechain.client.base.hash_parsing import read_digest
from facechain.node.settings.known_network import known_network
from facechain.system.files.atomic_write import write_durably

from .untrusted_chain import HeaderFromFuture

if TYPE_CHECKING:
    from facechain.client.base.low_level_client import NodeApi
    from facechain.consensus.audit.checkpoint_chain import CheckpointLink, SeenLink
    from facechain.consensus.audit.judgement import TrustAnchors
    from facechain.consensus.audit.light_client import LightClient
    from facechain.consensus.audit.revocation import Reason
    from facechain.consensus.params import Genesis
    from facechain.system.data_dir import DataDir

    from .node_checkpoints import NodeCheckpoints

HEADERS_KEPT: Final = 1_000
"""How many of the latest headers are stored. They take 160 kB, and ten milliseconds to read."""

HEADERS_FOLLOWED_MAX: Final = 50_000
"""Maximum number of headers that one audit fetches and validates: about 20 MB and ten seconds of work."""

_HEADERS_SKIPPED_MIN: Final = 1_500
"""If the checkpoint is further above the stored headers than this, starting anew at it saves requests."""


class TrustStore:
    """The files in which an auditor keeps one network's latest verified block headers and checkpoint.

    The headers are cached in memory, so only one audit at a time may use an instance.
    """

    def __init__(self, folder: Path, network_id: bytes) -> None:
        """Keep the network's files in `folder`, which need not exist yet."""
        self.network_id = network_id
        self._checkpoint_file = folder / f"{network_id.hex()}.link"
        self._headers = folder / f"{network_id.hex()}.headers"
        self._cached_headers: tuple[tuple[int, int], LightClient | None] | None = None
        self._basis: list[SeenLink | None] = []
        """The checkpoint by which this instance has last judged evidence. Empty before the first time."""
        self._followed: dict[str, TrustAnchors] = {}
        self._unsaved: dict[Path, bytes] = {}
        """The contents of files that could not be written, for example in a read-only home directory.

        This instance uses them in place of the files for as long as it lives.
        """

    def own(self, genesis: Genesis | None = None) -> TrustAnchors:
        """Load what earlier audits verified: the newest checkpoint and, if `genesis` is given, the block headers."""
        from facechain.consensus.audit.judgement import TrustAnchors

        headers, seen = None, self._read_link()
        self._basis = [seen]
        if genesis is not None and genesis.network_id == self.network_id:
            headers = self._read_headers(genesis)
        if headers is not None and seen is None:
            headers.final = None  # the user has deleted the checkpoint
        own = TrustAnchors(
            network_id=self.network_id,
            headers=headers,
            saved_headers=headers,
            seen=seen,
            saved_files=str(self._headers.with_suffix(".*")),
        )
        return replace(own, headers=own.usable_headers)

    def remember(self, seen: SeenLink | None) -> None:
        """Store a newer checkpoint, unless another audit has meanwhile replaced the one by which it was verified."""
        if seen is None:
            return
        stored = self._read_link()
        if self._basis and self._basis != [stored]:
            return
        if stored is None or seen.height > stored.height:
            self._basis = [seen]
            self._save(self._checkpoint_file, seen.encode())

    def found_at(self, node: NodeApi) -> TrustAnchors | None:
        """Return what `follow` last returned for this node, or None if this instance has not asked it."""
        return self._followed.get(node.api)

    async def at(self, node: NodeApi) -> TrustAnchors:
        """Return what the auditor trusts in a check at this node. The first call updates the store; see `follow`."""
        found = self.found_at(node)
        if found is None or found.seen != self._read_link():
            return await self.follow(node, None)
        return found

    def _save(self, file: Path, content: bytes) -> None:
        """Write a file, or else warn. The present answer does not depend on it."""
        try:
            write_durably(file, content)
        except OSError as error:
            self._unsaved[file] = content
            _warn_once(file.parent, error.strerror)
        else:
            self._unsaved.pop(file, None)

    def _read(self, file: Path) -> bytes:
        return self._unsaved.get(file) or file.read_bytes()

    async def follow(self, node: NodeApi, genesis: Genesis | None) -> TrustAnchors:
        """Bring the checkpoint and the headers up to a node's chain, and return all that the auditor now trusts.

        A node whose chain conflicts with the checkpoint changes nothing, and the result's `node` says so.
        """
        from facechain.consensus.audit.chain_choice import NodeChain

        from .node_checkpoints import ask_checkpoints, compare_checkpoints, tip_conflict

        before = self._read_link()
        shown = await ask_checkpoints(node, 0 if before is None else before.height, genesis)
        own, conflict, download = self.own(shown.genesis), None, _HeaderDownload(node, shown.tip[0])
        if own.seen != before:  # another process was faster, so the proof is for the wrong height
            shown = replace(shown, descent=None)
        if shown.genesis.network_id == self.network_id:
            seen, conflict = await compare_checkpoints(node, shown, own, headers_max=HEADERS_FOLLOWED_MAX)
            if self._read_link() not in {own.seen, seen}:  # another audit has moved the checkpoint meanwhile
                return await self.follow(node, genesis)
            if conflict is None:
                self.remember(seen)
                own = await self._follow_headers(download, shown, replace(own, seen=seen))
            if conflict is None and not _has_tip(own.headers, shown, seen):
                conflict = await tip_conflict(node, shown.tip, own)
        else:  # nothing was compared, so evidence of this network must lead here again, with its genesis
            shown = replace(shown, tip=(shown.tip[0], b""))
        height, tip = shown.tip
        own = replace(
            own, node=NodeChain(height=height, tip=tip, conflict=conflict, postponed=download.postponed)
        )
        self._followed[node.api] = own
        return own

    async def _follow_headers(
        self, download: _HeaderDownload, shown: NodeCheckpoints, own: TrustAnchors
    ) -> TrustAnchors:
        """Return `own` with the headers extended to the node's tip. Only headers that have the checkpoint are saved."""
        from .node_checkpoints import start_at_checkpoint

        height, seen = shown.tip[0], own.seen
        if _has_tip(own.headers, shown, seen):
            return own
        if own.is_ahead_of(height):
            return replace(own, headers=None)  # only what is known as final can confirm this node's evidence
        headers = self._load_headers(
            shown.genesis
        )  # a copy, because other audits may be using the cached ones
        is_far = (
            headers is not None
            and seen is not None
            and seen.height - headers.tip.height > _HEADERS_SKIPPED_MIN
        )
        if headers is None or is_far or not await download.extend(headers, seen):
            stored, headers = headers, await start_at_checkpoint(download.node, shown, seen)
            if stored is not None and height - headers.tip.height > HEADERS_FOLLOWED_MAX:
                headers = stored
                is_extended = await download.extend(headers, seen, may_start_later=True)
            else:
                is_extended = await download.extend(headers, seen)
            if not is_extended:
                return replace(own, headers=None)
        self._save(self._headers, headers.keep(HEADERS_KEPT).encode())
        self._cached_headers = self._headers_file_version(), headers
        return replace(own, headers=headers, saved_headers=headers)

    def _read_headers(self, genesis: Genesis) -> LightClient | None:
        try:
            version, cached = self._headers_file_version(), self._cached_headers
        except FileNotFoundError, NotADirectoryError:
            return None
        if cached is None or cached[0] != version:
            cached = self._cached_headers = version, self._load_headers(genesis)
        return cached[1]

    def _load_headers(self, genesis: Genesis) -> LightClient | None:
        from facechain.consensus.audit.light_client import LightClient
        from facechain.consensus.audit.saved_headers import SavedHeaders
        from facechain.consensus.base.errors import ConsensusError

        try:
            return LightClient.from_kept(genesis, SavedHeaders.decode(self._read(self._headers)))
        except FileNotFoundError, NotADirectoryError, ConsensusError:
            return None  # a damaged file is rebuilt from the node's headers

    def _headers_file_version(self) -> tuple[int, int]:
        """Return the inode and modification time of the headers file, which change when it is replaced."""
        if self._headers in self._unsaved:
            return 0, 0
        found = self._headers.stat()
        return found.st_ino, found.st_mtime_ns

    def _read_link(self) -> SeenLink | None:
        from facechain.consensus.audit.checkpoint_chain import SeenLink
        from facechain.consensus.base.errors import DecodeError

        try:
            return SeenLink.decode(self._read(self._checkpoint_file))
        except FileNotFoundError, NotADirectoryError:
            return None
        except DecodeError as error:
            # Without the stored checkpoint a forged chain might pass, so the user must decide.
            raise UsageError(
                f"{self._checkpoint_file}: {error.what}",
                expected=error.expected,
                got=error.got,
                advice="restore the file, or remove it to start again from the genesis block",
            ) from error


def _has_tip(headers: LightClient | None, shown: NodeCheckpoints, seen: SeenLink | None) -> bool:
    """Return whether the headers are known to have both the checkpoint and the node's tip."""
    final = None if seen is None else (seen.height, seen.block_hash)
    return headers is not None and headers.final == final and headers.hash_at(shown.tip[0]) == shown.tip[1]


@dataclass(slots=True)
class _HeaderDownload:
    """The download of a node's headers, up to its tip at `height`."""

    node: NodeApi
    height: int
    postponed: Reason | None = None
    """Set if the last attempt ended at a header that is dated in the future."""

    async def extend(
        self, headers: LightClient, seen: SeenLink | None, *, may_start_later: bool = False
    ) -> bool:
        """Add the node's headers to `headers`. Return whether the result has the checkpoint `seen`.

        With `may_start_later`, saved headers are also good that start so far above the checkpoint that
        nothing can connect the two.
        """
        is_required, self.postponed = seen is not None, None
        if seen is None:
            headers.final = None
        elif not headers.obey_checkpoint(seen.height, seen.block_hash):
            if not may_start_later or headers.hash_at(seen.height) is not None:
                return False
            is_required = False
        if self.height - headers.tip.height <= HEADERS_FOLLOWED_MAX:
            # Headers accepted before a failure remain valid, and the audit reports how far they reach.
            with suppress(ClientError):
                await self._follow(headers)
        return seen is None or not is_required or headers.final == (seen.height, seen.block_hash)

    async def _follow(self, headers: LightClient) -> None:
        from facechain.consensus.audit.revocation import Cause, Reason, Severity

        from .header_chain import HeaderChain

        chain = HeaderChain(headers.genesis, headers)
        try:
            await chain.follow(self.node, now_ms=time.time_ns() // 1_000_000, progress=lambda _: None)
        except HeaderFromFuture as error:
            self.postponed = Reason(
                cause=Cause.UNVOUCHED,
                severity=Severity.CAUTION,
                text=error.message,
                remedy=error.advice or "",
            )


@cache
def _warn_once(folder: Path, cause: str | None) -> None:

    logging.getLogger(__name__).warning(
        "warning: cannot write to %s (%s), so the newest checkpoint will not be remembered for later checks",
        folder,
        cause,
    )


def trusted_network(named: Path | bytes | None, data_dir: DataDir | None) -> bytes | None:
    """Return the id of the network whose chain the auditor trusts, or None if no network is known.

    `named` is a genesis file or a network id. The default is the network of the data directory.

    Raises:
        DecodeError: the genesis file is invalid.
    """
    from facechain.node.settings.genesis_file import read_genesis

    if isinstance(named, Path):
        return read_genesis(named).network_id
    return named or (None if data_dir is None else known_network(data_dir))


def read_network(named: Path | str | None, data_dir: DataDir | None) -> bytes | None:
    """Return the id of the network that an audit should trust.

    `named` is the path of its genesis file, or its id in hex. If `named` is None, return the id of the data
    directory's network, or None if it has no network. Raise UsageError if `named` is invalid.
    """
    from facechain.consensus.base.errors import DecodeError

    try:
        return trusted_network(read_digest(named) if isinstance(named, str) else named, data_dir)
    except DecodeError as error:
        raise UsageError(error.what, expected=error.expected, got=error.got) from error


def trust_store(network_id: bytes | None, data_dir: DataDir) -> TrustStore | None:
    """Return the store of headers and checkpoints that earlier audits of a network saved in the data directory.

    Return None if `network_id` is None.
    """
    return None if network_id is None else TrustStore(data_dir.audits, network_id)


async def fetch_links(node: NodeApi) -> tuple[tuple[CheckpointLink, ...], tuple[bytes, ...]]:
    """Download a node's checkpoint chain, and the history path of block 0 under its last block. Neither is verified.

    Raises DecodeError if the answer is malformed.
    """
    from facechain.consensus.audit.proof_file_format import MAX_EVIDENCE_BYTES, read_links
    from facechain.consensus.audit.state_proof import read_path
    from facechain.consensus.base.encoding import as_array, unpack

    links, path = as_array(unpack(await node.checkpoint_proofs(), max_bytes=MAX_EVIDENCE_BYTES), "links", 2)
    return read_links(links, least=0), read_path(path, "genesis path")
