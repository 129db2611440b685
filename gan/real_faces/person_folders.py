"""Check that a data set has one folder per person, before a privacy guarantee relies on that.

If one person's photographs are in several folders, the person counts as several people. A group of k people
may then be one person, and a differential privacy guarantee per person covers only a part of their images.
The check looks only at folder names, so it can find this problem but cannot rule it out.
"""

import re
from collections import defaultdict
from collections.abc import Collection, Iterator, Sequence
from pathlib import PurePosixPath
from typing import Final, NamedTuple

from facechain.gan.base.errors import DatasetError

from .datasets import FaceSet
from .identities import (
    LABELS_NAME,
    MAX_IMAGES_PER_PERSON,
    NO_PERSON,
    PeopleSource,
    folder_of,
    may_be_person,
    normalise_name,
)

GUESS_WARNING: Final = (
    "people were guessed from folder names. Anyone whose images are spread over several folders counts as "
    "several people, and gets less protection than stated. If each person has exactly one folder, confirm "
    f"this with --folders-are-people; otherwise list the people in a {LABELS_NAME}"
)

_YEAR: Final = r"(?:19|20)\d\d"
_MONTH: Final = r"(?:0[1-9]|1[0-2])"
_DAY: Final = r"(?:0[1-9]|[12]\d|3[01])"
_MONTH_NAME: Final = (
    r"(?:jan(?:uary)?|feb(?:ruary)?|mar(?:ch)?|apr(?:il)?|may|june?|july?|aug(?:ust)?|sep(?:t|tember)?"
    r"|oct(?:ober)?|nov(?:ember)?|dec(?:ember)?)"
)
_GAP: Final = r"[-_., ]{1,2}"
_ANY_MONTH: Final = rf"(?:[1-9]|{_MONTH})"
_ANY_DAY: Final = rf"(?:[1-9]|{_DAY})"
_DAY_AND_MONTH: Final = rf"(?:{_ANY_DAY}{_GAP}{_ANY_MONTH}|{_ANY_MONTH}{_GAP}{_ANY_DAY})"

_CERTAIN_DATE: Final = (
    rf"{_YEAR}年\d\d?月|(?<![a-z])(?:\d\d?{_GAP}{_MONTH_NAME}|{_MONTH_NAME}{_GAP}\d\d?){_GAP}{_YEAR}"
    rf"|{_YEAR}{_GAP}{_MONTH_NAME}{_GAP}\d\d?"
)


class _DateForm(NamedTuple):
    """A way to write dates that the names or numbers of people can share. Both patterns are regular expressions."""

    shape: str
    valid: str
    may_count: bool = False
    """Whether its last two digits may be a serial number, as in `2019-01`, `2019-02` and so on."""


_DATE_FORMS: Final = (
    _DateForm(rf"{_YEAR}{_GAP}\d\d?{_GAP}\d\d?", rf"{_YEAR}{_GAP}{_DAY_AND_MONTH}"),
    _DateForm(rf"\d\d?{_GAP}\d\d?{_GAP}{_YEAR}", rf"{_DAY_AND_MONTH}{_GAP}{_YEAR}"),
    _DateForm(
        r"\d\d[-.]\d\d[-.]\d\d", rf"{_DAY_AND_MONTH}[-.]\d\d|\d\d[-.]{_MONTH}[-.]{_DAY}", may_count=True
    ),
    _DateForm(rf"{_YEAR}[-.]\d\d(?![-.]\d)", rf"{_YEAR}[-.]{_MONTH}", may_count=True),
    _DateForm(rf"(?<![a-z])[a-z]+{_GAP}{_YEAR}(?![-.]\d)", rf"{_MONTH_NAME}{_GAP}{_YEAR}"),
    _DateForm(rf"{_YEAR}{_GAP}[a-z]+(?![a-z])", rf"{_YEAR}{_GAP}{_MONTH_NAME}"),
)

_OCCASION: Final = re.compile(
    r"dcim|\d{3}(?:_fuji|_pana|apple|andro|canon|eos\w\w|gopro|media|msdcf|nikon|olymp)"
    r"|(?:album|burst|cam|camera|clip|day|event|month|new folder|roll|scene|session|shoot|take|untitled folder"
    r"|video|visit|week)[ _-]?\(?\d+\)?"
)
"""Matches a folder that is named after a camera's memory card or a numbered occasion."""

_PERHAPS_DATE: Final = re.compile(
    rf"{_YEAR}(?:[_ ]?{_MONTH}{_DAY}?)?(?:[-_. ].*)?|(?:\d\d?{_GAP})?{_MONTH_NAME}(?:{_GAP}{_YEAR})?"
    r"|\d\d?[-.]\d\d?[-.]\d{2,4}"
)
"""Matches names such as `2019`, `20190501` or `April`, which a person could have too."""

_VARIANT: Final = (
    rf"(?<=[a-z]{{3}})[-_ ]{_YEAR}(?:{_MONTH}{_DAY})$|\(\d+\)$|[-_ ]copy(?: \d+)?$"
    r"|[-_ ](?:day|session|take|visit)[-_ ]?\d+$"
)
"""Matches the part, other than a date, by which two folders of one person often differ, as in `Ann (2)`."""


def guess_warning(faces: FaceSet) -> str | None:
    """Return the warning for a guarantee that rests on people guessed from folder names, or None if it does not."""
    if faces.people_source is not PeopleSource.GUESS:
        return None
    folders = _folders(faces)
    dated = [folder for folder in folders if _PERHAPS_DATE.fullmatch(normalise_name(folder.name))]
    if 2 * len(dated) > len(folders):
        return f"most folders, such as {dated[0]}, could be named after dates, and {GUESS_WARNING}"
    return GUESS_WARNING


def check_folders_are_people(faces: FaceSet) -> None:
    """Raise `DatasetError` if each folder is treated as one person, but the folders' names contradict that.

    Examples are folders named after dates, or `Ann` next to `Ann (2)`. Ambiguous names, such as years, are
    accepted, and `guess_warning` points them out.
    """
    if faces.people_source is PeopleSource.TABLE:
        return
    is_guess = faces.people_source is PeopleSource.GUESS
    for evidence in _evidence(_folders(faces), is_guess=is_guess):
        raise DatasetError(
            f"{faces.source} does not seem to have one folder per person: {evidence}",
            advice=f"list the people in a {LABELS_NAME} with `file` and `identity` columns",
        )


def people_by_folder(paths: Sequence[str], *, is_declared: bool) -> list[str | None]:
    """Return the person in each of the images `paths`, named after its folder, or None for an image in no folder.

    Unless the user has declared the folders to be people, the list is empty if their names or sizes speak against that.
    """
    parents = list(map(folder_of, paths))
    folders = sorted({folder for folder in parents if folder.name})
    if not is_declared and (
        len(folders) < 2
        or len(paths) > MAX_IMAGES_PER_PERSON * len(folders)
        or not all(may_be_person(folder.name) for folder in folders)
        or any(_evidence(folders, is_guess=False))
    ):
        return []
    branches = {folder: tuple(filter(may_be_person, folder.parent.parts)) for folder in folders}
    is_nested = len(set(branches.values())) > 1
    names = {
        folder: "/".join((*(above if is_nested else ()), folder.name)) for folder, above in branches.items()
    }
    return list(map(names.get, parents))


def _folders(faces: FaceSet) -> list[PurePosixPath]:
    """Return the folders that count as people."""
    folders = {
        folder_of(name)
        for name, who in zip(faces.names, faces.identities, strict=True)
        if who or faces.people_source is not PeopleSource.GUESS
    }
    return sorted(folder for folder in folders if folder.name)


def _date_pattern(names: Collection[str]) -> str:
    """Return a regular expression for what is certainly a date among these names.

    A form counts only if all names of its shape are valid dates: `2019-11` next to `2019-44` is a number, and
    `Jan 1990` next to `Ann 1991` a person. Names that count up from 01 without a gap may be serial numbers.
    """
    forms = [_CERTAIN_DATE]
    for form in _DATE_FORMS:
        shape = re.compile(rf"(?<!\d){form.shape}(?!\d)")
        found = {match[0] for match in map(shape.search, names) if match}
        ends = {int(text[-2:]) for text in found} if form.may_count else set()
        is_count = len(ends) > 1 and ends == set(range(1, len(ends) + 1))
        if found and not is_count and all(re.fullmatch(form.valid, text) for text in found):
            forms.append(form.shape)
    return rf"(?<!\d)(?:{'|'.join(forms)})(?!\d)"


def _evidence(folders: list[PurePosixPath], *, is_guess: bool) -> Iterator[str]:
    """Yield each reason to think that one person may have several of these folders."""
    names = {folder: normalise_name(folder.name) for folder in folders}
    date = re.compile(_date_pattern(names.values()))
    variant = re.compile(f"{date.pattern}|{_VARIANT}")
    for folder, name in names.items():
        if date.match(name) or _OCCASION.fullmatch(name):
            yield f"{folder} is named after a date, a camera or an occasion"
        if NO_PERSON.fullmatch(name):
            yield f"{folder} is named after a subset of the data, not a person"
    namesakes: dict[str, dict[str, PurePosixPath]] = defaultdict(dict)
    for folder, name in names.items():
        # Declared folders that differ only in spelling are merged into one person, but guessed ones are not.
        namesakes[variant.sub("", name).strip(" _.-")][folder.name if is_guess else name] = folder
    for first, *others in (list(alike.values()) for alike in namesakes.values()):
        if others:
            yield f"{first} and {others[0]} seem to be the same person"
    branches = {tuple(filter(may_be_person, folder.parent.parts)): folder for folder in folders}
    if not is_guess and len(branches) > 1:
        first, second, *_ = branches.values()
        yield f"{first} and {second} have different parent folders, and those parent folders may be the ones that represent people"
