"""Decides which people and labels of a folder of images go into the table of its batch.

A private batch is handed to others too. Its table therefore numbers the people, and omits file names and every
column that may have a name, a prompt or a seed. The author gets the complete table in a file of their own.
"""

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import PurePosixPath
from typing import Final, Self

from facechain.gan.real_faces.identities import normalise_name
from facechain.gan.real_faces.placeholder_names import is_placeholder
from facechain.media.dataset.people import PERSON, PERSON_HEADINGS, PERSON_ID
from facechain.media.dataset.table import CLUSTER

SOURCE: Final = "source"
"""The column with the name of the file from which an image was taken."""
_RESERVED: Final = frozenset({"image", CLUSTER, PERSON, PERSON_ID, SOURCE})
_REVEALING_HEADING: Final = re.compile(
    r"seed|prompt|latent|caption|workflow|(name|path)s?\b"
    r"|\b(file|text|description|comment|note|parameter|source|url|e?mail|id|identity)s?\b|^(person|subject|who)$"
)
_NAME_LETTERS_MIN: Final = 3

Column = Sequence[object]


@dataclass(frozen=True, slots=True, kw_only=True)
class FolderLabels:
    """What a folder says about its images. Each column has a value or None for each image, by index."""

    people: Column = ()
    """Each image's person as the folder names them. It is empty if the folder names nobody."""
    numbers: Sequence[int | None] = ()
    """The same people, numbered from 0 in the order of their first images."""
    columns: Mapping[str, Column] = field(default_factory=dict)

    @classmethod
    def of(cls, columns: Mapping[str, Column], folders: Column = ()) -> Self:
        """Sort the columns of a folder's tables. The people are `folders` if given, and otherwise one of the columns."""
        headings = {"_".join(_words(name)): name for name in columns}
        heading = next((headings[name] for name in PERSON_HEADINGS if name in headings), None)
        named = folders if folders or heading is None else list(map(_person, columns[heading]))
        spellings: dict[str, object] = {}
        people = [
            None if who is None else spellings.setdefault(normalise_name(str(who)), who) for who in named
        ]
        # Several of facechain's own tables may be joined, each of which has a person 0.
        ids = columns.get(PERSON_ID, people) if heading == PERSON else people
        known: dict[str, int] = {}
        numbers = [
            None if who is None else known.setdefault(str((who, id_)), len(known))
            for who, id_ in zip(people, ids, strict=True)
        ]
        others = {name: values for name, values in columns.items() if name != heading}
        return cls(people=people if known else (), numbers=numbers if known else (), columns=others)

    def table(
        self, files: Sequence[str], *, is_private: bool, taken: frozenset[str] = frozenset()
    ) -> dict[str, Column]:
        """Return the columns for a batch of the images `files`. One whose name is reserved or `taken` is renamed."""
        table: dict[str, Column] = {} if is_private else {SOURCE: files}
        if self.people:
            table[PERSON] = self.numbers if is_private else self.people
        withheld = set(self.revealing_columns(files) if is_private else ())
        for heading, values in self.columns.items():
            name = re.sub(r"file_name(s?)$", r"file\1", heading)  # `datasets` would look for these files
            while name in {*_RESERVED, *taken, *table}:
                name = f"{SOURCE}_{name}"
            if heading not in withheld:
                table[name] = values
        return table

    def revealing_columns(self, files: Sequence[str]) -> Iterator[str]:
        """Yield the columns whose headings or values suggest a person's name, a file's name, a prompt or a seed."""
        for heading, values in self.columns.items():
            rows = zip(values, files, self.people or [None] * len(files), strict=True)
            if _REVEALING_HEADING.search(" ".join(_words(heading))) or any(_reveals(*row) for row in rows):
                yield heading


def _person(value: object) -> object:
    if value is None or is_placeholder(str(value)):
        return None
    # pandas saves the integers of a column with gaps as floats.
    return int(value) if isinstance(value, float) and value.is_integer() else value


def _reveals(value: object, file: str, person: object) -> bool:
    """Return whether a label repeats its image's file name or person, or is an object, which may contain anything."""
    if isinstance(value, list):
        return any(_reveals(item, file, person) for item in value)
    if not isinstance(value, str):
        return isinstance(value, dict)
    name, words = _words(person) if isinstance(person, str) else [], _words(value)
    parts = {word for word in name if len(word) >= _NAME_LETTERS_MIN or not word.isascii()}
    return PurePosixPath(file).name in value or bool(name and (words == name or parts.intersection(words)))


def _words(text: str) -> list[str]:
    return re.findall(r"[^\W_]+", normalise_name(text))
