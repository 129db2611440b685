"""Reads CelebA's list of who is in each image, both as it is published and as people save it again.

The original has no header, and a space between an image's file name and its person's number.
"""

import re
from collections.abc import Iterator
from typing import Final

from .csv_tables import read_file_table, read_text
from .label_path_matching import PERSON_COLUMNS
from .list_files import File
from .reading_rules import ReadingRules

MAX_LIST_BYTES: Final = 2**26

_PLAIN_LINE: Final = re.compile(r"(\S+\.\w+)[\s,;]+(\d+)")
_NUMBER: Final = re.compile(r"(\d+)(?:\.0+)?")
"""Matches a person's number. pandas writes 7.0 where a column has gaps."""
_FILE_NAME: Final = re.compile(r".+\.[A-Za-z]\w*")
_BETWEEN_CELLS: Final = re.compile(r"""[\s,;|"\ufeff]+""")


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
