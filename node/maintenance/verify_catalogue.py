"""Compares a stopped node's catalogue with its store, for `facechain db verify`.

No hash covers the catalogue, so a flipped bit in it would change a title or hide a batch unnoticed. The check
copies the node's catalogue, and brings the copy up to date as a starting node would. It then compares the
copy with a second catalogue that it builds from the store.
"""

import shlex
import shutil
import sqlite3
from collections.abc import Mapping
from contextlib import closing
from itertools import zip_longest
from pathlib import Path
from typing import Final

from facechain.consensus.base.errors import ConsensusError
from facechain.consensus.base.exit_codes import ReportedError
from facechain.consensus.base.steps import Command, Step
from facechain.node.index.block_index import FORMAT, UPGRADED_FORMATS, IndexIncomplete, position_of
from facechain.node.index.catalogue import Catalogue
from facechain.node.index.chain_index import ChainReader
from facechain.node.store.errors import StoreError
from facechain.system.data_dir import DataDir
from facechain.system.files.temporary import temporary_folder

from .errors import StoreDamage
from .open_store import ReadOnlyStore
from .progress import Progress
from .verify_report import Level, VerifyReport

_FROM_RECORDS: Final[Mapping[str, tuple[str, ...]]] = {
    "published": ("sample",),
    "watermarks": ("lowest", "highest"),
}
"""The columns that come from a batch's records, and so cannot be computed again for a pruned block."""
_TABLES: Final = "SELECT name FROM sqlite_master WHERE type = 'table' AND name NOT IN ('marks', 'gaps')"


class CatalogueDamage(StoreDamage):
    """The catalogue contradicts the store, which is intact."""

    code = "catalogue-damage"

    def __init__(self, place: str, *, expected: str, got: str) -> None:
        super().__init__(place, expected=expected, got=got)
        self.advice = Step(
            "the chain is intact; to have the catalogue rebuilt when the node next starts, run ",
            Command(f"rm {shlex.quote(place)}*"),
        )


def check_catalogue(layout: DataDir, report: VerifyReport, progress: Progress) -> None:
    """Check the catalogue, if there is one, and add the result to `report`. Raises CatalogueDamage."""
    path = layout.catalogue
    if report.level < Level.INDEXES or not path.exists():
        return
    try:
        _check_copy(layout, report, progress)
    except (OSError, IndexIncomplete) as error:
        report.not_checked.append(
            f"{path}, which needs twice its size in the temporary folder: {error.__cause__ or error}"
        )


def _check_copy(layout: DataDir, report: VerifyReport, progress: Progress) -> None:
    path = layout.catalogue
    with temporary_folder() as work, ReadOnlyStore.open(layout.store) as store, store.read() as reader:
        copy, rebuilt, chain = work / "copy", work / "rebuilt", ChainReader(reader)
        for suffix in ("", "-wal"):
            if Path(f"{path}{suffix}").exists():
                shutil.copyfile(f"{path}{suffix}", f"{copy}{suffix}")
        _complete(rebuilt, chain, report.height, progress)
        try:
            if _checked_format(copy) not in {FORMAT, *UPGRADED_FORMATS}:
                report.not_checked.append(
                    f"{path}, which is in a different format, so the node will rebuild it"
                )
                return
            _complete(copy, chain, report.height, progress)
            rows = _compare(copy, rebuilt, report.pruned_below)
        except (sqlite3.DatabaseError, StoreError, ConsensusError, TypeError, ValueError) as error:
            if getattr(error.__cause__, "sqlite_errorname", "").startswith(("SQLITE_FULL", "SQLITE_IOERR")):
                raise
            # The store has just been read without an error, so the copy is at fault.
            origin = error.__cause__ or error
            cause = origin.without_advice() if isinstance(origin, ReportedError) else str(origin)
            raise CatalogueDamage(str(path), expected="the store's batches and stages", got=cause) from error
    report.note(Level.INDEXES, "catalogue: rows of batches and stages", rows)


def _checked_format(path: Path) -> int:
    """Check a database's pages and indexes, and return the version of its tables."""
    with closing(sqlite3.connect(path)) as database:
        (result,) = database.execute("PRAGMA integrity_check(1)").fetchone()
        if result != "ok":
            raise sqlite3.DatabaseError(result.splitlines()[-1])
        return int(database.execute("PRAGMA user_version").fetchone()[0])


def _complete(path: Path, chain: ChainReader, height: int, progress: Progress) -> None:
    catalogue = Catalogue()
    catalogue.keep_in(path)
    try:
        while left := catalogue.build_step(chain):
            if not 0 < left <= height:
                raise sqlite3.DatabaseError("a list of unread blocks that the chain does not have")
            progress("catalogue", height - left, height)
        progress("catalogue", height, height)
    finally:
        catalogue.keep_in(None)


def _compare(found: Path, expected: Path, pruned_below: int) -> int:
    """Compare two catalogues and return the row count. Raise `sqlite3.DatabaseError` if they differ."""
    rows = 0
    with closing(sqlite3.connect(found)) as first, closing(sqlite3.connect(expected)) as second:
        for (table,) in second.execute(_TABLES).fetchall():
            query = _comparable_rows(second, table, pruned_below)
            for row, wanted in zip_longest(first.execute(query), second.execute(query)):
                if row != wanted:
                    raise sqlite3.DatabaseError(f"other rows in the table '{table}'")
                rows += 1
    return rows


def _comparable_rows(database: sqlite3.Connection, table: str, pruned_below: int) -> str:
    """Return an SQL query that selects a table's rows in a fixed order.

    The query leaves out the values that cannot be rebuilt from the store.
    """
    columns = database.execute("SELECT name, pk FROM pragma_table_info(?) ORDER BY pk", (table,)).fetchall()
    values = [
        f"CASE WHEN position >= {position_of(pruned_below)} THEN {name} END"
        if name in _FROM_RECORDS.get(table, ())
        else name
        for name, _ in columns
    ]
    condition = "count != 0" if table == "totals" else "1"  # a reorganisation leaves totals of 0
    order = ", ".join(name for name, is_key in columns if is_key)
    return f"SELECT {', '.join(values)} FROM {table} WHERE {condition} ORDER BY {order}"  # noqa: S608 - our own names
