"""Downloads a low-work header chain twice, so that a peer cannot fill memory with cheap headers.

The design is that of Bitcoin Core's `headerssync`. The first pass validates each header and adds up the work,
but keeps only a short window of ancestors and a sample: a secretly salted 1-bit hash of every `period`-th
header. Once the chain has enough work, it is requested again. The second pass compares the headers with those
1-bit hashes, and releases a header for storage only after enough later ones have matched.

A chain that never reaches the required work thus costs one bit per `period` headers. With the default limits,
a peer that swaps chains between the passes escapes detection once in 2^24 tries.

Signatures are slow to verify, so they are checked only when the released headers are stored. This module does
no I/O and does not change the block tree.
"""

from collections import deque
from collections.abc import Container, Sequence
from dataclasses import dataclass, field
from typing import Final

from facechain.consensus.base.errors import RuleViolation
from facechain.consensus.base.hashing import sha256
from facechain.consensus.block import SealedHeader
from facechain.consensus.header_tree_node import HeaderNode, child_node, context_headers, header_context
from facechain.consensus.params import Params, Retarget
from facechain.consensus.proof_of_work import bits_to_target, block_work, meets_target
from facechain.consensus.retarget import fixed_bits
from facechain.consensus.upgrade import SUPPORTED_VERSIONS
from facechain.consensus.validation import check_header, check_time
from facechain.node.wire.limits import MAX_PRESYNC_BITS, MAX_PRESYNC_HEADERS

SALT_BYTES: Final = 32


@dataclass(frozen=True, slots=True, kw_only=True)
class PresyncLimits:
    """Limits on the memory used to check that a peer's header chain has enough work before storing it."""

    period: int = 128
    """One header in this many is sampled, to detect a peer that swaps its chain between two downloads.

    A 1-bit hash of each sampled header is kept from the first download and compared in the second.
    """
    held_back: int = MAX_PRESYNC_HEADERS
    """Number of later headers that must arrive before a header is stored.

    A chain is downloaded twice: first to add up its work, then to store it. This delay in the second download
    gives the node time to notice that the peer is sending a different chain. By default, 24 sampled headers
    are compared during the delay.
    """
    bits: int = MAX_PRESYNC_BITS
    """Maximum number of 1-bit header hashes that are kept to recognise one peer's chain.

    A chain is downloaded twice, and these bits show whether the peer sent the same chain both times. The
    default needs 128 KiB and covers a chain of 134 million headers.
    """


@dataclass(frozen=True, slots=True, kw_only=True)
class HeaderRules:
    """The settings for checking that a peer's header chain is valid and has enough work before storing it."""

    params: Params
    salt: bytes = field(repr=False)
    """32 secret random bytes that are mixed into the 1-bit hashes by which a header chain is recognised again.

    Without knowing them, a peer cannot forge a different chain with the same hashes.
    """
    versions: Container[int] = SUPPORTED_VERSIONS
    limits: PresyncLimits = PresyncLimits()


class ChainEnded(Exception):
    """A peer's header chain cannot be stored because it has too little proof of work.

    The chain either ended or grew too long to keep checking. This is not misbehaviour by the peer.
    """


class ChainChanged(Exception):
    """A peer switched to a different header chain while this node was checking that the chain has enough work."""


def check_own_work(sealed: SealedHeader, params: Params) -> int:
    """Check a header's proof of work against its own target and the network's limit, and return its work.

    This is cheaper than verifying the signature, so it is done first.

    Raises:
        RuleViolation: the target is too easy (bad-diffbits), or the hash does not meet it (high-hash).
        DecodeError: the header's `bits` do not encode a valid target.
    """
    bits = sealed.header.bits
    limit = bits_to_target(params.pow_limit_bits)
    if params.retarget is Retarget.FIXED:  # a fixed target applies even if it is above the limit
        limit = max(limit, bits_to_target(fixed_bits(params.fixed_digits)))
    bits_to_target(bits, pow_limit=limit)
    if not meets_target(sealed.hash, bits):
        raise RuleViolation("high-hash", expected=f"below the target of {bits:#010x}", got=sealed.hash.hex())
    return block_work(bits)


class HeaderCommitments:
    """A compact fingerprint of a header chain, to check that a peer sends the same chain when asked again.

    The fingerprint consists of a salted 1-bit hash of every `period`-th header.
    """

    def __init__(self, salt: bytes, period: int) -> None:
        """Keep a 1-bit hash of every `period`-th header. The secret `salt` hides from peers which heights those are."""
        self._salt = salt
        self._period = period
        self._offset = int.from_bytes(sha256(salt)[:8], "big") % period
        self._bits = bytearray()
        self._count = 0
        self._compared = 0

    def __len__(self) -> int:
        return self._count

    def is_due(self, height: int) -> bool:
        """Return whether the header at this height is one of the samples by which the chain is recognised again."""
        return height % self._period == self._offset

    def _bit(self, block_hash: bytes) -> int:
        return sha256(self._salt + block_hash)[0] & 1

    def keep(self, block_hash: bytes) -> None:
        """Store a salted 1-bit hash of a block hash, to compare when the header chain is downloaded again."""
        if self._count % 8 == 0:
            self._bits.append(0)
        self._bits[-1] |= self._bit(block_hash) << self._count % 8
        self._count += 1

    def agrees(self, block_hash: bytes) -> bool:
        """Return whether a sampled header is the same, as far as one bit can tell, as in the chain's first download.

        A 1-bit hash of `block_hash` is compared with the next stored bit. Each call moves on by one bit.
        """
        if self._compared == self._count:
            return False
        kept = self._bits[self._compared // 8] >> self._compared % 8 & 1
        self._compared += 1
        return kept == self._bit(block_hash)


class Presync:
    """Checks that a peer's header chain has enough work before it is stored, so that cheap headers cannot fill memory.

    The chain is downloaded twice: first to add up its work, then to store it. Pass each of the peer's
    `Headers` messages to :meth:`take`, in order, until :attr:`is_done`.
    """

    def __init__(self, start: HeaderNode, enough_work: int, rules: HeaderRules) -> None:
        """Begin to check a peer's chain of headers that branches off from the stored header `start`.

        `enough_work` is the total proof of work that the chain must reach.
        """
        self.start = start
        self._enough_work = enough_work
        self._rules = rules
        self._commitments = HeaderCommitments(rules.salt + start.hash, rules.limits.period)
        self._ancestors: deque[HeaderNode] = deque()
        """The latest headers of the chain being checked, which are needed to validate the next one.

        They are kept only during the first of the chain's two downloads.
        """
        self._buffered: deque[SealedHeader] = deque()
        """Headers that have been downloaded for the second time but must not be stored yet.

        They wait until enough later headers have shown that the peer is sending the same chain as the first
        time.
        """
        self._last_hash, self._work = start.hash, start.chainwork
        self.height = start.height
        """Height of the last header that was processed. It starts over when the chain is downloaded the second time."""
        self.is_second_pass = False
        self._releases_all = False

    @property
    def last_hash(self) -> bytes:
        """Hash of the last header processed, from which the next request continues."""
        return self._last_hash

    @property
    def is_done(self) -> bool:
        """Whether this check of a peer's header chain has succeeded and has handed over all its headers for storage."""
        return self._releases_all and not self._buffered

    @property
    def kept(self) -> tuple[int, int]:
        """The memory that this check uses, as (number of whole headers, number of 1-bit header hashes).

        The 1-bit hashes serve to recognise the chain when it is downloaded again.
        """
        return len(self._ancestors) + len(self._buffered), len(self._commitments)

    def take(
        self, headers: Sequence[SealedHeader], *, is_full: bool, now_ms: int
    ) -> tuple[SealedHeader, ...]:
        """Process the peer's next headers, and return those that may now be stored, oldest first.

        The caller has checked each header's proof of work. `is_full` means that more headers may follow.

        Raises:
            RuleViolation: a header is invalid.
            Temporary: a header is dated in the future or has an unknown version.
            ChainEnded, ChainChanged: the chain has too little work, or the peer switched chains. The caller
                must abandon this check.
        """
        if self.is_second_pass:
            return self._take_second_pass(headers, is_full=is_full)
        if headers and headers[0].header.previous != self._last_hash:
            # An honest peer that has reorganised since the last request replies from an older locator entry.
            raise ChainChanged(f"expected a child of {self._last_hash.hex()}, got {headers[0].hash.hex()}")
        for sealed in headers:
            self._check_first_pass(sealed, now_ms)
            if self._work >= self._enough_work:
                self._begin_second_pass()
                return ()
        if not is_full:
            raise ChainEnded(f"chainwork {self._work} of {self._enough_work} at height {self.height}")
        return ()

    def _check_first_pass(self, sealed: SealedHeader, now_ms: int) -> None:
        params, header = self._rules.params, sealed.header
        parent = self._ancestors[-1] if self._ancestors else self.start
        check_header(header, header_context(parent, params), params, self._rules.versions)
        check_time(header, params, now_ms=now_ms)
        node = child_node(parent, sealed)
        self._ancestors.append(node)
        if len(self._ancestors) > context_headers(params):
            self._ancestors.popleft()
            self._ancestors[0].parent = None
        self._last_hash, self._work, self.height = node.hash, node.chainwork, node.height
        if self._commitments.is_due(node.height):
            if len(self._commitments) >= self._rules.limits.bits:
                raise ChainEnded(f"{len(self._commitments)} bits are kept at height {self.height}")
            self._commitments.keep(node.hash)

    def _begin_second_pass(self) -> None:
        self.is_second_pass = True
        self._ancestors.clear()
        self._last_hash, self._work, self.height = self.start.hash, self.start.chainwork, self.start.height

    def _take_second_pass(
        self, headers: Sequence[SealedHeader], *, is_full: bool
    ) -> tuple[SealedHeader, ...]:
        for sealed in headers:
            if sealed.header.previous != self._last_hash:
                raise ChainChanged(f"expected a child of {self._last_hash.hex()}, got {sealed.hash.hex()}")
            self._last_hash = sealed.hash
            self.height += 1
            self._work += block_work(sealed.header.bits)
            is_sampled = not self._releases_all and self._commitments.is_due(self.height)
            if is_sampled and not self._commitments.agrees(sealed.hash):
                raise ChainChanged(f"expected the header of the first pass at height {self.height}")
            self._releases_all = self._releases_all or self._work >= self._enough_work
            self._buffered.append(sealed)
        if not (is_full or self._releases_all):
            raise ChainChanged(f"expected chainwork {self._enough_work} again, got {self._work}")
        keep = 0 if self._releases_all else self._rules.limits.held_back
        return tuple(self._buffered.popleft() for _ in range(max(len(self._buffered) - keep, 0)))
