"""The values with which protocol version 3 undoes withdrawals.

One key can withdraw an image, a batch or a stage, and so can a thief who has that key. A quorum of
administrators can *reinstate* such a target. The withdrawals stay on the chain, and the target's entry in the
state records from which height on they count. The rule itself is in :mod:`.role_changes`.

Source: ``docs/protocol.md``, section "Version 3".
"""

import struct
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Final, Self

from facechain.consensus.base.errors import DecodeError
from facechain.consensus.base.hashing import sha256

_TARGET: Final = struct.Struct(">32sI")
_HEIGHTS: Final = struct.Struct(">QQ")

TARGET_BYTES: Final = _TARGET.size
COUNT_BYTES: Final = 4

WHOLE: Final = 2**32 - 1
"""The record number that stands for a whole batch or stage. No batch has that many images."""

MAX_TARGETS: Final = 1_024
"""Most targets of one proposal. It bounds the work of an approval, and keeps the proposal's entry below 64 KiB."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Target:
    """What can be withdrawn and reinstated: a batch, a stage, or one image of a batch."""

    statement: bytes
    """Id of the batch or stage."""
    record: int | None = None
    """Position of the image in the batch, or None for the whole statement."""

    def __str__(self) -> str:
        return self.statement.hex() + ("" if self.record is None else f":{self.record}")

    def encode(self) -> bytes:
        return _TARGET.pack(self.statement, WHOLE if self.record is None else self.record)


def split_targets(packed: bytes) -> tuple[Target, ...]:
    """Return the targets in the field `targets` of a decoded proposal."""
    return tuple(
        Target(statement=statement, record=None if record == WHOLE else record)
        for statement, record in _TARGET.iter_unpack(packed)
    )


def hash_targets(targets: Iterable[Target]) -> bytes:
    """Return the SHA-256 of the distinct targets in ascending order, by which clients recognise equal proposals."""
    return sha256(b"".join(sorted({target.encode() for target in targets})))


@dataclass(frozen=True, slots=True, kw_only=True)
class WithdrawalHeights:
    """When a target was last withdrawn and last reinstated. Both are 0 before protocol version 3."""

    latest: int = 0
    """Height of the newest withdrawal under version 3, or 0 if there is none."""
    reinstated: int = 0
    """Height of the newest reinstatement, or 0 if there is none. Withdrawals in lower blocks do not count."""

    def allow_reinstating(self, proposed_height: int) -> bool:
        """Return whether a proposal from block `proposed_height` applies to the target.

        It does not if the target is reinstated already. Nor does it if the target was withdrawn in that block
        or since: otherwise one administrator could undo a new withdrawal by approving a spare proposal. It
        follows that a withdrawal in the block of a reinstatement always comes after it.
        """
        return self.reinstated <= self.latest < proposed_height

    def encode(self) -> bytes:
        """Return 16 bytes, or none if both heights are 0, so that entries of earlier versions do not change."""
        return _HEIGHTS.pack(self.latest, self.reinstated) if self.latest or self.reinstated else b""

    @classmethod
    def decode(cls, data: bytes) -> Self:
        """Decode what `encode` returns. Raises DecodeError for anything else."""
        if not data:
            return cls()
        if len(data) != _HEIGHTS.size or not any(data):
            raise DecodeError("withdrawal heights", expected="16 bytes, not all zero", got=data[:32].hex())
        latest, reinstated = _HEIGHTS.unpack(data)
        return cls(latest=latest, reinstated=reinstated)


NO_HEIGHTS: Final = WithdrawalHeights()


@dataclass(frozen=True, slots=True, kw_only=True)
class ImageWithdrawals:
    """The chain state's entry about the withdrawals of one image."""

    count: int
    """Number of keys whose withdrawals count. Those under protocol version 1 are not included."""
    heights: WithdrawalHeights

    def encode(self) -> bytes:
        return self.count.to_bytes(COUNT_BYTES, "big") + self.heights.encode()

    @classmethod
    def decode(cls, data: bytes | None) -> Self:
        """Decode the entry, where None stands for a missing one. Raises DecodeError if it is malformed."""
        value = data or b""
        return cls(
            count=int.from_bytes(value[:COUNT_BYTES], "big"),
            heights=WithdrawalHeights.decode(value[COUNT_BYTES:]),
        )
