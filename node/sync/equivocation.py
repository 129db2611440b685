"""Detects equivocation: one key signing two blocks, or two statements, for the same position.

A block equivocation is two blocks with the same producer and parent. A statement equivocation is two
statements with the same author and sequence number, each still valid when the other was first seen. `cancel`
statements are exempt, because replacing a statement is their purpose, and so are statements that the mempool
dropped as invalid.

Equivocations are counted and reported but never punished, because honest keys can cause them: a miner that
lost its newest block in a power cut mines another on the same parent, and so do two machines that share a
key.

The evidence and the cache of seen statements are bounded by `EquivocationLimits`. Callers must first verify
the proof of work and signature of a header, and the signature of a statement.
"""

from collections import OrderedDict
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from enum import StrEnum

from facechain.consensus.chain import HeaderNode
from facechain.consensus.enums_and_permissions import Kind
from facechain.consensus.statement import Statement
from facechain.node.base.bounded_dict import put_bounded
from facechain.node.wire.limits import MAX_EQUIVOCATIONS_PER_KEY, MAX_EQUIVOCATORS, MAX_STATEMENTS_SEEN


class EquivocationKind(StrEnum):
    """Whether a key signed two conflicting blocks or two conflicting statements."""

    BLOCK = "block"
    STATEMENT = "statement"


@dataclass(frozen=True, slots=True, kw_only=True)
class Equivocation:
    """Evidence that one key signed two blocks with the same parent, or two statements with the same sequence."""

    kind: EquivocationKind
    key: bytes
    """The signer's 32-byte public key."""
    number: int
    """The height shared by the two conflicting blocks, or the sequence number shared by the two statements."""
    parent: bytes
    """Hash of the parent of the two conflicting blocks. Empty if the conflict is between statements."""
    first: bytes
    """Hash or id of whichever of the two conflicting blocks or statements this node saw first."""
    second: bytes
    at_ms: int
    """Arrival time of the later of the two conflicting blocks or statements, in Unix milliseconds."""


@dataclass(frozen=True, slots=True, kw_only=True)
class EquivocationCounts:
    """How often keys were caught signing two conflicting blocks or statements since the node started."""

    blocks: int = 0
    statements: int = 0


@dataclass(frozen=True, slots=True, kw_only=True)
class EquivocationLimits:
    """Limits on the memory used to detect keys that sign two conflicting blocks or statements.

    Conflicts that do not fit within these limits are not recorded.
    """

    keys: int = MAX_EQUIVOCATORS
    """Maximum number of keys for which evidence of double-signing is kept.

    When there are more, the key whose last offence is the oldest is forgotten.
    """
    per_key: int = MAX_EQUIVOCATIONS_PER_KEY
    """Maximum number of cases of double-signing that are recorded for one key."""
    seen: int = MAX_STATEMENTS_SEEN
    """Maximum number of statements remembered in order to detect a later, conflicting one.

    The oldest are forgotten first.
    """


DEFAULT_LIMITS = EquivocationLimits()

_Position = tuple[EquivocationKind, int, bytes]
"""Identifies the place in the chain for which a key signed two conflicting blocks or statements.

For blocks this is (kind, height, parent hash). For statements it is (kind, sequence number, empty bytes).
"""


@dataclass(frozen=True, slots=True)
class _SeenStatement:
    """A statement remembered in order to detect a later one with the same author and sequence number.

    `height` is the height of its block. For an unconfirmed statement, it is the height of the next block.
    """

    id: bytes
    valid_until: int
    height: int

    def overlaps(self, other: _SeenStatement) -> bool:
        """Return whether each of two statements was still unexpired when the other was first seen."""
        return self.valid_until >= other.height and other.valid_until >= self.height


class Equivocations:
    """Detects keys that sign two conflicting blocks or statements (equivocation), and keeps the evidence.

    Two blocks conflict if they have the same parent, and two statements if they have the same sequence
    number.
    """

    def __init__(self, limits: EquivocationLimits = DEFAULT_LIMITS) -> None:
        self._limits = limits
        self._keys: OrderedDict[bytes, dict[_Position, Equivocation]] = OrderedDict()
        """The recorded cases of double-signing, by the signer's public key. The most recent offender comes last."""
        self._seen: OrderedDict[tuple[bytes, int], _SeenStatement] = OrderedDict()
        """Recently seen statements, by author and sequence number."""
        self.counts = EquivocationCounts()
        self.on_found: Callable[[Equivocation], None] = lambda _found: None
        """Callback that is called once for each new case of a key signing two conflicting blocks or statements."""

    def __len__(self) -> int:
        """Return the number of keys that are on record for signing two conflicting blocks or statements."""
        return len(self._keys)

    def of(self, key: bytes) -> Sequence[Equivocation]:
        """Return the recorded cases in which `key` signed two conflicting blocks or statements, oldest first."""
        return tuple(self._keys.get(key, {}).values())

    def all(self) -> Sequence[tuple[bytes, Sequence[Equivocation]]]:
        """Return each key that signed conflicting blocks or statements, with its cases. The latest offender is first."""
        return [(key, tuple(evidence.values())) for key, evidence in reversed(self._keys.items())]

    # Blocks.

    def on_header(self, node: HeaderNode, now_ms: int) -> Equivocation | None:
        """Check whether the producer of a new block header has already signed another block with the same parent.

        If so, and the conflict is new, the evidence is recorded and returned. Otherwise the result is None.
        """
        other = node.older_sibling
        while other is not None and other.producer != node.producer:
            other = other.older_sibling
        if other is None or node.parent is None:
            return None
        return self._note(
            Equivocation(
                kind=EquivocationKind.BLOCK,
                key=node.producer,
                number=node.height,
                parent=node.parent.hash,
                first=other.hash,
                second=node.hash,
                at_ms=now_ms,
            )
        )

    # Statements.

    def is_suspect(self, statement: Statement, height: int) -> bool:
        """Return whether a statement appears to be a new case of its author signing two conflicting statements.

        The signature is not checked here. `height` is the height of the statement's block, or of the next
        block if the statement is in no block yet.
        """
        held = self._conflict(statement, height)
        return held is not None and self._has_room(statement.author, _position_of(statement))

    def on_statement(self, statement: Statement, *, height: int, now_ms: int) -> Equivocation | None:
        """Remember a statement with a valid signature, and return evidence if it conflicts with an earlier one.

        Returns None if there is no new conflict. `height` is that of the statement's block, or of the next
        block if it is unconfirmed.
        """
        if self.knows(statement) or statement.header.kind is Kind.CANCEL:
            return None
        held = self._conflict(statement, height)
        if held is None:
            self._remember(statement, height)
            return None
        return self._note(
            Equivocation(
                kind=EquivocationKind.STATEMENT,
                key=statement.author,
                number=statement.sequence,
                parent=b"",
                first=held.id,
                second=statement.id,
                at_ms=now_ms,
            )
        )

    def knows(self, statement: Statement) -> bool:
        """Return whether this exact statement is among those remembered for detecting later conflicts."""
        seen = self._seen.get((statement.author, statement.sequence))
        return seen is not None and seen.id == statement.id

    def forget(self, places: Iterable[tuple[bytes, int, bytes]]) -> None:
        """Forget statements that have become invalid, so that replacing them does not count as double-signing.

        `places` identifies each statement as (author's key, sequence number, statement id).
        """
        for author, sequence, statement_id in places:
            seen = self._seen.get((author, sequence))
            if seen is not None and seen.id == statement_id:
                del self._seen[author, sequence]

    def _conflict(self, statement: Statement, height: int) -> _SeenStatement | None:
        """Return the earlier statement that conflicts with `statement`, or None if there is none.

        Two different statements conflict if they have the same author and sequence number, and neither had
        expired when the other was first seen.
        """
        seen = self._seen.get((statement.author, statement.sequence))
        if seen is None or seen.id == statement.id or statement.header.kind is Kind.CANCEL:
            return None
        return seen if seen.overlaps(_seen(statement, height)) else None

    def _remember(self, statement: Statement, height: int) -> None:
        key = (statement.author, statement.sequence)
        old, new = self._seen.get(key), _seen(statement, height)
        if old is not None and (old.id == new.id or old.valid_until > new.valid_until):
            return  # keep the statement that expires later
        put_bounded(self._seen, key, new, self._limits.seen, refresh=True)

    # Recording.

    def _has_room(self, key: bytes, place: _Position) -> bool:
        evidence = self._keys.get(key, {})
        return place not in evidence and len(evidence) < self._limits.per_key

    def _note(self, evidence: Equivocation) -> Equivocation | None:
        place = (evidence.kind, evidence.number, evidence.parent)
        if not self._has_room(evidence.key, place):
            return None
        cases = self._keys.get(evidence.key, {}) | {place: evidence}
        put_bounded(self._keys, evidence.key, cases, self._limits.keys, refresh=True)
        is_block = evidence.kind is EquivocationKind.BLOCK
        self.counts = EquivocationCounts(
            blocks=self.counts.blocks + is_block, statements=self.counts.statements + (not is_block)
        )
        self.on_found(evidence)
        return evidence


def _seen(statement: Statement, height: int) -> _SeenStatement:
    return _SeenStatement(statement.id, statement.header.valid_until_height, height)


def _position_of(statement: Statement) -> _Position:
    return EquivocationKind.STATEMENT, statement.sequence, b""
