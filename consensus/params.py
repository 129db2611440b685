"""The consensus parameters and the genesis, which together define a network.

Every limit that affects validity is here, with its default. The network id commits to all of them, so two
nodes with the same network id agree on every rule. Settings that each operator chooses (peers, pinned
checkpoints, minimum work, ``max_reorg``) are node configuration and are not here.

Source: ``docs/protocol.md``, section "Genesis and parameters".
"""

import itertools
from dataclasses import dataclass, field, fields, replace
from enum import IntEnum
from functools import lru_cache
from types import MappingProxyType
from typing import TYPE_CHECKING

from facechain.consensus.base.ed25519 import check_public_key, has_prime_order
from facechain.consensus.base.encoding import (
    U8,
    U32,
    U64,
    as_array,
    as_bytes,
    as_list,
    as_text,
    as_uint,
    pack,
    unpack,
)
from facechain.consensus.base.errors import DecodeError
from facechain.consensus.base.hashing import sha256
from facechain.consensus.base.short_repr import short_repr
from facechain.consensus.base.signing import LedgerKey, Purpose, verify_signature

from .enums_and_permissions import Role
from .proof_of_work import bits_to_target
from .upgrade import FIRST_VERSION, SECOND_VERSION, THIRD_VERSION, has_v2_rules

if TYPE_CHECKING:
    from collections.abc import Mapping

PROTOCOL_DRAFT = 2
"""The code for protocol version 1 in an encoded genesis.

The code is 2 because the second draft of the protocol specification defined version 1.
"""

DRAFTS: Mapping[int, int] = MappingProxyType(
    {FIRST_VERSION: PROTOCOL_DRAFT, SECOND_VERSION: 3, THIRD_VERSION: 4}
)
"""Maps each protocol version that a network can start with to its code in the encoded genesis.

The code is the number of the specification draft that defined the version. The network id depends on it.
"""

GENESIS_TAG = "facechain/genesis/v1"
MAX_GENESIS_BYTES = 65_536
MAX_ADMINISTRATORS = 64
MAX_GRANTS = 1_024
MAX_NETWORK_NAME_BYTES = 64
GRANTED_ROLES = frozenset({Role.PRODUCER, Role.SUBMITTER})
"""The roles that a genesis may grant besides ``admin``: mining blocks and registering images.

A genesis cannot grant the role of viewer, which allows access to encrypted images. That role needs an
encryption key, and only a later role proposal has a field for one.
"""

MEDIAN_TIME_SPAN = 11
"""Number of recent headers whose median time the next header's time must exceed (as in Bitcoin)."""

MAX_FIXED_DIGITS = 16
HASH_BYTES = 32
SIGNATURE_BYTES = 64

MIB = 2**20


class Retarget(IntEnum):
    """The difficulty adjustment algorithm of a network (u8 on the wire)."""

    ASERT = 1
    FIXED = 2


@dataclass(frozen=True, slots=True, kw_only=True)
class Params:
    """The consensus parameters of a network, in the order in which they are encoded."""

    retarget: Retarget = Retarget.ASERT
    spacing_ms: int = 10_000
    """Target time between blocks."""
    half_life_ms: int = 3_600_000
    """The half-life of the ASERT algorithm, which determines how quickly the mining difficulty adjusts.

    The difficulty halves when the chain falls this far behind its block schedule, and doubles when it gets
    this far ahead.
    """
    pow_limit_bits: int = 0x1F010000
    """Easiest allowed proof-of-work target, in compact form.

    Difficulty adjustment starts from this target. The default is 2**240, or 65,536 hashes per block on
    average.
    """
    fixed_digits: int = 4
    """Number of zero hex digits that a block hash must start with, on a network with fixed difficulty.

    This form of proof of work comes from the PPSA-GAN paper that this project implements.
    """
    heartbeat_ms: int = 9_000
    """Minimum time between an empty block and its parent.

    This interval is shorter than the target time between blocks (``spacing_ms``). This lets an idle network,
    which mines only empty blocks, stay on schedule so that its difficulty does not drift.
    """
    future_limit_ms: int = 60_000
    """How far a block's timestamp may be ahead of the node's clock.

    On a network that adjusts its difficulty, this can be at most an eighth of the adjustment's half-life,
    ``half_life_ms``.
    """
    max_statement_bytes: int = MIB
    max_body_bytes: int = 16 * MIB
    max_statements: int = 65_536
    """Maximum number of statements in one block."""
    max_author_bytes: int = 16 * MIB
    """Maximum total size, in bytes, of one author's statements in a block."""
    producer_share: int = 0
    """Maximum number of the last ``producer_window`` blocks that one producer may sign. 0 means no limit."""
    producer_window: int = 0
    quorum: int = 1
    """Number of distinct administrators who must agree on a role change, checkpoint or upgrade."""
    max_author_day_bytes: int = 0
    """Maximum total size, in bytes, of one author's statements in a day. 0 means no limit."""

    def values(self) -> list[int]:
        """Return the parameters as a list of numbers, in the order in which the genesis encodes them.

        Parameters that were added in protocol version 2 are left out if they are zero.
        """
        numbers = {item.name: int(getattr(self, item.name)) for item in fields(self)}
        return [number for name, number in numbers.items() if number or name not in ADDED_PARAMS]


ADDED_PARAMS = frozenset({"max_author_day_bytes"})
"""Parameters that can be set only in a network that starts with protocol version 2 or later."""


_WIDTHS: Mapping[str, int] = MappingProxyType(
    {
        "retarget": U8,
        "spacing_ms": U64,
        "half_life_ms": U64,
        "pow_limit_bits": U32,
        "fixed_digits": U8,
        "heartbeat_ms": U64,
        "future_limit_ms": U64,
        "max_statement_bytes": U32,
        "max_body_bytes": U32,
        "max_statements": U32,
        "max_author_bytes": U32,
        "producer_share": U32,
        "producer_window": U32,
        "quorum": U8,
        "max_author_day_bytes": U64,
    }
)

_RANGES: Mapping[str, tuple[int, int]] = MappingProxyType(
    {
        "retarget": (1, 2),
        "spacing_ms": (100, 86_400_000),
        "half_life_ms": (1_000, 30 * 86_400_000),
        "fixed_digits": (1, MAX_FIXED_DIGITS),
        "heartbeat_ms": (0, 86_400_000),
        "future_limit_ms": (100, 7_200_000),
        "max_statement_bytes": (4_096, MIB),
        "max_body_bytes": (4_096, 64 * MIB),
        "max_statements": (1, 65_536),
        "max_author_bytes": (4_096, 64 * MIB),
        "producer_share": (0, 1_024),
        "producer_window": (0, 1_024),
        "quorum": (1, MAX_ADMINISTRATORS),
        "max_author_day_bytes": (0, 2**40),
    }
)


def check_params(params: Params) -> None:
    """Check that each parameter is in range and consistent with the others.

    Raises:
        DecodeError: names the parameter, its allowed values and its actual value.
    """
    for name, (least, most) in _RANGES.items():
        value = int(getattr(params, name))
        if not least <= value <= most:
            raise DecodeError(name, expected=f"{least} to {most}", got=str(value))
    bits_to_target(params.pow_limit_bits)
    if params.retarget is Retarget.ASERT and params.future_limit_ms > params.half_life_ms // 8:
        raise DecodeError(
            "future_limit_ms",
            expected=f"at most half_life_ms / 8 = {params.half_life_ms // 8}",
            got=str(params.future_limit_ms),
        )
    if params.heartbeat_ms >= params.spacing_ms:
        raise DecodeError(
            "heartbeat_ms", expected=f"below spacing_ms = {params.spacing_ms}", got=str(params.heartbeat_ms)
        )
    if params.max_statement_bytes > params.max_body_bytes:
        raise DecodeError(
            "max_statement_bytes",
            expected=f"at most max_body_bytes = {params.max_body_bytes}",
            got=str(params.max_statement_bytes),
        )
    if 0 < params.max_author_day_bytes < params.max_statement_bytes:
        raise DecodeError(
            "max_author_day_bytes",
            expected=f"0 or at least max_statement_bytes = {params.max_statement_bytes}",
            got=str(params.max_author_day_bytes),
        )
    if params.producer_share > params.producer_window:
        raise DecodeError(
            "producer_share",
            expected=f"at most producer_window = {params.producer_window}",
            got=str(params.producer_share),
        )


@dataclass(frozen=True, slots=True, kw_only=True)
class Grant:
    """A role that the genesis grants to a key, effective from block 1."""

    role: Role
    subject: bytes
    """The 32-byte public key that receives the role."""


@short_repr("name", "network_id", "version", "administrators", "grants")
@dataclass(frozen=True, slots=True, kw_only=True)
class Genesis:
    """The definition of a network, from which block 0 is built. Its hash is the network id."""

    name: str
    """Human-readable name of the network."""
    params: Params
    time_ms: int
    """Unix time of block 0, in milliseconds."""
    administrators: tuple[bytes, ...]
    """Public keys of the first administrators, in strictly ascending order."""
    grants: tuple[Grant, ...]
    """The keys that may mine blocks or register images from the start. Sorted by (role, key), without duplicates."""
    version: int = FIRST_VERSION
    """The protocol version that the network starts with, and keeps until the administrators upgrade it.

    It must be a version that this software knows (see ``DRAFTS``).
    """
    signatures: tuple[bytes, ...] = field(default=(), compare=False)
    """Each administrator's signature, in the order of ``administrators``. These do not affect the network id."""

    @property
    def draft(self) -> int:
        """The number that identifies the network's initial protocol version in the encoded genesis.

        It is the number of the specification draft that defined the version, and is one higher than the
        version.
        """
        return DRAFTS[self.version]

    def unsigned_bytes(self) -> bytes:
        """Return the canonical encoding of the genesis without signatures, whose hash is the network id."""
        return pack(
            [
                GENESIS_TAG,
                self.draft,
                self.name,
                self.params.values(),
                self.time_ms,
                self.administrators,
                [[grant.role, grant.subject] for grant in self.grants],
            ]
        )

    @property
    def network_id(self) -> bytes:
        """The network's id: the SHA-256 of the encoded genesis without its signatures."""
        return _network_id(self)

    def encode(self) -> bytes:
        """Return the genesis as it is stored: an array of the unsigned bytes and the signatures."""
        return pack([self.unsigned_bytes(), self.signatures])

    @classmethod
    def decode(cls, data: bytes) -> Genesis:
        """Decode a stored genesis and validate it, including its signatures.

        Raises:
            DecodeError: the genesis is malformed, a parameter is out of range, or a signature is invalid.
        """
        unsigned, signatures = as_array(unpack(data, max_bytes=MAX_GENESIS_BYTES), "genesis", 2)
        genesis = _read_unsigned(
            as_bytes(unsigned, "genesis", max_size=MAX_GENESIS_BYTES),
            tuple(
                as_bytes(item, "signature", size=SIGNATURE_BYTES)
                for item in as_list(signatures, "signatures", max_items=MAX_ADMINISTRATORS)
            ),
        )
        check_genesis(genesis)
        return genesis

    def signed_by(self, *keys: LedgerKey) -> Genesis:
        """Return a copy of the genesis signed by all its administrators.

        Raises:
            DecodeError: ``keys`` is missing an administrator's key, or includes a key that is not an
                administrator's.
        """
        by_public = {key.public: key for key in keys}
        if tuple(sorted(by_public)) != self.administrators:
            raise DecodeError(
                "signatures", expected="the key of every administrator", got=f"{len(by_public)} keys"
            )
        signatures = tuple(
            by_public[public].sign(Purpose.GENESIS, self.network_id) for public in self.administrators
        )
        return replace(self, signatures=signatures)


@lru_cache(maxsize=64)
def _network_id(genesis: Genesis) -> bytes:
    return sha256(genesis.unsigned_bytes())


@lru_cache(maxsize=8)
def read_known_genesis(data: bytes) -> Genesis:
    """Decode a genesis like `Genesis.decode`, with a cache, because every proof of a network contains the same one."""
    return Genesis.decode(data)


def _read_unsigned(data: bytes, signatures: tuple[bytes, ...]) -> Genesis:
    limit = MAX_GRANTS
    parts = as_array(unpack(data, max_bytes=MAX_GENESIS_BYTES, max_items=limit), "genesis", 7)
    if parts[0] != GENESIS_TAG:
        raise DecodeError("genesis", expected=GENESIS_TAG, got=repr(parts[0])[:80])
    version = version_of_draft(as_uint(parts[1], "protocol draft", U32))
    administrators = as_list(parts[5], "administrators", max_items=MAX_ADMINISTRATORS, min_items=1)
    return Genesis(
        name=as_text(parts[2], "network name", max_bytes=MAX_NETWORK_NAME_BYTES),
        params=_read_params(parts[3], version),
        time_ms=as_uint(parts[4], "time", U64),
        administrators=tuple(as_bytes(item, "administrator", size=HASH_BYTES) for item in administrators),
        grants=tuple(_read_grant(item) for item in as_list(parts[6], "grants", max_items=limit)),
        version=version,
        signatures=signatures,
    )


def version_of_draft(draft: int) -> int:
    """Convert the version code in an encoded genesis (`draft`) to the protocol version that it stands for.

    The code is the number of the specification draft that defined the version. Raises DecodeError for an
    unknown code.
    """
    for version, known in DRAFTS.items():
        if draft == known:
            return version
    raise DecodeError("protocol draft", expected=" or ".join(map(str, DRAFTS.values())), got=str(draft))


def _read_params(value: object, version: int) -> Params:
    size = len(_WIDTHS) - len(ADDED_PARAMS)
    if has_v2_rules(version) and isinstance(value, list) and len(value) == len(_WIDTHS) and value[-1]:
        size = len(_WIDTHS)
    names = zip(_WIDTHS.items(), as_array(value, "parameters", size), strict=False)
    numbers = {name: as_uint(number, name, width) for (name, width), number in names}
    retarget = numbers.pop("retarget")
    if retarget not in Retarget.__members__.values():
        raise DecodeError("retarget", expected="1 (asert) or 2 (fixed)", got=str(retarget))
    return Params(retarget=Retarget(retarget), **numbers)


def _read_grant(item: object) -> Grant:
    number, subject = as_array(item, "grant", 2)
    role = as_uint(number, "role", U8)
    if role not in GRANTED_ROLES:
        raise DecodeError("granted role", expected="2 (producer) or 3 (submitter)", got=str(role))
    return Grant(role=Role(role), subject=as_bytes(subject, "subject", size=HASH_BYTES))


def check_genesis(genesis: Genesis) -> None:
    """Check that a genesis is valid.

    Its parameters must be in range, its lists of administrators and granted roles must be sorted, and every
    administrator must have signed it.

    Raises:
        DecodeError: names the invalid part, its allowed values and its actual value.
    """
    check_params(genesis.params)
    administrators = genesis.administrators
    _check_ascending("administrators", administrators)
    _check_ascending("grants", tuple((grant.role, grant.subject) for grant in genesis.grants))
    for grant in genesis.grants:
        if grant.role not in GRANTED_ROLES:
            raise DecodeError(
                "granted role", expected="2 (producer) or 3 (submitter)", got=str(int(grant.role))
            )
        check_public_key(grant.subject)
    check_params_of_version(genesis)
    if has_v2_rules(genesis.version):
        _check_second_rules(genesis)
    if len(administrators) < genesis.params.quorum:
        raise DecodeError(
            "quorum", expected=f"at most {len(administrators)} administrators", got=str(genesis.params.quorum)
        )
    if len(genesis.signatures) != len(administrators):
        raise DecodeError("signatures", expected=f"{len(administrators)}", got=f"{len(genesis.signatures)}")
    network_id = genesis.network_id
    for public, signature in zip(administrators, genesis.signatures, strict=True):
        if not verify_signature(public, signature, Purpose.GENESIS, network_id):
            raise DecodeError(
                "signature", expected=f"one of administrator {public.hex()}", got="one that does not verify"
            )


def check_params_of_version(genesis: Genesis) -> None:
    """Raise DecodeError if the genesis sets a parameter that its initial protocol version does not have."""
    for name in ADDED_PARAMS:
        value = getattr(genesis.params, name)
        if value and not has_v2_rules(genesis.version):
            raise DecodeError(
                name, expected="none in a network that begins with protocol version 1", got=value
            )


def check_has_producer(genesis: Genesis) -> None:
    """Raise DecodeError if the genesis names no producer, since nobody could then mine block 1."""
    if all(grant.role is not Role.PRODUCER for grant in genesis.grants):
        raise DecodeError("grants", expected="at least one producer, to mine the first block", got="none")


def _check_second_rules(genesis: Genesis) -> None:
    check_has_producer(genesis)
    for key in (*genesis.administrators, *(grant.subject for grant in genesis.grants)):
        if not has_prime_order(key):
            raise DecodeError("public key", expected="a point of prime order", got=key.hex())


def _check_ascending(name: str, items: tuple[object, ...]) -> None:
    if any(not left < right for left, right in itertools.pairwise(items)):  # type: ignore[operator]
        raise DecodeError(name, expected="strictly ascending order", got="unordered or repeated items")
