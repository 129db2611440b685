"""The trust store, which keeps a network's newest checkpoint and its latest block headers between audits.

It is updated from a node, which is not trusted: headers and checkpoints are verified by
`consensus.audit.light_client` and `consensus.audit.checkpoint_chain`.

Keys that once formed a quorum can sign a false chain even after they were revoked. Remembering the newest
checkpoint limits them to checkpoints from before it.
"""

from __future__ import annotations

import time
from contextlib import suppress
from functools import cache
from pathlib import Path
from typing import TYPE_CHECKING, Final

from facechain.media.files.atomic_write import write_durably
from facechain.node.client.base.errors import ClientError, UsageError
from facechain.node.client.base.hash_parsing import read_digest
from facechain.node.settings.data_dir import known_network

if TYPE_CHECKING:
    from facechain.consensus.audit.checkpoint_chain import CheckpointLink, SeenLink
    from facechain.consensus.audit.judgement import TrustAnchors
    from facechain.consensus.audit.light_client import LightClient, TrustedStart
    from facechain.consensus.params import Genesis
    from facechain.node.client.base.low_level_client import NodeApi
    from facechain.node.settings.data_dir import DataDir

HEADERS_KEPT: Final = 1_000
"""How many of the latest headers are stored. They take 160 kB, and ten milliseconds to read."""

HEADERS_FOLLOWED_MAX: Final = 50_000
"""Maximum number of headers that one audit fetches and validates: about 20 MB and ten seconds of work."""


class TrustStore:
    """The files in which an auditor keeps one network's latest verified block headers and checkpoint.

    The headers are cached in memory, so only one audit at a time may use an instance.
    """

    def __init__(self, folder: Path, network_id: bytes) -> None:
        """Keep the network's files in `folder`, which need not exist yet."""
        self.network_id = network_id
        self._checkpoint_file = folder / f"{network_id.hex()}.link"
        self._headers = folder / f"{network_id.hex()}.headers"
        self._cached_headers: tuple[tuple[int, int], LightClient] | None = None
        self._unsaved: dict[Path, bytes] = {}
        """The contents of files that could not be written, for example in a read-only home directory.

        This instance uses them in place of the files for as long as it lives.
        """

    def own(self, genesis: Genesis | None = None) -> TrustAnchors:
        """Load what earlier audits verified: the newest checkpoint and, if `genesis` is given, the block headers."""
        from facechain.consensus.audit.judgement import TrustAnchors

        headers = None
        if genesis is not None and genesis.network_id == self.network_id:
            headers = self._read_headers(genesis)
        return TrustAnchors(network_id=self.network_id, headers=headers, seen=self._read_link())

    def remember(self, seen: SeenLink | None) -> None:
        """Store the newest verified checkpoint, if it differs from the stored one."""
        if seen is not None and seen != self._read_link():
            self._save(self._checkpoint_file, seen.encode())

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

    async def follow(self, node: NodeApi, digest: bytes | None, genesis: Genesis) -> TrustAnchors:
        """Download and validate the node's new block headers, save them, and return all that the auditor now trusts.

        If no headers are saved yet, or they are far behind, the download starts at the node's newest
        checkpoint. A node sends its checkpoints only as part of an image's proof. Starting at a checkpoint
        therefore requires `digest`, the hash of any registered image. Without a checkpoint, a first download
        starts at the genesis.
        """
        from facechain.consensus.audit.judgement import TrustAnchors
        from facechain.consensus.audit.light_client import LightClient

        from .header_chain import HeaderChain

        height = (await node.status()).height
        own = self.own(genesis)
        headers, seen = own.headers, own.seen
        if headers is None or height - headers.tip.height > HEADERS_FOLLOWED_MAX:
            if digest is not None:
                headers, seen = await _start_at_link(node, digest, genesis, seen)
            headers = headers or LightClient.from_genesis(genesis)
        if height - headers.tip.height <= HEADERS_FOLLOWED_MAX:
            # Headers accepted before a failure remain valid, and the audit reports how far they reach.
            with suppress(ClientError):
                chain = HeaderChain(genesis, headers)
                await chain.follow(node, now_ms=time.time_ns() // 1_000_000, progress=lambda _: None)
            self._save(self._headers, headers.keep(HEADERS_KEPT).encode())
            self._cached_headers = self._headers_file_version(), headers
        self.remember(seen)
        return TrustAnchors(network_id=self.network_id, headers=headers, seen=seen)

    def _read_headers(self, genesis: Genesis) -> LightClient | None:
        from facechain.consensus.audit.light_client import LightClient
        from facechain.consensus.audit.saved_headers import SavedHeaders
        from facechain.consensus.base.errors import ConsensusError

        try:
            version = self._headers_file_version()
            if self._cached_headers is None or self._cached_headers[0] != version:
                kept = SavedHeaders.decode(self._read(self._headers))
                self._cached_headers = version, LightClient.from_kept(genesis, kept)
        except (FileNotFoundError, NotADirectoryError, ConsensusError):
            return None  # a damaged file is rebuilt from the node's headers
        return self._cached_headers[1]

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
        except (FileNotFoundError, NotADirectoryError):
            return None
        except DecodeError as error:
            # Without the stored checkpoint a forged chain might pass, so the user must decide.
            raise UsageError(
                f"{self._checkpoint_file}: {error.what}",
                expected=error.expected,
                got=error.got,
                advice="restore the file, or remove it to start again from the genesis",
            ) from error


@cache
def _warn_once(folder: Path, cause: str | None) -> None:
    import logging

    logging.getLogger(__name__).warning(
        "warning: cannot write to %s (%s), so the newest checkpoint is not remembered for later checks",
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


async def _start_at_link(
    node: NodeApi, digest: bytes, genesis: Genesis, seen: SeenLink | None
) -> tuple[LightClient | None, SeenLink | None]:
    """Start a light client at the node's newest checkpoint, so that older headers need not be downloaded.

    The checkpoints are taken from the node's proof for the registered image `digest`. Return the light client
    and the checkpoint. If the checkpoints are missing or invalid, return None and `seen`, the checkpoint that
    the auditor knew before.
    """
    from facechain.consensus.audit.checkpoint_chain import SeenLink, check_links
    from facechain.consensus.audit.light_client import LightClient
    from facechain.consensus.audit.proof_file_format import Evidence
    from facechain.consensus.base.errors import ConsensusError

    try:
        evidence = Evidence.decode(await node.linked_evidence(digest, 0))
        links, genesis_path, final = evidence.links, evidence.genesis_path, evidence.checkpoint.entry.value
        if not links and final:
            # The image or its status is newer than the checkpoint, so the node has proven it under the tip.
            links, genesis_path = await fetch_links(node)
        if not links:
            return None, seen
        check_links(genesis, links)
        newest = seen.accept(genesis, links) if seen else SeenLink.of(genesis, links[-1])
        start = await _trusted_start(node, links[-1], genesis_path, genesis)
        return LightClient.from_trusted(genesis, start, links[-1].sealed.hash), newest
    except (ClientError, ConsensusError):
        return None, seen


async def _trusted_start(
    node: NodeApi, link: CheckpointLink, genesis_path: tuple[bytes, ...], genesis: Genesis
) -> TrustedStart:
    """Fetch what a light client needs in order to start at a checkpoint instead of at the genesis.

    `genesis_path` proves that block 0 is an ancestor of that checkpoint. The headers just before it are fetched,
    because validating later headers depends on them.
    """
    from facechain.consensus.audit.light_client import TrustedStart
    from facechain.consensus.audit.role_and_header_files import decode_frames
    from facechain.consensus.base import merkle
    from facechain.consensus.block import SealedHeader
    from facechain.consensus.chain import context_headers
    from facechain.consensus.state_transition import genesis_block

    zero = genesis_block(genesis)[0]
    height = link.sealed.height
    lowest = max(0, height - context_headers(genesis.params) + 1)
    frames = b"" if height == 1 else await node.header_proofs(max(lowest, 1), height - max(lowest, 1))
    ancestors = [item.sealed.header for item in decode_frames(frames)]
    first = link.sealed.header
    path: tuple[bytes, ...] = ()
    if height > 1:
        first = SealedHeader.decode(await node.sealed_header((await node.block(1)).hash)).header
        # Blocks 0 and 1 are siblings in the history tree, so their Merkle paths differ only in the first
        # hash.
        path = (merkle.leaf_hash(zero.hash), *genesis_path[1:])
    return TrustedStart(
        sealed=link.sealed,
        ancestors=(zero.header, *ancestors) if lowest == 0 else tuple(ancestors),
        sub_roots=link.sub_roots,
        first=first,
        first_path=path,
    )
