"""Checks that a data set's card leads Hugging Face's `datasets` only to files that an audit checks.

`datasets` takes its files from the patterns under `configs` in the card's header, which `.huggingface.yaml` can
replace. Without patterns, it chooses among all visible files by their names. A Croissant file is checked likewise.

These checks catch common mistakes. They can never be complete, so nothing is proven by them, and they get no further
rules. Only an exact folder is proven as a whole.

The features that a card declares are checked too, because by them `datasets` turns a text into an image and a
number into a class.
"""

import fnmatch
import posixpath
import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Final

from facechain.consensus.audit.model_terms import without_inherited_credit
from facechain.consensus.base.bounded_json import parse_json
from facechain.media.files.image_finder import join_names
from facechain.system.errors import FileRejected
from facechain.system.files.file_names import is_system_file
from facechain.system.files.file_sources import LEADS_OUT

from . import layout
from .card import CARD_BYTES_MAX, license_of
from .columnar_files import ColumnarFile
from .croissant import FILE_BYTES_MAX, read_sources
from .label_tables import LOADER_TABLES, TABLE_SUFFIXES, sidecar_names
from .reader import Contents, outer_file

HEADER_CHARACTERS_MAX: Final = 2**18
"""Limit of a card's header. That of a data set with a thousand classes has 30,000 characters."""

_ALIASES_MAX: Final = 16
_OLD_FEATURES_FILE: Final = "dataset_infos.json"
_HEADER: Final = re.compile(r"\s*---\n(.*?)\n---[ \t]*(\n|$)", re.DOTALL)
_HARMLESS_KEYS: Final = frozenset(
    [
        "config_name",
        "description",
        "version",
        "default",
        "data_files",
        "data_dir",
        "drop_labels",
        "drop_metadata",
        "features",
        "filters",
    ]
)
"""The keys of a configuration that are understood here. Another, such as `metadata_filenames`, may change what loads."""
_LOADED_TEXT: Final = (*TABLE_SUFFIXES, ".json", ".txt", ".xml")
_OWN_TEXTS: Final = frozenset(
    {
        *(layout.CARD_FILE, layout.BATCH_FILE, layout.MANIFEST_FILE, layout.REGISTRATION_FILE),
        *(layout.CROISSANT_FILE, layout.HASHES_FILE, layout.PUBLISHED_LABELS_FILE, layout.EXPRESSIONS_FILE),
        *(layout.STAGE_FILE, layout.ROUNDS_FILE),
        f"{layout.CLUSTERING_FOLDER}/{layout.CLUSTER_LABELS_FILE}",
        f"{layout.CLUSTERING_FOLDER}/{layout.CLUSTER_DESCRIPTIONS_FILE}",
    }
)
_SAVED_FEATURES_FILE: Final = "dataset_info.json"
_SAVED_FILES: Final = frozenset({_SAVED_FEATURES_FILE, "state.json", "dataset_dict.json"})
"""What `save_to_disk` writes beside its Arrow files."""
_TEXTS_PASSED_OVER: Final = 20
"""`datasets` chooses its loader by the most frequent suffix among the first 200 files. Fewer texts than this lose."""

_OPENS_FILES: Final = re.compile(r"'(image|video|pdf)'", re.IGNORECASE)


@dataclass(frozen=True, slots=True, kw_only=True)
class CardCheck:
    """The result of reading a data set's card as a loader would."""

    problems: tuple[str, ...] = ()
    """A sentence on each way in which the card leads to other data than was checked."""
    changed_terms: str | None = None
    """A sentence on the licence in the card's header, if it is not the one that follows from the registration."""
    loaded_anyway: tuple[str, ...] = ()
    """The text files that `datasets` might load instead of the images, because no card tells it what to load.

    A card whose header is not YAML is among them.
    """


@dataclass(slots=True, kw_only=True)
class Listing:
    """The files of a data set, sorted by what the audit found in them. An archive counts as one file."""

    names: set[str] = field(default_factory=set)
    images: set[str] = field(default_factory=set)
    """The image files, and the archives and tables whose images were checked."""
    tables: set[str] = field(default_factory=set)
    """The tables of labels that were compared, or whose encoding already keeps the audit from passing."""
    partly_compared: set[str] = field(default_factory=set)
    """The further tables that have a label's column, and in it values that were not compared."""
    texts: set[str] = field(default_factory=set)
    own: set[str] = field(default_factory=set)
    """The paths that facechain's own files have."""
    unknown: set[str] = field(default_factory=set)
    """The files that were not checked."""
    label_columns: set[str] = field(default_factory=set)
    """The columns of all tables that hold no bytes."""
    columnar: list[ColumnarFile] = field(default_factory=list)

    def add(self, contents: Contents, prefix: str = "") -> None:
        """Add contents whose images have been read, and which are in the subfolder `prefix`."""

        def paths(*names: str) -> set[str]:
            return {prefix + outer_file(name) for name in names}

        unknown = paths(*contents.not_checked, *contents.charts)
        self.unknown |= unknown
        self.names |= paths(*contents.names, *contents.not_checked) - {
            prefix + name for name in contents.junk_files
        }
        self.images |= (
            paths(*contents.images, *contents.hidden_images, *contents.columnar, *contents.damaged) - unknown
        )
        self.tables |= {prefix + table.name for table in contents.tables.tables} - unknown
        self.tables |= {prefix + name for name in contents.tables.undecodable} - unknown
        self.partly_compared |= {
            prefix + table.name
            for table in contents.tables.tables
            if table.name in contents.tables.partly_compared and not table.is_loaded
        }
        self.texts |= {prefix + name for name in contents.texts} & self.names - unknown
        self.own |= {prefix + name for name in (*contents.own_files, *_OWN_TEXTS)} - unknown
        self.columnar += contents.columnar.values()
        for table in contents.tables.tables:
            self.label_columns.update(table.columns)
        for file in contents.columnar.values():
            self.label_columns |= file.label_columns


def check_card(
    contents: Contents, terms: Collection[str | None], listing: Listing | None = None
) -> CardCheck:
    """Check the card of contents whose images have been read.

    Args:
        contents: the files.
        terms: the registered terms of the images.
        listing: the files of the batch folders among these contents, into which the card can lead too.
    """
    header: dict[Any, Any] = {}
    malformed: list[str] = []
    listing = listing or Listing()
    listing.add(contents)
    try:
        for name in (layout.CARD_FILE, layout.SETTINGS_FILE):
            settings = _read_settings(contents, name)
            header |= settings or {}
            malformed += [name] if settings is None else []
        has_features = "dataset_info" in header or _OLD_FEATURES_FILE in contents.names
        files = _Files(contents, listing, has_features=has_features)
        configs = [dict(config) for config in header.get("configs") or ()]
        found = [problem for config in configs for problem in files.check(config)]
        for features in _declared_features(contents, [header.get("dataset_info"), configs]):
            found += check_features(features, listing.label_columns, listing.columnar)
        problems = tuple(dict.fromkeys(found))
    except (TypeError, ValueError, LookupError, AttributeError, RecursionError) as error:
        return CardCheck(
            problems=(f"the card's header cannot be read, so it could point to any file ({error!s:.200})",)
        )
    problems += tuple(files.check_croissant())
    is_guided = bool(configs) and all(
        config.get("data_files") or config.get("data_dir") for config in configs
    )
    # For `datasets`, a card that starts with a byte-order mark has no header.
    has_mark = (
        layout.CARD_FILE in contents.names
        and not contents.read(layout.CARD_FILE, CARD_BYTES_MAX)[:1].isascii()
    )
    texts = () if is_guided and not has_mark else files.loaded_texts(has_header=not has_mark)
    return CardCheck(
        problems=problems,
        changed_terms=_changed_terms(header, terms),
        loaded_anyway=(*malformed, *texts),
    )


def _declared_features(contents: Contents, sections: list[Any]) -> Iterator[Any]:
    """Yield the features in sections of the header, and in the JSON files in which `datasets` also looks for them."""
    for name in contents.texts:
        if name == _OLD_FEATURES_FILE or (
            contents.columnar and posixpath.basename(name) == _SAVED_FEATURES_FILE
        ):
            content = parse_json(contents.read_text(name, CARD_BYTES_MAX) or "")
            sections = [*sections, list(content.values()) if name == _OLD_FEATURES_FILE else content]
    for section in filter(None, sections):
        items = section if isinstance(section, list) else [section]
        yield from filter(None, (item.get("features") for item in items))


def _read_settings(contents: Contents, name: str) -> dict[Any, Any] | None:
    """Return the header of a card or the settings beside it. One that is not YAML leads nowhere, and gives None."""
    if name not in contents.names:
        return {}
    try:
        data = contents.read(name, CARD_BYTES_MAX)
    except FileRejected as error:
        raise ValueError(error.message) from error
    text = contents.read_text(name, CARD_BYTES_MAX) or data.decode("cp1252", "replace").replace("\r\n", "\n")
    if name == layout.CARD_FILE:
        text = found[1] if (found := _HEADER.match(text)) else ""
    if len(text) > HEADER_CHARACTERS_MAX:
        raise ValueError(f"it has more than {HEADER_CHARACTERS_MAX:,} characters")
    import yaml

    try:
        # Merging aliases can double a document's size in each line.
        if (
            sum(isinstance(event, yaml.AliasEvent) for event in yaml.parse(text, yaml.SafeLoader))
            > _ALIASES_MAX
        ):
            raise ValueError(f"it has more than {_ALIASES_MAX} aliases")
        return dict(yaml.safe_load(text) or {})
    except yaml.scanner.ScannerError, yaml.parser.ParserError:
        return None
    except yaml.YAMLError as error:
        raise ValueError(" ".join(str(error).split())) from error


class _Files:
    """Follows the patterns of a card through the files of a data set."""

    def __init__(self, contents: Contents, listing: Listing, *, has_features: bool) -> None:
        self._contents = contents
        self._listing = listing
        self._has_features = has_features
        self._checked = listing.images | listing.tables

    def check(self, config: Mapping[Any, Any]) -> Iterator[str]:
        """Yield what is wrong with one configuration of the header."""
        if unknown := sorted(map(str, config.keys() - _HARMLESS_KEYS)):
            yield f"the card sets {join_names(unknown)}, which may change what `datasets` loads"
        folder = str(config.get("data_dir") or "")
        for patterns in _splits(config.get("data_files") or (["**"] if folder else [])):
            yield from self.check_patterns(
                [posixpath.join(folder, pattern) for pattern in patterns], has_features="features" in config
            )

    def check_patterns(self, patterns: Sequence[str], *, has_features: bool) -> Iterator[str]:
        """Yield what is wrong with the patterns of one split."""
        if outside := list(filter(_leads_out, patterns)):
            yield f"the card points `datasets` to files outside the data set: {join_names(outside)}"
            return
        found = {name for pattern in patterns for name in self._matches(pattern)}
        listing, others = self._listing, found - self._checked
        images = len(found & listing.images)
        texts = {
            name
            for name in found & (listing.texts | listing.tables)
            if posixpath.basename(name) not in LOADER_TABLES
        }
        if len(texts) < min(images, _TEXTS_PASSED_OVER):  # the image loader is chosen, and passes over these
            others -= texts | listing.own
        elif found and listing.images and (has_features or self._has_features):
            yield "the card lets `datasets` load images from the cells of a table"
        elif images:
            others -= listing.own
        if others:
            yield f"the card points `datasets` to files that were not checked: {join_names(sorted(others))}"

    def check_croissant(self) -> Iterator[str]:
        """Yield what is wrong with the Croissant file, if there is one."""
        name = layout.CROISSANT_FILE
        if name not in self._contents.names:
            return
        try:
            sources = read_sources(self._contents.read_text(name, FILE_BYTES_MAX) or "")
        except (ValueError, RecursionError) as error:
            yield f"{name} cannot be read, so it could point to any file ({error!s:.200})"
            return
        if sources.has_own_records:
            yield f"{name} contains its own records, which were not checked"
        if outside := list(filter(_leads_out, sources.patterns)):
            yield f"{name} points loaders to files outside the data set: {join_names(outside)}"
        patterns = [posixpath.normpath(item) for item in sources.patterns]
        found = {
            file
            for pattern in patterns
            for file in (*fnmatch.filter(self._listing.names, pattern), *self._matches(pattern))
        }
        if others := found - (self._checked - self._listing.partly_compared):
            yield f"{name} points loaders to files that were not checked: {join_names(sorted(others))}"

    def _matches(self, pattern: str) -> Iterator[str]:
        parts = posixpath.normpath(pattern).split("/")
        whole, sees_hidden = _compile(parts), any(part.startswith(".") for part in parts)
        # An unknown file may be a link to a folder, through which the rest of the pattern leads.
        starts = [_compile(parts[:count]) for count in range(1, len(parts)) if parts[count - 1] != "**"]
        for name in self._listing.names:
            is_match = whole.fullmatch(name) or (
                name in self._listing.unknown and any(item.fullmatch(name) for item in starts)
            )
            if is_match and (sees_hidden or not is_system_file(name)):
                yield name

    def loaded_texts(self, *, has_header: bool) -> tuple[str, ...]:
        """Return the visible text files that are data for `datasets`, unless they were checked or are harmless."""
        contents, listing = self._contents, self._listing
        # With features, any cell of any table could be declared to be an image.
        has_features = has_header and self._has_features
        names = listing.texts if has_features else listing.texts.intersection(contents.texts)
        names = {name for name in names if name.lower().endswith(_LOADED_TEXT) and not is_system_file(name)}
        if contents.columnar:
            names = {name for name in names if posixpath.basename(name) not in _SAVED_FILES}
        if has_features:
            with_images = {name for name in listing.tables if posixpath.basename(name) in LOADER_TABLES}
            return tuple(sorted(names - with_images))
        names -= listing.tables | listing.own
        sidecars = {
            sidecar for image in (contents.images if names else ()) for sidecar in sidecar_names(image)
        }
        return tuple(sorted(names - sidecars))


def _leads_out(pattern: str) -> bool:
    """Return whether a pattern is absolute or a URL, or has `..`. A backslash could be any of these on Windows."""
    return LEADS_OUT.search(pattern) is not None or ":" in pattern or "\\" in pattern


def _splits(data_files: Any) -> Iterator[list[str]]:
    """Yield the patterns of each split, from any of the forms that `data_files` may have."""
    items = list(data_files.values()) if isinstance(data_files, dict) else data_files
    if isinstance(items, str) or all(isinstance(item, str) for item in items):
        items = [items]
    for item in items:
        paths = item["path"] if isinstance(item, dict) else item
        yield [paths] if isinstance(paths, str) else [posixpath.join(path) for path in paths]


def _compile(parts: Sequence[str]) -> re.Pattern[str]:
    """Compile a pattern. It may match more than a loader's does, and never less."""
    if "**" in "".join(parts):
        return re.compile(fnmatch.translate(re.sub(r"\*\*/?", "*", "/".join(parts))))
    depth = rf"(?=[^/]*(?:/[^/]*){{{len(parts) - 1}}}\Z)"
    return re.compile(depth + fnmatch.translate("/".join(parts)))


def _changed_terms(header: Mapping[Any, Any], terms: Collection[str | None]) -> str | None:
    """A card may name no licence, so only one that is stated can differ."""
    stated = [header[key] for key in ("license", "license_name", "license_link") if header.get(key)]
    names = [str(name) for item in stated for name in (item if isinstance(item, list) else [item])]
    expected = {license_of(item) for item in terms}
    # A stored card may lack the credit that a model inherits from `portraits`.
    expected |= {license_of(without_inherited_credit(item)) for item in terms}
    if not terms or {name.lower() for name in names} <= expected | (
        {"other"} if len(set(terms)) > 1 else set()
    ):
        return None
    registered = "; ".join(dict.fromkeys(item or "none stated" for item in terms))
    return f"the card states the licence {', '.join(names):.200}, but the registered terms are: {registered}"


def check_features(
    features: Any, label_columns: Collection[str], columnar: Collection[ColumnarFile]
) -> Iterator[str]:
    """Yield what is wrong with features, which are a list as in a card, or a mapping as in `dataset_info.json`."""
    if isinstance(features, list):
        features = {
            item["name"]: {key: value for key, value in item.items() if key != "name"} for item in features
        }
    for column, kind in features.items():
        if (names := _class_names(kind)) is not None:
            if any(list(map(str, file.classes.get(column, names))) != names for file in columnar):
                yield f"the class names declared for {column!s:.80} do not match those in its table"
        elif column in label_columns and _OPENS_FILES.search(repr(kind)):
            yield f"the column {column:.80} is declared as an image column, so `datasets` would open the files that it refers to"


def _class_names(kind: Any) -> list[str] | None:
    for key in ("dtype", "class_label"):
        kind = kind.get(key, kind) if isinstance(kind, Mapping) else None
    if not isinstance(kind, Mapping) or "names" not in kind:
        return None
    names = kind["names"]
    return list(
        map(str, [names[key] for key in sorted(names, key=int)] if isinstance(names, Mapping) else names)
    )
