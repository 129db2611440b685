"""How much of everybody's disk one author may fill in a day.

Owns the count. It stands in the state beside the author's next sequence number, so it costs no entry of its own, and the
author's next day takes its place.

Source: ``docs/protocol.md``, section "Version 2".
"""

from __future__ import annotations

import struct
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final, Self

from .base.errors import RuleViolation
from .kinds import Kind
from .upgrade import blocks_of_days

if TYPE_CHECKING:
    from .params import Params
    from .statement import Statement

BULKY: Final = frozenset({Kind.IMAGE_BATCH, Kind.STAGE})
"""Kinds that have to wait once the quota is used up."""

SPARE_BYTES: Final = 2**20
"""For all other kinds beyond it: an image can be withdrawn, or a key rotated, on any day."""

_HOUR_MS: Final = 3_600_000
_LAYOUT: Final = struct.Struct(">QQ")


@dataclass(frozen=True, slots=True)
class AuthorDay:
    """What an author said since its day began: with its first statement after the day before."""

    first_height: int
    size_bytes: int

    def encode(self) -> bytes:
        """Return what follows the sequence number in the author's entry."""
        return _LAYOUT.pack(self.first_height, self.size_bytes)

    @classmethod
    def decode(cls, data: bytes) -> Self:
        """Read what `encode` wrote."""
        return cls(*_LAYOUT.unpack(data))


def count_statement(day: AuthorDay | None, statement: Statement, height: int, params: Params) -> AuthorDay:
    """Return the author's day after one more statement, in block ``height``.

    Raises:
        RuleViolation: author-quota.
    """
    blocks = blocks_of_days(1, params.spacing_ms)
    if day is None or height >= day.first_height + blocks:
        day = AuthorDay(height, 0)
    used, free = day.size_bytes + statement.size_bytes, day.first_height + blocks
    quota = params.max_author_day_bytes
    if used > quota + (0 if statement.kind in BULKY else SPARE_BYTES):
        raise RuleViolation(
            "author-quota",
            expected=f"at most {quota} bytes a day",
            got=f"{day.size_bytes} bytes since block {day.first_height} and {statement.size_bytes} more; "
            f"there is room again from block {free} on, in about {(free - height) * params.spacing_ms / _HOUR_MS:.1f} h",
        )
    return AuthorDay(day.first_height, used)
