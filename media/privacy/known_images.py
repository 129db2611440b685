"""The user's memory of images: which show real people, which are unfiltered, and which are copies of others.

Each data directory has one file of `facts`, which nothing can rebuild. What concerns real people is written both to the
command's data directory and to the user's default one, and both are read, so it does not matter which directory
each command used. The many rows about generated images stay in the data directory. A command adds an image's facts before it
writes the image, so that no crash leaves a finished file unknown. `anonymize` adds them for about a hundred photographs at
a time instead, and learns the last ones when it is run again.

The files reveal who was in a training set, and a perceptual hash amounts to a blurred portrait, so only their owner
can read them.

Source: ``docs/formats.md``, section "Known images".
"""

import errno
import logging
import os
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager, nullcontext, suppress
from dataclasses import dataclass, replace
from itertools import batched, chain
from pathlib import Path
from sqlite3 import Connection
from typing import Final

from facechain.consensus.base.exit_codes import ExitCode
from facechain.consensus.base.steps import Command, Step
from facechain.system.command_lines import join_words
from facechain.system.data_dir import DataDir, default_data_dir, usual_data_dir
from facechain.system.errors import ExplainedError
from facechain.system.files.database import Database, DatabaseError, Schema

from .facts import (
    FACTS_TABLE,
    KEY_BYTES,
    KEYS_AT_ONCE,
    ROWS_AT_ONCE,
    Fact,
    Row,
    Rows,
    combined,
    insert,
    select,
)
from .fingerprint_index import PIECES_TABLE, find_fingerprints, index_fingerprints, remove_fingerprints

SCHEMA: Final = Schema(application_id=b"FCKN", version=1, tables=FACTS_TABLE + PIECES_TABLE)
FORMER_SCHEMA: Final = Schema(application_id=b"FCIX", version=1, tables=FACTS_TABLE)
"""That of `image-index.sqlite`, which also had the outbox's cache. It is imported, and then deleted."""

_GUARDING: Final = frozenset(
    {
        Fact.REAL,
        Fact.FINGERPRINT,
        Fact.SHEET,
        Fact.UNFILTERED,
        Fact.ANONYMIZED,
        Fact.ORPHANED,
        Fact.WEAK_FOR_PEOPLE,
    }
)
"""The facts that protect real people. A command stops if it cannot record them."""
_SHARED: Final = _GUARDING | {Fact.ADDED, Fact.RUN, Fact.DATA}
"""The facts that always go to the default data directory too."""
_PORTABLE: Final = frozenset(Fact) - {Fact.ADDED}
_LINKS: Final = frozenset({Fact.SAME_AS, Fact.SHOWS})
_DESCRIBING: Final = _LINKS | {Fact.REAL, Fact.SHEET, Fact.UNFILTERED, Fact.FILTERED, Fact.ANONYMIZED}
_READ_ONLY: Final = frozenset({errno.EROFS, errno.EACCES, errno.EPERM})

_log: Final = logging.getLogger(__name__)

type Image = tuple[Sequence[bytes], bytes]
"""The exact hashes and the perceptual hash of an image, as in `ImageHashes`."""
type Access = Callable[[], AbstractContextManager[object]]


class NotRecordedError(ExplainedError):
    """Real or unfiltered faces cannot be recorded, so nothing would keep them from being published later."""

    exit_code = ExitCode.REFUSED


@dataclass(frozen=True, slots=True, kw_only=True)
class Known:
    """What is known about one image, including what it inherits."""

    is_real: bool = False
    is_sheet: bool = False
    is_filtered: bool = False
    is_anonymized: bool = False
    unfiltered_data: frozenset[str] = frozenset()
    """The digests of the data sets with which it still has to be compared."""
    related: frozenset[bytes] = frozenset()
    """The pixel hashes of the other images that it shows, or that facechain made it from or into."""

    @property
    def explains_label(self) -> bool:
        """Whether this says more than a file's own label that it is unfiltered, and so takes that label's place."""
        return self.is_filtered or bool(self.unfiltered_data)


class KnownImages:
    """The memory of a command with the data directory `data_dir`, by default that of a command without `--data-dir`.

    It keeps no connection open, so any thread or child process may use it. Reading raises DatabaseError if a file is
    damaged, and OSError if one cannot be opened.
    """

    def __init__(self, data_dir: os.PathLike[str] | str | None = None) -> None:
        roots = [usual_data_dir() if data_dir is None else Path(data_dir).expanduser()]
        with suppress(RuntimeError):  # the user has no home folder
            roots += (default_data_dir(), usual_data_dir())
        real = [Path(os.path.realpath(root)) for root in roots]
        self._roots = [root for at, root in enumerate(roots) if real[at] not in real[:at]]
        self._written = self._roots[: len(set(real[:2]))]
        self._has_warned = False

    @property
    def path(self) -> Path:
        """The file in the command's own data directory."""
        return _file_in(self._roots[0]).path

    def files(self) -> list[Database]:
        """Return the files that are read. One from an earlier release comes before that into which it is imported."""
        return [file for root in self._roots for file in (_former_in(root), _file_in(root)) if file.exists()]

    def add(self, *rows: Iterable[Row]) -> bool:
        """Add rows, which are on the disk when this returns. Return whether the command's own data directory has them.

        Raises:
            NotRecordedError: some are about real or unfiltered faces, and neither data directory can be written.
        """
        failures = dict[Path, Exception]()
        for some in batched(chain(*rows), ROWS_AT_ONCE, strict=False):
            for root in self._written:
                if root not in failures:
                    with _noting_failure(failures, root):
                        _write(_file_in(root), some if root == self._roots[0] else _to_share(root, some))
            self._report(failures, is_guarding=any(fact in _GUARDING for _, fact, _ in some))
        return self._roots[0] not in failures

    def add_once(self, key: bytes, rows: Callable[[], Iterable[Row]]) -> None:
        """Add the many rows for which `key` stands, unless each file that can be written has them."""
        lacking = list(self._written)
        for root in self._written:
            with suppress(OSError, DatabaseError), _file_in(root).reading() as database:  # `add` reports it
                if database is not None and select(database, [key], [Fact.ADDED]):
                    lacking.remove(root)
        if lacking == self._written or len(_try_writing(lacking)) < len(lacking):
            self.add(rows(), [(key, Fact.ADDED, b"")])

    def check_writable(self) -> None:
        """Raise NotRecordedError now if real faces could not be added later."""
        self._report(_try_writing(self._written), is_guarding=True)

    def _report(self, failures: dict[Path, Exception], *, is_guarding: bool) -> None:
        causes = "; ".join(f"{root}: {_cause_of(error)}" for root, error in failures.items())
        if is_guarding and len(failures) == len(self._written):
            raise NotRecordedError(
                f"cannot record which images show real people, so they could be published by mistake ({causes})",
                advice="fix that, or set FACECHAIN_DATA_DIR to a data directory that you can write to",
            )
        # A service or a container often has no home folder that it may write to.
        is_expected = all(
            root != self._roots[0] and getattr(error, "errno", None) in _READ_ONLY
            for root, error in failures.items()
        )
        if not (is_expected or self._has_warned):
            _log.warning("warning: these images could not be recorded in %s", causes)
            self._has_warned = True

    def remove(self, fact: Fact, keys: Iterable[bytes]) -> None:
        """Remove a fact whose cause has gone."""
        if keys := list(keys):
            self._change(lambda database: _delete(database, fact, keys))

    def forget(self, images: Sequence[Image]) -> set[int]:
        """Stop counting images and their marked copies as real faces. Return the positions of those that are cleared.

        An image that only resembles a real face stays refused, because clearing it would unprotect that face.
        """
        real = {at for at, known in self.look_up(images).items() if known.is_real}
        keys = {key for own, _ in images for key in own}
        same, exact = keys.union(self._with_links(keys, [Fact.SAME_AS])), self.find(keys, Fact.REAL)
        # The same pixels in another file have their fingerprint under that file's hash.
        fingerprints = [fingerprint for own, fingerprint in images if fingerprint and exact.keys() & own]

        def delete(database: Connection) -> None:
            stored = {
                value for rows in select(database, same, [Fact.FINGERPRINT]).values() for _, value in rows
            }
            near = find_fingerprints(database, fingerprints).values()
            remove_fingerprints(database, stored | (set(fingerprints) & set[bytes]().union(*near)))
            _delete(database, Fact.REAL, same)
            # A command that is given these images again must not skip them.
            database.execute("DELETE FROM facts WHERE fact = ?", (Fact.ADDED.value,))

        self._change(delete)
        return real - {at for at, known in self.look_up(images).items() if known.is_real}

    def _change(self, change: Callable[[Connection], None]) -> None:
        self._import_former()
        for file in filter(Database.exists, map(_file_in, self._roots)):
            with _advising(file), file.writing() as database:
                change(database)

    def find(self, keys: Iterable[bytes], *facts: Fact) -> Rows:
        """Return the rows with these keys and facts."""
        listed = list(keys)
        return combined(self._read(lambda database: select(database, listed, facts))) if listed else {}

    def values(self, key: bytes, fact: Fact) -> list[bytes]:
        return [value for _, value in self.find([key], fact).get(key, ())]

    def look_up(self, images: Iterable[Image]) -> dict[int, Known]:
        """Return what is known about images, by their positions. Images about which nothing is known are left out."""
        found, distinct = dict[int, Known](), dict[Known, Known]()
        for some in batched(enumerate(images), KEYS_AT_ONCE, strict=False):
            for at, known in self._look_up(dict(some)):
                found[at] = distinct.setdefault(known, known)
        return found

    def _look_up(self, images: dict[int, Image]) -> Iterator[tuple[int, Known]]:
        keys = {key for own, _ in images.values() for key in own}
        rows = self._with_links(keys, _DESCRIBING)
        fingerprints = list({fingerprint for _, fingerprint in images.values() if fingerprint})
        near = set[bytes]().union(
            *self._read(lambda database: find_fingerprints(database, fingerprints), with_former=False)
        )
        if near or any(fact == Fact.REAL for some in rows.values() for fact, _ in some):
            linked = (value for some in rows.values() for fact, value in some if fact in _LINKS)
            rows = combined([rows, self.find(keys.union(linked), Fact.GENERATED)])
        for at, (own, fingerprint) in images.items():
            if fingerprint in near or any(key in rows for key in own):
                yield at, _known(own, rows, is_near=fingerprint in near)

    def _with_links(self, keys: set[bytes], facts: Collection[Fact]) -> Rows:
        """Return the rows of some images, and of all that they show or are copies of."""
        rows, asked = dict[bytes, Sequence[tuple[int, bytes]]](), set[bytes]()
        while keys:
            asked |= keys
            rows |= (found := self.find(keys, *facts))
            keys = {value for some in found.values() for fact, value in some if fact in _LINKS} - asked
        return rows

    def _read[T](self, query: Callable[[Connection], T], *, with_former: bool = True) -> Iterator[T]:
        self._import_former()
        for root in self._roots:  # an earlier release's file is read where it is if it could not be imported
            for file in (_former_in(root), _file_in(root)) if with_former else (_file_in(root),):
                with _advising(file), file.reading() as database:
                    results = [] if database is None else [query(database)]
                yield from results

    def _import_former(self) -> None:
        for root in self._roots:
            if (former := _former_in(root)).exists():
                with suppress(OSError, DatabaseError):
                    if not _try_writing([root]):
                        KnownImages(root).merge(former)
                        former.delete()

    def merge(self, source: Database, reading: Access = nullcontext) -> None:
        """Add the rows of another file, which is read with the rights of `reading`. Raise OSError if that fails."""
        # What the default directory gets of the other facts depends on what it has of the shared ones.
        for facts in (_PORTABLE & _SHARED, _PORTABLE - _SHARED):
            for rows in _slices(source, facts, reading):
                _write(_file_in(self._roots[0]), rows)
                for root in self._written[1:]:
                    with _noting_failure(failures := dict[Path, Exception](), root):
                        _write(_file_in(root), _to_share(root, rows))
                    self._report(failures, is_guarding=False)

    def save(self, path: Path, reading: Access = nullcontext) -> None:
        """Write all that is known to one new file, which `merge` can read as `saved_at(path)`."""
        with reading():
            files = self.files()
        for file in files:
            for rows in _slices(file, _PORTABLE, reading):
                _write(saved_at(path), rows)

    def protects_people(self) -> bool:
        """Return whether any real or unfiltered face is known."""
        query = f"SELECT 1 FROM facts WHERE fact IN ({_numbers(_GUARDING)}) LIMIT 1"  # noqa: S608 - only numbers
        return any(self._read(lambda database: database.execute(query).fetchone()))


def saved_at(path: Path) -> Database:
    """Return the file that `KnownImages.save` writes into a backup."""
    return Database(path, SCHEMA, has_lock_file=False)


def check_file(file: Database) -> None:
    """Raise DatabaseError, with advice, if one of `KnownImages.files` is damaged."""
    with _advising(file):
        file.check()


def _file_in(root: Path) -> Database:
    return Database(DataDir(root=root).known_images, SCHEMA)


def _former_in(root: Path) -> Database:
    return Database(DataDir(root=root).former_image_index, FORMER_SCHEMA, has_lock_file=False)


@contextmanager
def _advising(file: Database) -> Iterator[None]:
    try:
        yield
    except DatabaseError as error:
        if error.advice:
            raise
        aside = Command(join_words(["mv", str(file.path), f"{file.path}.damaged"]))
        raise DatabaseError(
            f"{error.message}, so facechain cannot tell which images show real people",
            advice=Step(
                "set it aside with ",
                aside,
                ". Then copy the file from a backup with keys, or run `crop`, `anonymize` and `generate` again "
                "with your photographs and runs",
            ),
        ) from error


@contextmanager
def _noting_failure(failures: dict[Path, Exception], root: Path) -> Iterator[None]:
    try:
        yield
    except (OSError, DatabaseError) as error:
        failures[root] = error


def _cause_of(error: Exception) -> str:
    if isinstance(error, FileExistsError):
        return "it is a file, or a link whose target is missing"
    return getattr(error, "strerror", None) or getattr(error, "message", None) or str(error)


def _try_writing(roots: Iterable[Path]) -> dict[Path, Exception]:
    """Return why each file cannot be written, if it cannot. Setting the version again needs room for a journal."""
    failures = dict[Path, Exception]()
    for root in roots:
        with _noting_failure(failures, root), _file_in(root).writing() as database:
            database.execute(f"PRAGMA user_version = {SCHEMA.version}")
    return failures


def _write(file: Database, rows: Sequence[Row]) -> None:
    if rows:
        with file.writing() as database:
            index_fingerprints(database, {value for _, fact, value in rows if fact == Fact.FINGERPRINT})
            insert(database, rows)


def _delete(database: Connection, fact: Fact, keys: Iterable[bytes]) -> None:
    rows = ((key[:KEY_BYTES], fact.value) for key in keys)
    database.executemany("DELETE FROM facts WHERE key = ? AND fact = ?", rows)


def _to_share(root: Path, rows: Sequence[Row]) -> list[Row]:
    """Return the rows for the default data directory: the shared ones, and those that clear or copy what it guards."""
    shared, others = (
        [row for row in rows if row[1] in _SHARED],
        [row for row in rows if row[1] not in _SHARED],
    )
    subjects = [(value if fact in _LINKS else key)[:KEY_BYTES] for key, fact, value in others]
    found = {key: {fact for fact, _ in some} for key, some in _guarded_in(root, subjects).items()}
    for key, fact, _ in shared if others else ():
        found.setdefault(key[:KEY_BYTES], set()).add(fact)
    return shared + [
        row
        for row, subject in zip(others, subjects, strict=True)
        if subject in found and (row[1] != Fact.GENERATED or Fact.REAL in found[subject])
    ]


def _guarded_in(root: Path, keys: Sequence[bytes]) -> Rows:
    with _file_in(root).reading() if keys else nullcontext() as database:
        return {} if database is None else select(database, keys, _GUARDING)


def _slices(file: Database, facts: Collection[Fact], reading: Access) -> Iterator[list[Row]]:
    """Yield a file's rows with these facts. The file is locked only while a slice is read."""
    query = (
        f"SELECT * FROM facts WHERE (key, fact, value) > (?, ?, ?) AND +fact IN ({_numbers(facts)}) "  # noqa: S608 - only numbers
        f"ORDER BY key, fact, value LIMIT {ROWS_AT_ONCE}"
    )
    last: Row = (b"", 0, b"")
    while True:
        with reading(), _advising(file), file.reading() as database:
            rows = [] if database is None else database.execute(query, last).fetchall()
        if not rows:
            return
        yield rows
        last = rows[-1]


def _numbers(facts: Iterable[Fact]) -> str:
    return ",".join(str(fact.value) for fact in facts)


def _known(keys: Collection[bytes], rows: Rows, *, is_near: bool = False, is_shown: bool = False) -> Known:
    """Combine the facts about an image and its copies, and then add those about the images that it shows.

    `is_near` says that its perceptual hash is nearly that of a real face.
    """
    same, waiting, values = set(keys), list(keys), defaultdict[int, set[bytes]](set)
    while waiting:
        for fact, value in rows.get(waiting.pop(), ()):
            values[fact].add(value)
            if fact == Fact.SAME_AS and value not in same:
                same.add(value)
                waiting.append(value)
    is_filtered, is_anonymized = Fact.FILTERED in values, Fact.ANONYMIZED in values
    is_real = Fact.REAL in values or (is_near and not is_anonymized)
    known = Known(
        is_real=is_real and Fact.GENERATED not in values,
        is_sheet=Fact.SHEET in values,
        is_filtered=is_filtered,
        is_anonymized=is_anonymized,
        unfiltered_data=frozenset(() if is_filtered else map(bytes.decode, values[Fact.UNFILTERED])),
        related=frozenset(same.difference(keys)),
    )
    if is_shown or not (keys := values[Fact.SHOWS]):
        return known
    shown = [_known([key], rows, is_shown=True) for key in keys]
    return replace(
        known,
        is_sheet=known.is_sheet or any(image.is_real for image in shown),
        unfiltered_data=known.unfiltered_data.union(*(image.unfiltered_data for image in shown)),
        related=known.related.union(keys, *(image.related for image in shown)),
    )
