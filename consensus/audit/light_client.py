"""A light client, which follows the best chain of headers without downloading bodies or state.

Each header comes with its producer's signature and a Merkle proof, against the parent's state root, that this
key has the producer role (:class:`ProvenHeader`). All other header rules are checked too. The caller supplies
the headers and the time; this module does no I/O.

Hash power alone cannot deceive the client. An outsider's first header must build on a block by an authorised
producer, whose state root cannot prove the outsider's key. However, the client sees no bodies, so an
authorised producer that commits to a false state deceives it for as long as that branch has the most work.

Source: ``docs/protocol.md``, section "Light clients".
"""

import copy
import itertools
from collections.abc import Mapping
from dataclasses import dataclass
from types import MappingProxyType
from typing import Final, Self

from facechain.consensus.base.encoding import as_array, as_bytes, pack, unpack
from facechain.consensus.base.errors import ProofError, RuleViolation, Temporary
from facechain.consensus.block import SEALED_HEADER_BYTES, Header, SealedHeader, unpack_header
from facechain.consensus.chain import UNLIMITED_REORG, HeaderNode, context_headers, header_context
from facechain.consensus.enums_and_permissions import SEALING_ROLE
from facechain.consensus.params import Genesis
from facechain.consensus.proof_of_work import block_work
from facechain.consensus.state import RoleEntry
from facechain.consensus.state_transition import genesis_block
from facechain.consensus.validation import check_header, check_producer, check_seal, check_time

from .saved_headers import SavedHeaders
from .state_proof import (
    ROLES_ROOT,
    EntryProof,
    check_ancestor,
    check_role_entry,
    check_sub_roots,
    read_sub_roots,
)

MAX_PROVEN_HEADER_BYTES: Final = 81_920
"""Size limit of an encoded header together with the proof of its signer's role. The largest such proof fits."""

BlockId = tuple[int, bytes]
"""The height and the hash of a block."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ProvenHeader:
    """A signed header, with the proof that its signer had the producer role."""

    sealed: SealedHeader
    sub_roots: tuple[bytes, ...]
    """The six Merkle roots (of roles, block hashes and so on) that are hashed into the parent block's state root."""
    role: EntryProof | None
    """Merkle proof that the header's signer is allowed to mine blocks.

    None if the same proof came with an earlier header, and no key's role has changed since.
    """

    def encode(self) -> bytes:
        """Encode the header and the proof of its signer's role as canonical MessagePack."""
        role = None if self.role is None else self.role.values()
        return pack([self.sealed.encode(), b"".join(self.sub_roots), role])

    @classmethod
    def decode(cls, data: bytes) -> Self:
        """Decode a block header and the proof that its signer may mine. Raises DecodeError if `data` is malformed."""
        sealed, roots, role = as_array(unpack(data, max_bytes=MAX_PROVEN_HEADER_BYTES), "proven header", 3)
        return cls(
            sealed=SealedHeader.decode(as_bytes(sealed, "sealed header", size=SEALED_HEADER_BYTES)),
            sub_roots=read_sub_roots(roots),
            role=None if role is None else EntryProof.of(role),
        )


class LightNode(HeaderNode):
    """A header that the light client has accepted, kept together with its encoded bytes."""

    __slots__ = ("encoded",)

    def __init__(self, header: Header, parent: HeaderNode | None, *, chainwork: int) -> None:
        """Create the entry in the tree of headers for a header that the caller has checked."""
        super().__init__(
            block_hash=header.hash,
            height=header.height,
            time_ms=header.time_ms,
            producer=header.producer,
            chainwork=chainwork,
            parent=parent,
        )
        self.encoded = header.encode()

    @property
    def state_root(self) -> bytes:
        """The block's state root. The proof that the next block's signer may mine is checked against it."""
        return unpack_header(self.encoded)[4]


@dataclass(frozen=True, slots=True, kw_only=True)
class TrustedStart:
    """A block from which a light client can start instead of the genesis, because the user trusts its hash."""

    sealed: SealedHeader
    ancestors: tuple[Header, ...]
    """The headers just before the block at which the light client starts, oldest first.

    They are needed to validate the next headers, for example to compute the median time. There are
    ``context_headers(params) - 1`` of them, or fewer near the start of the chain.
    """
    sub_roots: tuple[bytes, ...]
    """The Merkle roots of the six parts of the ledger state, which hash to the trusted block's state root."""
    first: Header
    """Header of block 1, the anchor from which the difficulty of all later blocks is computed."""
    first_path: tuple[bytes, ...]
    """Merkle proof that block 1 is an ancestor of the trusted block. Empty if the trusted block is block 1."""

    def check(self, genesis: Genesis, trusted_hash: bytes) -> None:
        """Verify that this starting point for a light client matches the block hash that the user trusts.

        Raises ProofError or RuleViolation if any field does not belong to the block ``trusted_hash``.
        """
        block = self.sealed.header
        if block.hash != trusted_hash or block.height < 1:
            raise ProofError("trusted block", expected=trusted_hash.hex(), got=block.hash.hex())
        check_seal(self.sealed, genesis.network_id)
        wanted = min(context_headers(genesis.params) - 1, block.height)
        if len(self.ancestors) != wanted:
            raise ProofError("ancestors of the trusted block", expected=wanted, got=len(self.ancestors))
        for parent, child in itertools.pairwise((*self.ancestors, block)):
            if (child.previous, child.height) != (parent.hash, parent.height + 1):
                raise ProofError("ancestors", expected=child.previous.hex(), got=parent.hash.hex())
        check_sub_roots(block.state_root, self.sub_roots, "the trusted block")
        if block.height == 1:
            if self.first != block:
                raise ProofError("block 1", expected=block.hash.hex(), got=self.first.hash.hex())
            return
        if self.first.height != 1:
            raise ProofError("block 1", expected="height 1", got=self.first.height)
        check_ancestor(
            self.sub_roots,
            below=block.height,
            height=1,
            block_hash=self.first.hash,
            path=self.first_path,
        )


class LightClient:
    """Follows the best chain by its headers alone, accepting only those signed by a key that is allowed to mine.

    Create one with :meth:`from_genesis`, :meth:`from_trusted` or :meth:`from_kept`.
    """

    def __init__(
        self,
        genesis: Genesis,
        base: LightNode,
        *,
        max_reorg: int = UNLIMITED_REORG,
        pinned: Mapping[int, bytes] = MappingProxyType({}),
    ) -> None:
        """Start at the header ``base``. Only its descendants are ever followed.

        As in a full node, ``max_reorg`` limits the depth of a reorganisation, and ``pinned`` maps heights to
        the block hashes that the user requires there.
        """
        self.genesis = genesis
        self._max_reorg = max_reorg
        self._pinned = pinned
        self.final: BlockId | None = None
        """The newest checkpoint that the best chain is known to have. No amount of work replaces that block."""
        self._awaited: BlockId | None = None
        """A checkpoint that the headers have not reached yet."""
        self.nodes: dict[bytes, LightNode] = {base.hash: base}
        self._active: list[LightNode] = [base]
        self._entries: dict[tuple[bytes, bytes], RoleEntry] = {}
        """Remembers at which heights each key was proven to be a producer, so that later headers can omit the proof.

        It is keyed by (Merkle root of all roles, producer's public key).
        """

    @classmethod
    def from_genesis(
        cls,
        genesis: Genesis,
        *,
        max_reorg: int = UNLIMITED_REORG,
        pinned: Mapping[int, bytes] = MappingProxyType({}),
    ) -> Self:
        """Create a light client that starts at block 0."""
        block, _ = genesis_block(genesis)
        return cls(genesis, LightNode(block.header, None, chainwork=0), max_reorg=max_reorg, pinned=pinned)

    @classmethod
    def from_trusted(
        cls,
        genesis: Genesis,
        start: TrustedStart,
        trusted_hash: bytes,
        *,
        max_reorg: int = UNLIMITED_REORG,
        pinned: Mapping[int, bytes] = MappingProxyType({}),
    ) -> Self:
        """Create a light client that starts at a block that the user trusts. Work is counted from there.

        Raises:
            ProofError, RuleViolation: ``start`` does not match ``trusted_hash``.
        """
        start.check(genesis, trusted_hash)
        below: LightNode | None = None
        for header in start.ancestors:
            below = LightNode(header, below, chainwork=0)
        base = LightNode(start.sealed.header, below, chainwork=0)
        base.anchor_time_ms = start.first.time_ms
        return cls(genesis, base, max_reorg=max_reorg, pinned=pinned)

    @classmethod
    def from_kept(cls, genesis: Genesis, kept: SavedHeaders, *, max_reorg: int = UNLIMITED_REORG) -> Self:
        """Resume a light client from the headers that :meth:`keep` returned.

        Raises:
            ProofError: the headers are from another network, or there are too few.
        """
        if kept.network_id != genesis.network_id:
            raise ProofError("network", expected=genesis.network_id.hex(), got=kept.network_id.hex())
        # The first headers serve only as context for validating new ones; the client starts after them.
        below = 0 if kept.headers[0].height == 0 else context_headers(genesis.params) - 1
        if len(kept.headers) <= below:
            raise ProofError("saved block headers", expected=f"more than {below}", got=len(kept.headers))
        line: LightNode | None = None
        for header in kept.headers[:below]:
            line = LightNode(header, line, chainwork=0)
        base = LightNode(kept.headers[below], line, chainwork=kept.chainwork)
        base.anchor_time_ms = kept.first_time_ms if base.height else None
        client = cls(genesis, base, max_reorg=max_reorg)
        for header in kept.headers[below + 1 :]:
            client._take(header, client.tip)
        client.final = kept.final
        return client

    def keep(self, count: int) -> SavedHeaders:
        """Return the headers to keep on disk so that the client can resume: the last ``count`` of the best chain.

        The result also has the few headers before those, which are needed to validate new blocks.
        """
        first = max(self.base.height, self.tip.height - count + 1)
        base = self._active[first - self.base.height]
        below = itertools.islice(base.ancestors(), context_headers(self.genesis.params))
        line = [node for node in below if isinstance(node, LightNode)][::-1]
        # If the saved headers start at block 0, work is counted from there.
        return SavedHeaders(
            network_id=self.genesis.network_id,
            first_time_ms=self.tip.anchor_time_ms or self.genesis.time_ms,
            final=self.final,
            chainwork=0 if line[0].height == 0 else base.chainwork,
            headers=tuple(
                Header.decode(node.encoded) for node in (*line, *self._active[first + 1 - self.base.height :])
            ),
        )

    @property
    def tip(self) -> LightNode:
        """The newest header of the best chain."""
        return self._active[-1]

    @property
    def base(self) -> LightNode:
        """The header at which this light client started."""
        return self._active[0]

    def at(self, height: int) -> LightNode | None:
        """Return the best chain's header at a height. None below this client's first header or above the tip."""
        place = height - self.base.height
        return self._active[place] if 0 <= place < len(self._active) else None

    def hash_at(self, height: int) -> bytes | None:
        """Return the best chain's hash at a height. Unlike `at`, this also knows the few blocks before the first."""
        if self.final is not None and height == self.final[0]:
            return self.final[1]
        node = self.at(height) or next(
            (item for item in self.base.ancestors() if item.height == height), None
        )
        return None if node is None else node.hash

    def copy(self) -> Self:
        """Return a client with the same headers, which can accept others without changing this one."""
        other = copy.copy(self)
        other.nodes, other._active, other._entries = dict(self.nodes), list(self._active), dict(self._entries)  # noqa: SLF001 - of this class
        return other

    def obey_checkpoint(self, height: int, block_hash: bytes) -> bool:
        """Follow only chains that have this final block from now on, and drop the headers that conflict with it.

        Return False, and change nothing, if this client starts too late to find out whether its chain has the block.
        """
        if self.hash_at(height) == block_hash:
            self.final, self._awaited = (height, block_hash), None
        elif height <= self.base.height:
            return False
        else:
            del self._active[height - self.base.height :]
            self._awaited = height, block_hash
        self.nodes = {node.hash: node for node in self._active}
        return True

    def accept(self, item: ProvenHeader, *, now_ms: int) -> LightNode:
        """Check a header and its signer's right to mine, store it, and switch to its branch if that has the most work.

        Raises:
            Temporary: the parent or the version is unknown, or the time is in the future. The header may be
                offered again.
            RuleViolation: the header or its signature is invalid, it conflicts with a checkpoint, or its
                signer may not mine.
            ProofError, DecodeError: the proof that the signer may mine is invalid or has not been sent.
        """
        header, params = item.sealed.header, self.genesis.params
        known, parent = self.nodes.get(header.hash), self.nodes.get(header.previous)
        if known is not None:
            # Cache its role proof anyway, because the following headers may omit theirs.
            if parent is not None and item.role is not None:
                self._check_authority(item, parent)
            return known
        if parent is None:
            raise Temporary("missing-parent", expected="a known parent", got=header.previous.hex())
        check_header(header, header_context(parent, params), params)
        check_time(header, params, now_ms=now_ms)
        self._check_checkpoints(header)
        check_seal(item.sealed, self.genesis.network_id)
        self._check_authority(item, parent)
        return self._take(header, parent)

    def _check_checkpoints(self, header: Header) -> None:
        required = [self._pinned.get(header.height)]
        if self.final is not None and header.height <= self.final[0]:
            required.append(self.hash_at(header.height))
        if self._awaited is not None and header.height == self._awaited[0]:
            required.append(self._awaited[1])
        for block_hash in filter(None, required):
            if block_hash != header.hash:
                raise RuleViolation(
                    "below-checkpoint",
                    expected=f"block {block_hash.hex()} at height {header.height}",
                    got=header.hash.hex(),
                )

    def _take(self, header: Header, parent: LightNode) -> LightNode:
        node = LightNode(header, parent, chainwork=parent.chainwork + block_work(header.bits))
        self.nodes[node.hash] = node
        self._follow(node)
        return node

    def _check_authority(self, item: ProvenHeader, parent: LightNode) -> None:
        producer = item.sealed.header.producer
        check_sub_roots(parent.state_root, item.sub_roots, f"block {parent.height}")
        at = (item.sub_roots[ROLES_ROOT], producer)
        entry = self._entries.get(at)
        if item.role is not None:
            entry = check_role_entry(item.sub_roots, SEALING_ROLE, producer, item.role)
        if entry is None:
            raise ProofError(
                f"role of block {item.sealed.height}'s producer {producer.hex()}",
                expected="a proof, since none was given under this sub-root of roles",
                got="none",
            )
        check_producer(entry, producer, height=item.sealed.height)
        # Cache only after the check, or proofs about arbitrary non-producer keys could fill the memory.
        self._entries[at] = entry

    def _follow(self, node: LightNode) -> None:
        is_final = (node.height, node.hash) == self._awaited
        if node.chainwork <= self.tip.chainwork and not is_final:
            return
        branch: list[LightNode] = []
        item: HeaderNode | None = node
        while isinstance(item, LightNode) and self.at(item.height) is not item:
            branch.append(item)
            item = item.parent
        fork = node.height - len(branch)
        if self.tip.height - fork <= self._max_reorg:
            del self._active[fork + 1 - self.base.height :]
            self._active.extend(reversed(branch))
            if is_final:
                self.obey_checkpoint(node.height, node.hash)

    def check_on_chain(self, header: Header) -> int:
        """Return the number of blocks from `header` to the tip, counting both.

        Raises ProofError if the header is not on the best chain.
        """
        node = self.at(header.height)
        if node is None or node.hash != header.hash:
            raise ProofError(
                f"block {header.height}",
                expected=f"one of the headers, which end at block {self.tip.height}"
                if node is None
                else node.hash.hex(),
                got=header.hash.hex(),
            )
        return self.tip.height - node.height + 1
