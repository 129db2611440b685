"""Determine which person each image of a data set shows.

The names come from a `labels.csv` file, from CelebA's identity list, or from a layout with one folder per
person.

If the evidence is unclear, the images stay unnamed and the user gets a warning. A wrong guess could put
photographs of one person into both the training and the held-out set.

CelebA's list is read both as it is published and as people save it again. The original has no header, and a space
between an image's file name and its person's number.
"""

import re
import unicodedata
from collections import defaultdict
from collections.abc import Iterator, Sequence
from enum import StrEnum
from pathlib import PurePosixPath
from typing import Final

from facechain.media.files.label_csv import CsvRow, split_cell_lines

from .csv_tables import first_line, read_file_table, read_text
from .ingest_statistics import UNUSED_TABLE, IngestStatistics
from .label_path_matching import (
    PERSON_COLUMNS,
    TableValues,
    match_each_alone,
    match_tables,
    names_any,
    values_by_file,
)
from .list_files import File
from .placeholder_names import is_placeholder
from .reading_rules import LATEST_RULES, ReadingRules

LABELS_NAME: Final = "labels.csv"
OTHER_LABELS: Final = frozenset({"labels.tsv", "labels.txt", "labels.csv.csv", "labels.csv.txt"})
"""Other names that `labels.csv` gets from spreadsheets, or from Windows when it hides file suffixes."""

_CELEBA: Final = re.compile(r"identity_celeba.*\.(txt|csv)", re.IGNORECASE)

NO_PERSON: Final = re.compile(
    r"(training|train|testing|test|validation|valid|val|images?|imgs?|pictures?|photos?|faces?|data|raw"
    r"|part|batch|set|split|fold|shard|chunk|public|private|male|female|men|women|real|fake"
    r"|angry|anger|disgust|disgusted|fear|fearful|happy|happiness|sad|sadness|surprised?|neutral|contempt)"
    r"[ _-]?\d*",
    re.IGNORECASE,
)
"""Matches folder names that are not people, such as `train`, `images` or `happy`."""

NAME_ENDS: Final = " _.-"
"""Characters that separate a person's name from the rest of a file or folder name."""

MAX_IMAGES_PER_PERSON: Final = 500
"""If a data set's folders hold more images than this on average, they are not assumed to be one per person."""

MAX_LIST_BYTES: Final = 2**26

_PLAIN_LINE: Final = re.compile(r"(\S+\.\w+)[\s,;]+(\d+)")
_NUMBER: Final = re.compile(r"(\d+)(?:\.0+)?")
"""Matches a person's number. pandas writes 7.0 where a column has gaps."""
_FILE_NAME: Final = re.compile(r".+\.[A-Za-z]\w*")
_BETWEEN_CELLS: Final = re.compile(r"""[\s,;|"\ufeff]+""")


class PeopleRule(StrEnum):
    """How a training run decides who is in each image. A table that names the people always takes precedence."""

    TABLES_OR_GUESS = "tables or guess"
    """Use a table of people if there is one. Otherwise guess from the data set's layout whether folders are people."""
    TABLES = "tables"
    """Take people's names only from a table, and leave all images unnamed if there is none.

    This suits differentially private runs, because the person in one file never depends on which other files
    exist.
    """
    TABLES_OR_FOLDERS = "tables or folders"
    """Use a table of people if there is one. Otherwise take the name of an image's folder as its person."""
    FOLDERS_BY_FILE = "tables or folders, file by file"
    """Use a table of people if there is one, and otherwise folder names, looking at each file on its own.

    This suits differentially private runs, because the person in one file never depends on which other files
    exist.
    """
    NAMED_FILES = "named files"
    """Use only the files whose person is named by a table or by their folder, and leave out the others.

    This is for runs with a differential privacy guarantee per person.
    """


class PeopleSource(StrEnum):
    """Where the names of a data set's people come from."""

    TABLE = "named in a table"
    FOLDERS = "folders, as declared"
    GUESS = "guessed from folder names"


class IdentityResolver:
    """Works out which person each image of a data set shows, from its label files or its folder names."""

    def __init__(self, census: IngestStatistics, rules: ReadingRules = LATEST_RULES) -> None:
        self._census, self._rules = census, rules
        self._listed: dict[str, TableValues[str]] = {}
        """The people that each file names, by the file's path."""
        self._celeba: dict[str, str] = {}
        self._tables: list[TableValues[str]] = []

    @property
    def source(self) -> PeopleSource:
        """Where the people's names come from: a label table if one has been read, or else a guess from folder names."""
        return PeopleSource.TABLE if self._tables or self._celeba else PeopleSource.GUESS

    def take(self, file: File) -> bool:
        """Read `file` if it is named like a table of who is in each image: `labels.csv` or CelebA's identity list.

        Return False for any other file.
        """
        name = PurePosixPath(file.path).name
        if _CELEBA.fullmatch(name):
            named = read_identity_list(file, self._rules)
            self._celeba |= named
            self._listed[file.path] = TableValues(folder="", values=named)
        elif name.lower() in {LABELS_NAME, *OTHER_LABELS}:
            rows = read_file_table(file, PERSON_COLUMNS, self._rules)
            if rows is None:
                self._census.leave(UNUSED_TABLE)
                self._census.remarks.append(
                    f"{file.path} does not identify anyone: it needs `file` and `identity` columns, but "
                    f"starts with {first_line(file)[:80]!r}"
                )
                return True
            named = self._read(file, list(rows))
            rank = 0 if name.lower() in OTHER_LABELS else len(self._tables)  # later tables decide
            self._tables.insert(rank, TableValues(folder=file.path[: -len(name)], values=named))
            if named:  # `crop` leaves the column empty if it knows nobody
                self._listed[file.path] = self._tables[rank]
        else:
            return False
        self._census.tables += 1
        return True

    def _read(self, file: File, rows: Sequence[CsvRow]) -> dict[str, str]:
        named, placeholders = [], []
        split = set(split_cell_lines(rows, PERSON_COLUMNS))
        for row in rows:
            image, who = row.file(self._rules.file_column), row.value(PERSON_COLUMNS)
            if row.line in split:
                who = ""
            elif who and is_placeholder(who):
                placeholders.append((row.line, who))
                who = ""
            named.append((row.line, image, who))
        identities, disputes = values_by_file(file.path, named, what="person", key=normalise_name)
        self._census.ignored_names += len(split) + len(placeholders)
        if split:
            self._census.remarks.append(
                f"{file.path} has more cells than columns in {len(split):,} of its rows, starting at line "
                f"{min(split)}, so the names in those rows are ignored. Put quotes around names that contain "
                'a comma, as in "Lee, Ann", and give every column a heading'
            )
        if placeholders:
            line, word = placeholders[0]
            self._census.remarks.append(
                f"{file.path} has a placeholder instead of a name in {len(placeholders):,} of its rows, "
                f"starting with {word[:40]!r} on line {line}, so those rows do not identify anyone"
            )
        self._census.remarks += disputes
        return {image: who for image, who in identities.items() if who}

    def name(self, paths: Sequence[str], copies: Sequence[tuple[str, int]] = ()) -> tuple[str, ...]:
        """Return the name of the person in each image of `paths`, or "" where it is unknown.

        `copies` lists the files that were skipped as duplicates, each with the position of its original in
        `paths`. An original without a name takes that of its duplicate. Warnings go into the data set's
        statistics.
        """
        has_tables = self.source is PeopleSource.TABLE
        every = [*paths, *(path for path, _ in copies)]
        identities = self._by_tables(every) if has_tables else _by_names_of_files(every)
        named = identities[: len(paths)]
        for (_, number), who in zip(copies, identities[len(paths) :], strict=True):
            named[number] = named[number] or who
        if not has_tables and (len(set(named) - {""}) < 2 or 2 * named.count("") >= len(named)):
            named = _by_numbering(paths)
        self._census.remarks += self._unmatched_lists(every) + people_remarks(named, self.source)
        return tuple(named)

    def _unmatched_lists(self, paths: Sequence[str]) -> list[str]:
        """Return a warning for each list of people that names none of the images in `paths`."""
        remarks = []
        for file, table in self._listed.items():
            if not table.values:
                remarks.append(
                    f"{file} does not identify anyone: each row needs an image file name and a person number"
                )
            elif paths and not names_any(table, paths):
                remarks.append(
                    f"{file} does not match any image: it lists {next(iter(table.values))[:80]!r}, but the "
                    f"images have names such as {paths[0]!r}"
                )
        return remarks

    def name_each_alone(self, paths: Sequence[str]) -> list[str]:
        """Look up the person in each image of `paths` in the label tables, or return "" for an image that has none.

        The result for one path does not depend on the other paths, as differential privacy requires.
        """
        if self.source is not PeopleSource.TABLE:
            return [""] * len(paths)
        tables = [TableValues(folder="", values=self._celeba), *self._tables]
        return [who or "" for who in match_each_alone(tables, paths)]

    def _by_tables(self, paths: Sequence[str]) -> list[str]:
        identities = match_tables([TableValues(folder="", values=self._celeba), *self._tables], paths)
        spellings: dict[str, str] = {}
        return [spellings.setdefault(normalise_name(who), who) if who else "" for who in identities]


def people_remarks(identities: Sequence[str], source: PeopleSource) -> list[str]:
    """Return the notes for the user on how the people were identified, and on images that have no person."""
    remarks = []
    if source is not PeopleSource.TABLE and (people := set(identities) - {""}):
        remarks.append(f"{len(people):,} people, one per folder ({LABELS_NAME} would override this)")
    if missing := identities.count(""):
        who = (
            "no people are named"
            if missing == len(identities)
            else f"{missing:,} of {len(identities):,} images are not assigned to a person"
        )
        remarks.append(
            f"{who}, so photographs of the same person may end up in both the training and held-out sets (to "
            f"name the people, add a {LABELS_NAME} with `file` and `identity` columns)"
        )
    return remarks


def folder_of(name: str) -> PurePosixPath:
    """Return the folder that directly contains a data set's file. Archives from Windows may use backslashes."""
    return PurePosixPath(name.replace("\\", "/")).parent


def normalise_name(name: str) -> str:
    """Normalise the case, spacing and Unicode form of a person's name.

    Otherwise one person could count as two, and end up in both the training and the held-out set.
    """
    plain = " ".join(unicodedata.normalize("NFKC", name).casefold().split())
    return re.sub(r"^(\d+)\.0+$", r"\1", plain)  # pandas writes 7.0 where a column has gaps


def _by_names_of_files(paths: Sequence[str]) -> list[str]:
    """Guess the person in each image from paths such as `Ann/Ann_01.jpg`, as the LFW data set has them.

    A folder counts as a person if a file in it starts with the folder's name. Images in other folders get "".
    """
    places = [(place.parent.name, place.name) for place in map(PurePosixPath, paths)]
    people = {who for who, file in places if file.startswith(tuple(who + sign for sign in NAME_ENDS))}
    return [who if who in people and not NO_PERSON.fullmatch(who) else "" for who, _ in places]


def _by_numbering(paths: Sequence[str]) -> list[str]:
    """Guess the person in each image from paths such as `Ann/1.jpg` and `Bob/1.jpg`.

    Folders count as people if the same file names recur in most of them. Otherwise every image gets "". No
    guess is made either if the folders have different parents, because either level could then name the
    people (`Ann/summer`, `aligned/Ann`).
    """
    places = [PurePosixPath(path) for path in paths]
    people = {place.parent.name for place in places}
    above = {
        tuple(filter(may_be_person, folder.parent.parts)) for folder in {place.parent for place in places}
    }
    nobody = [""] * len(paths)
    if len(people) < 2 or len(above) > 1 or any(not name or NO_PERSON.fullmatch(name) for name in people):
        return nobody
    where: dict[str, set[str]] = defaultdict(set)
    for place in places:
        where[place.name].add(place.parent.name)
    repeated = {who for owners in where.values() if len(owners) > 1 for who in owners}
    is_numbered_anew = 2 * len(repeated) > len(people) and len(paths) <= MAX_IMAGES_PER_PERSON * len(people)
    return [place.parent.name for place in places] if is_numbered_anew else nobody


def may_be_person(folder: str) -> bool:
    """Return whether a folder's name could be that of a person. `vggface2_train`, for example, could not."""
    return not any(map(NO_PERSON.fullmatch, re.split(f"[{NAME_ENDS}]", folder)))


def read_identity_list(file: File, rules: ReadingRules) -> dict[str, str]:
    """Return the person in each image that the list names, by the image's file name.

    Raises:
        DatasetError: the list is too large, or its text is malformed or in an unknown encoding.
    """
    lines = read_text(file, MAX_LIST_BYTES).splitlines()
    if rules.lists_as_first:
        return {
            pair[1]: f"celeba_{pair[2]}" for line in lines if (pair := _PLAIN_LINE.fullmatch(line.strip()))
        }
    pairs = _by_headings(file, rules) or _by_position(lines)
    return {image: f"celeba_{number}" for image, number in pairs}


def _by_headings(file: File, rules: ReadingRules) -> list[tuple[str, str]]:
    rows = read_file_table(file, PERSON_COLUMNS, rules)
    cells = (
        (row.file(rules.file_column), _NUMBER.fullmatch(row.value(PERSON_COLUMNS))) for row in rows or ()
    )
    return [(image, number[1]) for image, number in cells if image and number]


def _by_position(lines: list[str]) -> Iterator[tuple[str, str]]:
    """Read a list without known headings. A row ends with the file name and the number, and may start with its own."""
    for line in lines:
        cells = [cell for cell in _BETWEEN_CELLS.split(line) if cell]
        if len(cells) == 3 and cells[0].isdecimal():
            del cells[0]
        if len(cells) == 2 and _FILE_NAME.fullmatch(cells[0]) and (number := _NUMBER.fullmatch(cells[1])):
            yield cells[0], number[1]
