"""Defines the errors of the `db` commands, and helpers that compare stored data and report where it is damaged."""

from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from itertools import zip_longest

from facechain.consensus.base.errors import ConsensusError
from facechain.consensus.base.exit_codes import CodedError, ExitCode
from facechain.consensus.base.kv import MissingNode
from facechain.node.repair_advice import DAMAGED_STORE
from facechain.node.store.errors import INTACT, NOTHING, describe_damage

VALUE_HEX_MAX = 80
"""Maximum number of hex digits of a value that an error message shows."""


class StoreDamage(CodedError):
    """The store contains data that contradicts its own headers, bodies or signatures."""

    code = "store-damage"
    exit_code = ExitCode.FAILED
    advice: str = DAMAGED_STORE

    def __init__(self, place: str, *, expected: str, got: str) -> None:
        super().__init__(describe_damage(place, expected, got))
        self.place = place
        self.expected = expected
        self.got = got

    def __str__(self) -> str:
        return Exception.__str__(self)  # without the advice, because other messages quote it

    def diagnostics(self) -> str:
        """Return the code, the message and the advice on one line."""
        return f"{self.code}: {self}; {self.advice}"


class SnapshotDamage(StoreDamage):
    """A snapshot file is damaged or inconsistent, so no store was created from it."""

    code = "snapshot-damage"
    advice = "no store was created; download or export the file again"


class MaintenanceRefused(CodedError):
    """A `facechain db` command cannot be carried out on this database, and has changed nothing."""

    code = "refused"

    def diagnostics(self) -> str:
        """Return the message and the advice. The code is left out, because it adds nothing for a person."""
        return str(self)


def short_hex(value: bytes | None) -> str:
    """Format a value as hex for an error message, shortened if it is long. None becomes `NOTHING`."""
    if value is None:
        return NOTHING
    text = value.hex()
    return text if len(text) <= VALUE_HEX_MAX else f"{text[:VALUE_HEX_MAX]}… ({len(value)} bytes)"


@contextmanager
def damage_at(place: str) -> Iterator[None]:
    """Convert validation, decoding and state-tree errors in the `with` block into `StoreDamage`.

    `place` names the stored item that is being checked, for the error message.
    """
    try:
        yield
    except (ConsensusError, MissingNode, ValueError) as error:
        raise StoreDamage(place, expected=INTACT, got=str(error)) from error


def check_same(place: str, expected: bytes | None, got: bytes | None) -> None:
    """Raise StoreDamage when two values differ."""
    if expected != got:
        raise StoreDamage(place, expected=short_hex(expected), got=short_hex(got))


def compare_rows(
    place: str, expected: Iterable[tuple[bytes, bytes]], got: Iterable[tuple[bytes, bytes]]
) -> None:
    """Raise StoreDamage at the first missing, extra or different row. Both sequences must be sorted by key."""
    for ours, theirs in zip_longest(expected, got):
        if ours != theirs:
            key = min(row[0] for row in (ours, theirs) if row is not None)
            sides = [row[1] if row is not None and row[0] == key else None for row in (ours, theirs)]
            check_same(f"{place} {key.hex()}", *sides)
