"""Tracks what the ledger state would be if the mempool's statements were confirmed.

A new statement is checked against this state, so that all pooled statements are valid together. Changes are
tracked per statement, so that any statement can be removed again. Nothing is written to the store.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from itertools import islice
from typing import Final

from facechain.consensus.base.errors import RuleViolation
from facechain.consensus.base.kv import Bucket, StateReader
from facechain.consensus.header_tree_node import HeaderNode
from facechain.consensus.params import Params
from facechain.consensus.payloads import first_version
from facechain.consensus.state import StateView
from facechain.consensus.state_transition import CheckedStatement, Transition

from .limits import MempoolRefusal

Key = tuple[Bucket, bytes]

_PER_BLOCK: Final = frozenset({Bucket.HISTORY, Bucket.META_STATE})
"""The parts of the ledger state that every block updates, whatever statements it contains."""

OWN_SEALER: Final = "own-sealer"

ALONE_SPACINGS: Final = 16
ALONE_BLOCKS: Final = 64
"""A miner that has mined this many blocks in a row is assumed to be the network's only active miner.

Fewer blocks suffice if they took at least `ALONE_SPACINGS` times the target time between blocks.
"""


def check_version(checked: CheckedStatement, transition: Transition) -> None:
    """Reject a statement that uses fields of a later protocol version, which a block could not contain yet.

    Raises:
        MempoolRefusal: the statement needs a later version. This does not count as breaking a consensus rule,
            because the sending peer may simply be ahead of this node.
    """
    first = first_version(checked.payload)
    if first > transition.version:
        raise MempoolRefusal(
            "bad-payload",
            f"the statement needs protocol version {first}, but the network is at version {transition.version}; "
            "administrators must schedule the upgrade first",
        )


@dataclass(frozen=True, slots=True, kw_only=True)
class TipState:
    """The chain's newest block and the ledger state after it, against which the mempool validates statements.

    This object is valid only while the database's read transaction is open.
    """

    height: int
    hash: bytes
    state: StateView
    lone_sealer: bytes | None = None
    """The key of the network's only active producer (miner), or None if there are several.

    A producer cannot mine a statement that revokes its own role. The mempool rejects such a statement if no
    other producer is there to mine it.
    """


def lone_sealer(tip: HeaderNode, spacing_ms: int) -> bytes | None:
    """Return the key that mined the tip if it is the only active miner (see `ALONE_BLOCKS`). Otherwise return None."""
    for count, node in enumerate(islice(tip.ancestors(), ALONE_BLOCKS), start=1):
        if not node.height or node.producer != tip.producer:
            return None
        if count == ALONE_BLOCKS or tip.time_ms - node.time_ms >= ALONE_SPACINGS * spacing_ms:
            return tip.producer
    return None


def apply_statement(transition: Transition, checked: CheckedStatement) -> None:
    """Apply one statement to the ledger state that `transition` is building. Raises RuleViolation.

    A producer (miner) cannot mine a statement that revokes its own role. If it is the only active producer,
    the error tells the user to let another key mine first.
    """
    try:
        transition.add(checked)
    except RuleViolation as error:
        if error.code != OWN_SEALER:
            raise
        raise RuleViolation(
            OWN_SEALER,
            expected="another active miner, whose block can include this",
            got="blocks of that key alone; let another key mine, then ask again",
        ) from error


class _Layered:
    """Reads the ledger state as it would be if the mempool's statements were applied to the tip."""

    def __init__(self, base: StateReader, writes: Mapping[Key, dict[bytes, bytes | None]]) -> None:
        self._base = base
        self._writes = writes

    def get(self, bucket: Bucket, key: bytes, /) -> bytes | None:
        written = self._writes.get((bucket, key))
        if written:
            return next(reversed(written.values()))
        return self._base.get(bucket, key)


class PendingChanges:
    """The state changes that a sequence of unconfirmed statements would make in the next block."""

    def __init__(self, params: Params) -> None:
        self._params = params
        self._writes: dict[Key, dict[bytes, bytes | None]] = {}
        """For each key of the ledger state, the values that statements in the mempool write to it.

        The inner dictionary maps a statement's hash to the value that it writes. The last entry is the one in
        effect.
        """

    def begin(self, tip: TipState) -> Transition:
        """Return a `Transition` in which to try a statement as if all pending ones were already confirmed.

        Roles are still read from the tip alone, because a change of roles applies only from the next block
        on.
        """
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
        """Add the changes made in `transition` to the pending state, as those of the statement with hash `leaf`.

        Returns the changed keys, which `forget` needs to undo them.
        """
        keys = []
        for bucket, key, new in transition.state.overlay.changed():
            if bucket not in _PER_BLOCK:
                self._writes.setdefault((bucket, key), {})[leaf] = new
                keys.append((bucket, key))
        return tuple(keys)

    def apply(self, tip: TipState, checked: CheckedStatement) -> tuple[Key, ...]:
        """Apply one statement to the pending state, and return the state keys that it changed.

        If it raises RuleViolation, nothing is changed.
        """
        transition = self.begin(tip)
        apply_statement(transition, checked)
        return self.keep(checked.statement.leaf, transition)

    def forget(self, leaf: bytes, keys: tuple[Key, ...]) -> None:
        """Remove the pending changes of the statement with hash `leaf`. Other statements' changes are kept."""
        for key in keys:
            written = self._writes[key]
            del written[leaf]
            if not written:
                del self._writes[key]

    def clear(self) -> None:
        self._writes.clear()
