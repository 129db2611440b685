"""The daily quota, which limits how many bytes one author can add to the chain.

An author's usage is stored in the same state entry as its sequence number and is overwritten each day, so it
does not make the state grow.

Without a quota, one submitter or a thief of its key could fill every node's disk. It is a consensus rule
because a node's own limit would not bind a producer. A day is counted in blocks, since the times of headers
may jump. It begins with the author's first statement after its last day, so authors do not all wait for the
same moment. A rotated key passes its usage on, or rotation would lift the limit.

Source: ``docs/protocol.md``, section "Version 2".
"""

import struct
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final, Self

from facechain.consensus.base.errors import RuleViolation

from .enums_and_permissions import Kind
from .upgrade import blocks_of_days

if TYPE_CHECKING:
    from .params import Params
    from .statement import Statement

BULK_KINDS: Final = frozenset({Kind.IMAGE_BATCH, Kind.STAGE})
"""Kinds of statement that are rejected as soon as the author's daily byte quota is used up.

Statements of other kinds may exceed the quota by `SPARE_BYTES`.
"""

SPARE_BYTES: Final = 2**20
"""Bytes by which an author may exceed the daily quota, with statements of any kind except `BULK_KINDS`.

This lets an author withdraw an image or rotate its key even after using up the quota.
"""

_HOUR_MS: Final = 3_600_000
_LAYOUT: Final = struct.Struct(">QQ")


@dataclass(frozen=True, slots=True)
class AuthorDay:
    """How many bytes one author has added to the chain today, for enforcing the daily quota.

    The day is measured in blocks: as many as are expected in 24 hours. Each author's day starts with the
    first statement that it makes after its previous day ended.
    """

    first_height: int
    size_bytes: int

    def encode(self) -> bytes:
        """Encode this usage for the ledger state: the height at which the day began, then the bytes used since."""
        return _LAYOUT.pack(self.first_height, self.size_bytes)

    @classmethod
    def decode(cls, data: bytes) -> Self:
        return cls(*_LAYOUT.unpack(data))


def count_statement(day: AuthorDay | None, statement: Statement, height: int, params: Params) -> AuthorDay:
    """Charge a statement in block ``height`` to its author's daily byte quota, and return the new usage.

    ``day`` is the author's usage so far, or None if none is recorded.

    Raises:
        RuleViolation: author-quota, if the statement exceeds the quota.
    """
    blocks = blocks_of_days(1, params.spacing_ms)
    if day is None or height >= day.first_height + blocks:
        day = AuthorDay(height, 0)
    used, free = day.size_bytes + statement.size_bytes, day.first_height + blocks
    quota = params.max_author_day_bytes
    if used > quota + (0 if statement.kind in BULK_KINDS else SPARE_BYTES):
        raise RuleViolation(
            "author-quota",
            expected=f"at most {quota} bytes a day",
            got=f"{day.size_bytes} bytes since block {day.first_height} and {statement.size_bytes} more; "
            f"the quota resets at block {free}, in about {(free - height) * params.spacing_ms / _HOUR_MS:.1f} h",
        )
    return AuthorDay(day.first_height, used)
