"""What people type into the search field: heights, names, and hashes as long or short as the pages show them.

Owns the reading of the text and the places where it is looked for. Several things may begin with the same digits: then
the page lists them.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import dataclass
from itertools import islice
from typing import Final

from ..api.base.snapshot import Snapshot
from ..api.handlers.context import ApiContext
from ..api.views.accounts import role_entries
from ..proofs.names import names_of
from ..store.record_runs.table import pixel_hashes_from, whole_runs
from ..store.schema import Table

FOUND_MAX: Final = 20
DIGITS: Final = 64
DIGITS_MIN: Final = 6
"""Of a short hash."""

_HEIGHT: Final = re.compile(r"#?\d{1,3}([ ,.'’\u00a0\u202f]?\d{3})*|#?\d{1,19}")
_HASH: Final = re.compile(rf"(0x)?([0-9a-f]{{{DIGITS_MIN},{DIGITS}}})(…|\.\.\.)?")


@dataclass(frozen=True, slots=True, kw_only=True)
class Found:
    """Something that the text may mean."""

    kind: str
    """`block`, `statement`, `image` or `account`: the first part of its page's address."""
    name: str
    """A height, or 64 digits."""

    @property
    def page(self) -> str:
        """The address of its page, below the first one."""
        return f"{self.kind}/{self.name}"


async def find(context: ApiContext, text: str) -> list[Found]:
    """Return what a text may mean, a height or a name alone before all else."""
    wanted = " ".join(text.split())
    if _HEIGHT.fullmatch(wanted):
        height = int(re.sub(r"\D", "", wanted))
        if await context.reader.view(lambda snapshot: height <= snapshot.height):
            return [Found(kind="block", name=str(height))]
    found = await context.reader.view(lambda snapshot: list(_named(snapshot, wanted)))
    digits = _HASH.fullmatch(wanted.lower().replace(" ", ""))
    if found or digits is None:
        return found
    start = digits[2]
    pool = context.node.pool
    if len(start) == DIGITS:
        digest = bytes.fromhex(start)
        if pool.get_by_id(digest) is not None or pool.dropped(digest) is not None:
            return [Found(kind="statement", name=start)]
    return await context.reader.view(lambda snapshot: list(islice(_beginning(snapshot, start), FOUND_MAX)))


def _named(snapshot: Snapshot, wanted: str) -> Iterator[Found]:
    """Yield the keys of a name."""
    for key, name in names_of(snapshot.chain, snapshot.state).items():
        if name.casefold() == wanted.casefold():
            yield Found(kind="account", name=key.hex())


def _beginning(snapshot: Snapshot, digits: str) -> Iterator[Found]:
    """Yield whatever has a hash that begins with these digits; of a file's hash, only whole ones are known."""
    chain, seen = snapshot.chain, set[bytes]()
    first = bytes.fromhex(digits.ljust(DIGITS, "0"))
    last = bytes.fromhex(digits.ljust(DIGITS, "f"))
    for kind, table in (("block", Table.HEADERS), ("statement", Table.STATEMENTS)):
        for key, _ in chain.reader.scan(table, start=first, limit=FOUND_MAX):
            if key > last:
                break
            yield Found(kind=kind, name=key.hex())
    for digest in _images(snapshot, first, last):
        if digest not in seen:
            seen.add(digest)
            yield Found(kind="image", name=digest.hex())
    if len(digits) == DIGITS and chain.claims_of_file(first, limit=1):
        yield Found(kind="image", name=digits)
    keys = {key for _, key, _ in role_entries(snapshot) if first <= key <= last}
    if len(digits) == DIGITS and snapshot.state.next_sequence(first):
        keys.add(first)
    for key in sorted(keys):
        yield Found(kind="account", name=key.hex())


def _images(snapshot: Snapshot, first: bytes, last: bytes) -> Iterator[bytes]:
    """Yield the pixel hashes between two values, once for each run that has them."""
    reader = snapshot.chain.reader
    for run in whole_runs(reader, Table.PIXEL_RUNS):
        packed = pixel_hashes_from(reader, run, run, first, FOUND_MAX)
        for at in range(0, len(packed), len(first)):
            if packed[at : at + len(first)] > last:
                break
            yield packed[at : at + len(first)]
