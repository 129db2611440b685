"""Sorts the images of a folder into a few groups, so that an author can see what will be registered.

A group has a pattern such as `fake/*.jpg`. Only paths and suffixes are examined. Images are in the same group
unless they differ in folder depth or format, or a name sets them apart. Examples are a folder `masks`, and
`teaser.png` among numbered files. A data set with one folder for each person therefore forms a single group.
"""

import glob
import re
from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from functools import cache, partial
from itertools import takewhile
from typing import Final

GROUPS_SHOWN_MAX: Final = 8
GROUPS_ASKED_ABOUT_MAX: Final = 30
"""The maximum number of groups that a warning lists.

A warning lists more groups than a receipt does, because the smallest groups are the likeliest mistakes.
"""
FOLDERS_NAMED_MAX: Final = 3
"""The most folders of one group that are listed individually. More are shown as a single pattern."""
_SIBLINGS_FEW: Final = 12
"""The maximum number of sibling folders for which every folder name is searched for keywords.

With more siblings, the folders are probably named after people, so a keyword inside a longer name is likely
to be part of a person's name.
"""
_LABEL_WORDS_MAX: Final = 3
"""The maximum number of words in a file name that looks like prose and is still searched for keywords.

A name looks like prose if it contains a space or one of `_CAPTION_WORDS`. A longer one may be a caption or a
prompt, whose words say nothing about the kind of image.
"""
_FIGURE_WORDS_MAX: Final = 4
"""Replaces `_LABEL_WORDS_MAX` for a name that is not prose, such as `results_real_vs_fake.png`."""
_CAPTION_WORDS: Final = frozenset({"a", "an", "the", "of", "in", "with", "photo", "photograph", "portrait"})
_NUMBERED_SHARE: Final = 0.75
"""The share of names in a folder that must contain digits for the other names to count as outliers."""
_NAMES_SAMPLED: Final = 2_000
"""The approximate number of file names that are sampled to detect random ids."""
_RANDOM_IDS_MIN: Final = 8
"""Ids of the same length count as random only if at least this many of them differ in their letters."""
_UNLIKE_SHARE: Final = 0.9
"""Ids of the same length count as random only if at least this share of them differ in their letters."""

_GENERATED_WORDS: Final = "fake synthetic synth syn generated gen generation synthesized synthesised"
_OTHER_WORDS: Final = (
    "real photo photograph original orig source src input reference ref target gt authentic genuine bonafide "
    "ffhq celeba celebahq lfw casia webface vggface flickr "
    "mask seg segmentation parsing label annotation landmark depth normal albedo alpha matte uv texture "
    "preview thumb thumbnail grid asset doc figure fig logo icon banner teaser chart plot diagram screenshot static"
)
_TELLING: Final = frozenset(f"{_GENERATED_WORDS} {_OTHER_WORDS}".split())
_WORD: Final = re.compile(r"[A-Z]?[a-z]+|[A-Z]+(?![a-z])")
_NUMBER: Final = re.compile(r"[0-9]+")
_HASH: Final = re.compile(r"[a-f]{5,}|[A-F]{5,}")
_TOKEN: Final = re.compile(r"[A-Za-z0-9]{6,}")
_MIXED_TOKEN: Final = re.compile(r"[0-9][A-Za-z]+[0-9]")
_SAME_FORMAT: Final = {"jpeg": "jpg", "jpe": "jpg", "tiff": "tif", "heif": "heic"}

_Kind = tuple[int, str, frozenset[str]]
"""The key by which images are grouped: their folder depth, their format and the keywords in their paths."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ImageGroup:
    """Images that appear to be of the same kind, judging by their paths."""

    pattern: str
    """A pattern for their paths. It may match other files too."""
    paths: tuple[str, ...]
    words: frozenset[str]
    """The words in their paths that set them apart, such as `mask`."""


def group_images(paths: Sequence[str]) -> list[ImageGroup]:
    """Group images by their paths, and return the groups, largest first.

    An ordinary set of faces gives a single group.
    """
    by_folder: dict[str, list[str]] = defaultdict(list)
    for path in paths:
        by_folder[path.rpartition("/")[0]].append(path)
    folder_words, file_words = _folder_words(by_folder), cache(_file_words)
    without_ids = _random_id_remover(paths)
    kinds: dict[_Kind, list[str]] = defaultdict(list)
    for folder, inside in by_folder.items():
        names = [_NUMBER.sub("0", without_ids(path.rpartition("/")[2])) for path in inside]
        odd = _unnumbered(names) if len(by_folder) <= _SIBLINGS_FEW else set()
        for path, name in zip(inside, names, strict=True):
            words = folder_words[folder] | file_words(name) | ({"unnumbered"} if name in odd else set())
            kinds[path.count("/"), _format_of(name), words].append(path)
    common = frozenset.intersection(*(words for _, _, words in kinds)) if kinds else frozenset()
    groups = (
        ImageGroup(pattern=pattern_of(found), paths=tuple(found), words=words - common)
        for (_, _, words), found in kinds.items()
    )
    return sorted(groups, key=lambda group: (-len(group.paths), group.pattern))


def counted_patterns(groups: Iterable[ImageGroup]) -> tuple[tuple[str, int], ...]:
    """Return each group's pattern with its number of images. A group of a few folders gets a pattern for each."""
    counted: list[tuple[str, int]] = []
    for group in groups:
        by_folder: dict[str, list[str]] = defaultdict(list)
        for path in group.paths:
            by_folder[path.rpartition("/")[0]].append(path)
        if len(by_folder) > FOLDERS_NAMED_MAX:
            counted.append((group.pattern, len(group.paths)))
        else:
            counted += ((pattern_of(paths), len(paths)) for _, paths in sorted(by_folder.items()))
    return tuple(counted)


def describe_groups(counted: Sequence[tuple[str, int]], shown_max: int = GROUPS_SHOWN_MAX) -> str:
    """Return `counted_patterns` as text, such as `fake/*.jpg (5,000), logo.png (1)`."""
    text = ", ".join(f"{pattern} ({count:,})" for pattern, count in counted[:shown_max])
    rest = sum(count for _, count in counted[shown_max:])
    return f"{text} and {rest:,} more" if rest else text


def _random_id_remover(paths: Sequence[str]) -> Callable[[str], str]:
    """Return a function that replaces each random id in a file name with "0".

    Among thousands of names such as `7QK2GT5XWD.jpg`, some have no digit or contain a keyword by chance, and
    would form groups of their own.

    The ids in `paths` count as random if they mix letters and digits, and nearly all differ in their letters.
    The function replaces a part of a name only if it is as long as these ids and uses only their characters.
    If `paths` has no random ids, the function changes nothing.
    """
    by_length: dict[int, set[str]] = defaultdict(set)
    for path in paths[:: len(paths) // _NAMES_SAMPLED + 1]:
        for token in filter(_MIXED_TOKEN.search, _TOKEN.findall(path.rpartition("/")[2])):
            by_length[len(token)].add(token)
    alphabets = {
        length: frozenset("".join(tokens))
        for length, tokens in by_length.items()
        if len({_NUMBER.sub("0", token) for token in tokens})
        >= max(_RANDOM_IDS_MIN, _UNLIKE_SHARE * len(tokens))
    }

    def replacement(found: re.Match[str]) -> str:
        if found[0].lower() in _TELLING:
            return found[0]
        return "0" if alphabets.get(len(found[0]), frozenset()).issuperset(found[0]) else found[0]

    return partial(_TOKEN.sub, replacement) if alphabets else str


def _folder_words(folders: Iterable[str]) -> dict[str, frozenset[str]]:
    """Map each folder to the keywords in its own name and in the names of its parent folders."""
    children: dict[str, set[str]] = defaultdict(set)
    for folder in folders:
        child = folder
        while child:
            parent, _, name = child.rpartition("/")
            children[parent].add(name)
            child = parent
    found = {"": frozenset[str]()}
    for parent in sorted(children, key=len):
        names = children[parent]
        odd = _unnumbered(names)
        for name in names:
            is_plain_name = len(names) <= _SIBLINGS_FEW or name.isalpha()
            words = {name.lower()} if name in odd else _telling_words(name) if is_plain_name else set()
            found[f"{parent}/{name}" if parent else name] = found[parent] | words
    return found


def _file_words(name: str) -> frozenset[str]:
    stem = name.rpartition(".")[0]
    words = [word.lower() for word in _WORD.findall(stem)]
    is_prose = " " in stem or not _CAPTION_WORDS.isdisjoint(words)
    is_caption = len(words) > (_LABEL_WORDS_MAX if is_prose else _FIGURE_WORDS_MAX)
    return frozenset(() if is_caption else _telling_words(stem))


def _telling_words(name: str) -> set[str]:
    words = (word.lower() for word in _WORD.findall(name))
    return {form for word in words for form in (word, word.removesuffix("s")) if form in _TELLING}


def _unnumbered(names: Iterable[str]) -> set[str]:
    """Return the names without a digit, if most of the names have one.

    Two kinds of name are never returned: the first of a series, such as `face.png` next to `face (1).png`,
    and a hash that happens to contain no digit.
    """
    counts = Counter(names)
    stems = {name: name.rpartition(".")[0] or name for name in counts if not _NUMBER.search(name)}
    series = {_NUMBER.split(name)[0].rstrip(" (-_.") for name in counts if stems and name not in stems}
    plain = {name for name, stem in stems.items() if stem not in series and not _HASH.fullmatch(stem)}
    is_rare = sum(counts[name] for name in plain) <= (1 - _NUMBERED_SHARE) * counts.total()
    return plain if is_rare else set()


def _format_of(name: str) -> str:
    suffix = name.rpartition(".")[2].lower() if "." in name else ""
    return _SAME_FORMAT.get(suffix, suffix)


def pattern_of(paths: Sequence[str]) -> str:
    """Return a glob pattern that matches `paths`, which must all have the same depth.

    The pattern keeps the folder names that all paths share, and the common prefix and suffix of the file
    names.
    """
    levels = [set[str]() for _ in paths[0].split("/")]
    for path in paths:  # splitting all paths at once would take more memory than anything else in `submit`
        for names, name in zip(levels, path.split("/"), strict=True):
            names.add(name)
    *folders, files = levels
    parts = [glob.escape(min(names)) if len(names) == 1 else "*" for names in folders]
    if len(files) == 1:
        return "/".join((*parts, glob.escape(min(files))))
    start = re.match(r"[^0-9]*[-_ ]|", _common_start(files))
    shared_end = _common_start({name[::-1] for name in files})[::-1]
    end = re.search(r"(?:[-_.][^0-9]*)?(?:\.\w+)?$", shared_end)
    kept_start, kept_end = start[0] if start else "", end[0] if end else ""
    if len(kept_start) + len(kept_end) > min(map(len, files)):
        kept_start = ""
    return "/".join((*parts, f"{glob.escape(kept_start)}*{glob.escape(kept_end)}"))


def _common_start(names: set[str]) -> str:
    pairs = zip(min(names), max(names), strict=False)
    return "".join(first for first, _ in takewhile(lambda pair: pair[0] == pair[1], pairs))
