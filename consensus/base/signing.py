"""Domain-separated Ed25519 signatures, and the two kinds of key that make them.

Every signature covers a purpose and the network id, so it cannot be reused in another context or network. A
ledger key identifies an author on the chain, and a node key identifies a node to its peers. They are
different types and share no purpose. Key files and passphrases are handled in ``node.keys``.
"""

from dataclasses import dataclass, field
from enum import StrEnum
from functools import lru_cache
from typing import ClassVar, Final, Self

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from . import ed25519
from .hashing import HASH_BYTES

SEED_BYTES: Final = 32
"""Size of an Ed25519 private seed (RFC 8032)."""

REMEMBERED_BYTES: Final = 256
"""Longest message for which :func:`verify_signature` caches its result."""


class Purpose(StrEnum):
    """What a signature is for, such as signing a statement or a block.

    The label is part of the signed bytes, so a signature made for one purpose is invalid for any other. A
    label must not contain a slash.
    """

    STATEMENT = "statement"
    SEAL = "seal"
    GENESIS = "genesis"
    KEY_ROTATE = "key-rotate"
    VIEW_KEY = "view-key"
    LOCATOR = "locator"
    API = "api"
    HANDSHAKE_INITIATOR = "handshake-initiator"
    HANDSHAKE_RESPONDER = "handshake-responder"
    DETECTION_RESULT = "detection-result"


def signed_message(purpose: Purpose, network_id: bytes, *parts: bytes) -> bytes:
    """Return the bytes that are signed: "facechain/<purpose>/v1" ‖ network id ‖ parts.

    The parts are not delimited, so each purpose must sign either fixed-size parts or a single part. Raises
    ValueError if the network id is not 32 bytes.
    """
    if len(network_id) != HASH_BYTES:
        raise ValueError(f"network id: expected {HASH_BYTES} bytes, got {len(network_id)}")
    return b"".join((f"facechain/{purpose.value}/v1".encode("ascii"), network_id, *parts))


def verify_signature(
    public: bytes, signature: bytes, purpose: Purpose, network_id: bytes, *parts: bytes
) -> bool:
    """Return whether `signature` (64 bytes) is valid under key `public` for this purpose, network and data.

    Recent results are cached, because the proofs for one batch all contain the same signatures.
    """
    message = signed_message(purpose, network_id, *parts)
    check = _verify if len(message) <= REMEMBERED_BYTES else ed25519.verify
    return check(public, signature, message)


_verify = lru_cache(maxsize=1024)(ed25519.verify)


@dataclass(frozen=True, slots=True, eq=False)
class _Key:
    """An Ed25519 private key that signs only for the purposes listed in its subclass."""

    private_key: Ed25519PrivateKey = field(repr=False)
    public: bytes = field(init=False)

    purposes: ClassVar[frozenset[Purpose]] = frozenset()

    def __post_init__(self) -> None:
        object.__setattr__(self, "public", self.private_key.public_key().public_bytes_raw())

    @classmethod
    def from_seed(cls, seed: bytes) -> Self:
        """Derive the key from a 32-byte private seed. Raises ValueError for any other size."""
        if len(seed) != SEED_BYTES:
            raise ValueError(f"seed: expected {SEED_BYTES} bytes, got {len(seed)}")
        return cls(Ed25519PrivateKey.from_private_bytes(seed))

    def sign(self, purpose: Purpose, network_id: bytes, *parts: bytes) -> bytes:
        """Sign `parts` for one purpose on one network, and return the 64-byte signature.

        Raises ValueError if this kind of key is not meant for `purpose`, as when a node key is asked to sign
        a block.
        """
        if purpose not in self.purposes:
            allowed = ", ".join(sorted(self.purposes))
            raise ValueError(f"{type(self).__name__}: expected a purpose of {allowed}, got {purpose.value}")
        return self.private_key.sign(signed_message(purpose, network_id, *parts))


class LedgerKey(_Key):
    """A private key that identifies its owner on the chain. It signs statements, blocks, the genesis and API requests."""

    __slots__ = ()

    purposes = frozenset(
        (
            Purpose.STATEMENT,
            Purpose.SEAL,
            Purpose.GENESIS,
            Purpose.KEY_ROTATE,
            Purpose.VIEW_KEY,
            Purpose.LOCATOR,
            Purpose.API,
        )
    )


class NodeKey(_Key):
    """A private key that identifies a node to its peers. It signs only handshakes and detection results."""

    __slots__ = ()

    purposes = frozenset((Purpose.HANDSHAKE_INITIATOR, Purpose.HANDSHAKE_RESPONDER, Purpose.DETECTION_RESULT))
