"""Read each face's expression class and split (its "usage") from tables and folder names.

It supports `labels.csv`, FERPlus's `fer2013new.csv` and the usual folder layouts. An unknown class is an error,
and so is a table that contradicts an image's folder.
"""

import re
import unicodedata
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import PurePosixPath
from typing import Final

from facechain.gan.base.errors import DatasetError
from facechain.gan.real_faces.csv_tables import Columns, first_line, read_file_table, read_table
from facechain.gan.real_faces.identities import LABELS_NAME
from facechain.gan.real_faces.ingest_statistics import IngestStatistics
from facechain.gan.real_faces.label_path_matching import TableValues, fill_gaps, values_by_file
from facechain.gan.real_faces.list_files import File
from facechain.gan.real_faces.reading_rules import ReadingRules
from facechain.media.files.label_csv import CsvRow

from .classes import CLASS_NUMBERS, CLASSES

TRAINING: Final = "Training"
SELECTION: Final = "PublicTest"
FINAL: Final = "PrivateTest"
UNKNOWN_USAGE: Final = ""
ALIASES: Final = {
    "anger": "angry",
    "disgusted": "disgust",
    "fearful": "fear",
    "happiness": "happy",
    "sadness": "sad",
    "surprised": "surprise",
}
"""Maps other common names of the expression classes to FER2013's."""

NUMBERED_CLASSES: Final = (
    "the classes are numbers, so they are read in FER2013's order: "
    f"{', '.join((f'{number} {name}' for name, number in CLASS_NUMBERS.items()))}. Other data sets, such as "
    "AffectNet, number them differently. To avoid a mix-up, use class names instead of numbers"
)

USAGES: Final = {
    **dict.fromkeys(("training", "train", "fer2013train"), TRAINING),
    **dict.fromkeys(("publictest", "validation", "valid", "val", "fer2013valid"), SELECTION),
    **dict.fromkeys(("privatetest", "fer2013test"), FINAL),
    **dict.fromkeys(("test", "testing"), "Test"),
}
"""Maps the lower-case names of splits, as tables and folders write them, to the canonical names."""

CLASS_COLUMNS: Final = ("name", "label", "emotion")
USAGE_COLUMNS: Final = ("usage", "split", "set", "subset", "partition")
VOTES: Final = (
    "neutral",
    "happiness",
    "surprise",
    "sadness",
    "anger",
    "disgust",
    "fear",
    "contempt",
    "unknown",
    "nf",
)
"""The columns that count the annotators' votes in FERPlus, a relabelling of the FER2013 data set.

`nf` means "not a face".
"""

_VOTE_COLUMNS: Final[Columns] = frozenset({"image name", *VOTES})


@dataclass(frozen=True, slots=True, kw_only=True)
class ExpressionLabel:
    """A face's class number and split. The number is None if the annotators agreed on none of the seven classes."""

    number: int | None
    usage: str
    is_numbered: bool = field(default=False, compare=False)
    """Whether the class was given only as a number, whose meaning differs between data sets."""


def class_number(word: str) -> int | None:
    """Return the class number for a class name, alias or numeral in any spelling, or None if it is not a class."""
    plain = _letters(word)
    named = CLASS_NUMBERS.get(ALIASES.get(plain, plain))
    written = unicodedata.normalize("NFKC", word)
    if named is not None or not written.isascii():
        return named
    try:
        number = float(written)  # spreadsheets and pandas write 3.0 and 3E+00
    except ValueError:
        return None
    return int(number) if number.is_integer() and 0 <= number < len(CLASSES) else None


def _is_class_name(word: str) -> bool:
    plain = _letters(word)
    return ALIASES.get(plain, plain) in CLASS_NUMBERS


def usage_of(word: str) -> str:
    """Return the canonical name of a split, or the stripped word itself if it is unknown."""
    return _usage_as_a_whole(word) or word.strip()


def _letters(word: str) -> str:
    """Normalise a word to lower-case letters and digits."""
    return re.sub(r"[\W_]", "", unicodedata.normalize("NFKC", word)).lower()


def _usage_as_a_whole(name: str) -> str:
    return USAGES.get(re.sub(r"(data|dataset|set|images)?(zip|csv)?$", "", _letters(name)), UNKNOWN_USAGE)


def usage_by_name(name: str) -> str:
    """Guess from a file or folder name, such as `fer_train.csv`, which split of the data set it holds.

    The splits are training, validation and test. Returns "" if the name mentions none or several.
    """
    usages = set(map(_usage_as_a_whole, re.findall(r"[^\W\d_]+", name))) - {UNKNOWN_USAGE}
    return _usage_as_a_whole(name) or (usages.pop() if len(usages) == 1 else UNKNOWN_USAGE)


def usage_by_folder(path: str) -> str:
    """Return the split (training, validation or test) that an image's path suggests, or "" if it suggests none.

    Folder names such as `train` are tried first, innermost first, and then the file name.
    """
    *folders, name = PurePosixPath(path).parts
    known = map(usage_by_name, (*reversed(folders), name))
    return next(filter(None, known), UNKNOWN_USAGE)


def row_label(file: File, row: CsvRow) -> ExpressionLabel:
    """Read a face's expression, and its split (such as training or test), from a row of a label table.

    Raises:
        DatasetError: the expression is unknown, or two columns name different ones.
    """
    words = [word for word in map(row.cells.get, CLASS_COLUMNS) if word]
    numbers = set(map(class_number, words))
    number = numbers.pop() if len(numbers) == 1 else None
    if number is None:
        raise DatasetError(
            f"{file.path} line {row.line}: the class {' and '.join(words)!r:.80} is not one of "
            f"{', '.join(CLASSES)}"
        )
    usage = usage_of(row.value(USAGE_COLUMNS))
    return ExpressionLabel(number=number, usage=usage, is_numbered=not any(map(_is_class_name, words)))


def read_votes(file: File) -> Iterator[CsvRow] | None:
    """Return the rows of `file` if it is the FERPlus table, and otherwise None.

    That table has the votes of several annotators on the expression of each face in the FER2013 data set.
    """
    return read_table(file, _VOTE_COLUMNS.issubset) if file.path.lower().endswith(".csv") else None


class LabelResolver:
    """Collects a data set's label tables, then finds the label of each image."""

    def __init__(self, census: IngestStatistics, rules: ReadingRules) -> None:
        self._census, self._rules = census, rules
        self._tables: list[TableValues[ExpressionLabel]] = []
        self.votes: list[ExpressionLabel] = []
        """The labels from FERPlus, a relabelling of the FER2013 data set, in the row order of FER2013's table."""

    def take(self, file: File) -> bool:
        """If `file` is a table of labels, remember its labels and return True. Otherwise return False."""
        name = PurePosixPath(file.path).name
        if name.lower() == LABELS_NAME:
            rows = read_file_table(file, CLASS_COLUMNS, self._rules)
            if rows is None:
                raise DatasetError(
                    f"{file.path} is not a table of expressions: it starts with {first_line(file)[:80]!r}",
                    advice="the table needs a `file` column and a `name` or `label` column",
                )
            listed = ((row.line, row.file(self._rules.file_column), row_label(file, row)) for row in rows)
            values, disputes = values_by_file(file.path, listed, what="class or usage")
            self._census.remarks += disputes
            self._tables.append(TableValues(folder=file.path[: -len(name)], values=values))
        elif (votes := read_votes(file)) is not None:
            pairs = [(row.cells.get("image name", ""), _majority_label(file, row)) for row in votes]
            self.votes = [label for _, label in pairs]
            self._tables.append(TableValues(folder="", values=dict(pairs)))
        else:
            return False
        self._census.tables += 1
        return True

    def find(self, paths: Sequence[str]) -> list[ExpressionLabel]:
        """Return each image's label, from its row in a label table or else from the folder names in its path.

        Raises:
            DatasetError: an image has no known class, or two conflicting classes.
        """
        by_path: dict[str, ExpressionLabel] = {}
        for table in self._tables:
            by_path.update(table.paths())
        labels = [by_path.get(path) for path in paths]
        for table in self._tables:
            if None in labels:
                fill_gaps(table, paths, labels)
        return [_resolve_label(path, label) for path, label in zip(paths, labels, strict=True)]


def _resolve_label(path: str, row: ExpressionLabel | None) -> ExpressionLabel:
    parent = PurePosixPath(path).parent
    folder = parent.name
    class_folder = folder
    if class_number(folder) is None and row is None and usage_by_name(folder):
        class_folder = parent.parent.name
    by_folder, is_numbered = class_number(class_folder), not _is_class_name(class_folder)
    usage = usage_by_folder(path)
    if row is None:
        if by_folder is None:
            raise DatasetError(
                f"{path} has no known class",
                advice=f"list it in {LABELS_NAME}, or put it into one of the folders {', '.join(CLASSES)}",
            )
        return ExpressionLabel(number=by_folder, usage=usage, is_numbered=is_numbered)
    if by_folder is not None and row.number is not None and by_folder != row.number:
        raise DatasetError(
            f"{path} has two classes: {CLASSES[by_folder]} according to its folder, and "
            f"{CLASSES[row.number]} in {LABELS_NAME}"
        )
    return replace(row, usage=row.usage or usage, is_numbered=row.is_numbered and is_numbered)


def _majority_label(file: File, row: CsvRow) -> ExpressionLabel:
    """Return the expression that most annotators voted for in a row of the FERPlus label table.

    The label has no class number if the vote is tied, or if the winner is not one of the classifier's seven
    classes.
    """
    try:
        votes: Mapping[str, int] = {name: int(row.cells.get(name) or 0) for name in VOTES}
    except ValueError as error:
        raise DatasetError(f"{file.path} line {row.line}: votes must be numbers ({error})") from error
    most = max(votes.values())
    names = [name for name, count in votes.items() if count == most]
    number = class_number(names[0]) if len(names) == 1 else None
    return ExpressionLabel(number=number, usage=usage_of(row.value(USAGE_COLUMNS)))
