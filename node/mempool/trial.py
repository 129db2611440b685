"""Trying statements on top of the tip, by the network's own rules and without keeping the result.

Owns the changes that pooled statements would make, by statement, so that any of them can be taken back. It
decides nothing: a statement that breaks a rule raises that rule.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from itertools import islice
from typing import Final

from ...consensus.apply import Checked, Transition
from ...consensus.base.errors import RuleViolation
from ...consensus.base.kv import Bucket, StateReader
from ...consensus.header_node import HeaderNode
from ...consensus.params import Params
from ...consensus.payloads import first_version
from ...consensus.state import StateView
from .limits import MempoolRefusal

Key = tuple[Bucket, bytes]

_PER_BLOCK: Final = frozenset({Bucket.HISTORY, Bucket.META_STATE})
"""Written by every block, not by its statements."""

OWN_SEALER: Final = "own-sealer"

ALONE_SPACINGS: Final = 16
ALONE_BLOCKS: Final = 64
"""Whoever sealed all blocks for so many spacings, or so many in a row, seals alone."""


def check_version(checked: Checked, transition: Transition) -> None:
    """Refuse what only a later protocol version knows: in a block it would be a `bad-payload`.

    Raises:
        MempoolRefusal: the peer that handed it over may be blocks ahead, so it is not to blame.
    """
    first = first_version(checked.payload)
    if first > transition.version:
        raise MempoolRefusal(
            "bad-payload",
            f"expected fields of protocol version {transition.version}, got one of version {first}; "
            "administrators schedule versions",
        )


@dataclass(frozen=True, slots=True, kw_only=True)
class Tip:
    """The block on which the pool stands, with its state; valid only while the view is open."""

    height: int
    hash: bytes
    state: StateView
    lone_sealer: bytes | None = None
    """Who seals alone, if anybody does: no other producer is there to take in what that key's blocks may not hold."""


def lone_sealer(tip: HeaderNode, spacing_ms: int) -> bytes | None:
    """Return the key that alone sealed the last blocks, for long enough to expect no other producer's next."""
    for count, node in enumerate(islice(tip.ancestors(), ALONE_BLOCKS), start=1):
        if not node.height or node.producer != tip.producer:
            return None
        if count == ALONE_BLOCKS or tip.time_ms - node.time_ms >= ALONE_SPACINGS * spacing_ms:
            return tip.producer
    return None


def add_to(transition: Transition, checked: Checked) -> None:
    """Apply one statement. An administrator who revokes the only producer at work is told so."""
    try:
        transition.add(checked)
    except RuleViolation as error:
        if error.code != OWN_SEALER:
            raise
        raise RuleViolation(
            OWN_SEALER,
            expected="another producer at work, whose block can hold this",
            got="blocks of that key alone; let another producer mine, then ask again",
        ) from error


class _Layered:
    """A state reader with pending changes in front of the tip's state."""

    def __init__(self, base: StateReader, writes: Mapping[Key, dict[bytes, bytes | None]]) -> None:
        self._base = base
        self._writes = writes

    def get(self, bucket: Bucket, key: bytes, /) -> bytes | None:
        written = self._writes.get((bucket, key))
        if written:
            return next(reversed(written.values()))
        return self._base.get(bucket, key)


class Pending:
    """What a list of statements would change, one after the other, in the block after the tip."""

    def __init__(self, params: Params) -> None:
        self._params = params
        self._writes: dict[Key, dict[bytes, bytes | None]] = {}
        """Key -> value by the leaf that writes it; the latest writer's value counts."""

    def begin(self, tip: Tip) -> Transition:
        """Return a transition on top of the tip and all pending changes; authority is read from the tip."""
        transition = Transition(
            _Layered(tip.state.reader, self._writes),
            self._params,
            height=tip.height + 1,
            parent_hash=tip.hash,
            sealer=tip.lone_sealer,
        )
        transition.parent = tip.state
        return transition

    def keep(self, leaf: bytes, transition: Transition) -> tuple[Key, ...]:
        """Add what `transition` changed under the name `leaf`; return the changed keys for `forget`."""
        keys = []
        for bucket, key, new in transition.state.overlay.changed():
            if bucket not in _PER_BLOCK:
                self._writes.setdefault((bucket, key), {})[leaf] = new
                keys.append((bucket, key))
        return tuple(keys)

    def apply(self, tip: Tip, checked: Checked) -> tuple[Key, ...]:
        """Apply one statement and keep its changes; RuleViolation leaves everything as it was."""
        transition = self.begin(tip)
        add_to(transition, checked)
        return self.keep(checked.statement.leaf, transition)

    def forget(self, leaf: bytes, keys: tuple[Key, ...]) -> None:
        """Take back what `leaf` wrote. Later writers of the same keys keep their values."""
        for key in keys:
            written = self._writes[key]
            del written[leaf]
            if not written:
                del self._writes[key]

    def clear(self) -> None:
        """Take back everything."""
        self._writes.clear()
