"""Check that a data set has one folder per person, before a privacy guarantee relies on that.

If one person's photographs are in several folders, the person counts as several people. A group of k people
may then be one person, and a differential privacy guarantee per person covers only a part of their images.
The check looks only at folder names, so it can find this problem but cannot rule it out.
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterator
from pathlib import PurePosixPath
from typing import Final

from ..errors import DatasetError
from .datasets import FaceSet
from .identities import LABELS_NAME, NO_PERSON, PeopleSource, folder_of, may_be_person, normalise_name

GUESS_WARNING: Final = (
    "who is a person was guessed from folder names. A person whose images are in several folders counts as several "
    "people, and is protected less than stated. If each person has exactly one folder, declare that with "
    f"--folders-are-people; otherwise name the people in a {LABELS_NAME}"
)

_YEAR: Final = r"(?:19|20)\d\d"
_MONTH: Final = r"(?:0[1-9]|1[0-2])"
_DAY: Final = r"(?:0[1-9]|[12]\d|3[01])"
_MONTH_NAME: Final = (
    r"(?:jan(?:uary)?|feb(?:ruary)?|mar(?:ch)?|apr(?:il)?|may|june?|july?|aug(?:ust)?|sep(?:t|tember)?"
    r"|oct(?:ober)?|nov(?:ember)?|dec(?:ember)?)"
)
_GAP: Final = r"[-_., ]{1,2}"
_DATE: Final = (
    rf"(?<!\d)(?:{_YEAR}{_GAP}\d\d?{_GAP}\d\d?|\d\d?{_GAP}\d\d?{_GAP}{_YEAR}|\d\d([-.])\d\d\1\d\d"
    rf"|{_YEAR}[-.]{_MONTH}|{_YEAR}{_GAP}{_MONTH_NAME}(?![a-z])|{_YEAR}年\d\d?月"
    rf"|(?<![a-z])(?:\d\d?{_GAP})?{_MONTH_NAME}{_GAP}(?:\d\d?{_GAP})?{_YEAR})(?!\d)"
)
_OCCASION: Final = re.compile(
    rf"{_DATE}.*|dcim|\d{{3}}(?:_fuji|_pana|apple|andro|canon|eos\w\w|gopro|media|msdcf|nikon|olymp)"
    r"|(?:album|burst|cam|camera|clip|day|event|month|new folder|roll|scene|session|shoot|take|untitled folder"
    r"|video|visit|week)[ _-]?\(?\d+\)?"
)
"""Matches a folder that is named after a date, a camera's memory card or a numbered occasion."""

_PERHAPS_DATE: Final = re.compile(
    rf"(?:{_YEAR}(?:[_ ]?{_MONTH}{_DAY}?)?(?:[-_ ].*)?|(?:\d\d?{_GAP})?{_MONTH_NAME})"
)
"""Matches names such as `2019`, `20190501` or `April`, which a person could have too."""

_VARIANT: Final = re.compile(
    rf"{_DATE}|(?<=[a-z])[-_ ]{_YEAR}(?:{_MONTH}{_DAY})$|\(\d+\)$|[-_ ]copy(?: \d+)?$"
    r"|[-_ ](?:day|session|take|visit)[-_ ]?\d+$"
)
"""Matches the part by which two folders of one person often differ, as in `Ann (2)` or `Ann 2026-05-01`."""


def check_folders_are_people(faces: FaceSet) -> None:
    """Raise `DatasetError` if each folder is treated as one person, but the folders' names contradict that.

    Examples are folders named after dates, or `Ann` next to `Ann (2)`. Ambiguous names, such as years, are
    accepted if the user has declared that folders are people.
    """
    if faces.people_source is PeopleSource.TABLE:
        return
    is_guess = faces.people_source is PeopleSource.GUESS
    folders = {
        folder_of(name)
        for name, who in zip(faces.names, faces.identities, strict=True)
        if who or not is_guess
    }
    for evidence in _evidence(sorted(folder for folder in folders if folder.name), is_guess=is_guess):
        raise DatasetError(
            f"the folders of {faces.source} do not seem to be one per person: {evidence}",
            hint=f"name the people in a {LABELS_NAME} with the columns file and identity",
        )


def _evidence(folders: list[PurePosixPath], *, is_guess: bool) -> Iterator[str]:
    """Yield each reason to think that one person may have several of these folders."""
    names = {folder: normalise_name(folder.name) for folder in folders}
    for folder, name in names.items():
        if _OCCASION.fullmatch(name):
            yield f"{folder} is named after a date, a camera or an occasion"
        if NO_PERSON.fullmatch(name):
            yield f"{folder} is named after a part of the data"
    dated = [folder for folder, name in names.items() if _PERHAPS_DATE.fullmatch(name)]
    if is_guess and 2 * len(dated) > len(folders):
        yield f"most are named like dates, such as {dated[0]} (if they are people, add --folders-are-people)"
    namesakes: dict[str, dict[str, PurePosixPath]] = defaultdict(dict)
    for folder, name in names.items():
        # Declared folders that differ only in spelling are merged into one person, but guessed ones are not.
        namesakes[_VARIANT.sub("", name).strip(" _.-")][folder.name if is_guess else name] = folder
    for first, *others in (list(alike.values()) for alike in namesakes.values()):
        if others:
            yield f"{first} and {others[0]} seem to be the same person"
    branches = {tuple(filter(may_be_person, folder.parent.parts)): folder for folder in folders}
    if not is_guess and len(branches) > 1:
        first, second, *_ = branches.values()
        yield f"{first} and {second} are in different folders, which could be the people instead"
