"""Writes `croissant.json`, which describes a batch folder to catalogues and loaders, and reads where such a file leads.

Sources: Croissant Format Specification 1.0, and its Responsible AI vocabulary 1.0 (MLCommons).
"""

import json
import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Any, Final
from urllib.parse import quote

from facechain.consensus.base.bounded_json import parse_json
from facechain.media.formats.identification import FORMATS

from .layout import IMAGES, METADATA_FILE, PROOF_FILE, ZIP_FILE
from .table import FILE_NAME

if TYPE_CHECKING:
    from .card_contents import ModelFacts
    from .table_summary import TableSummary

FILE_BYTES_MAX: Final = 2**23

_VOCABULARY: Final = "http://mlcommons.org/croissant/"
_TERMS: Final = (
    "citeAs column extract field fileProperty fileObject fileSet format includes isLiveDataset jsonPath key md5 "
    "parentField path recordSet references regex repeated replace samplingRate separator source subField transform "
    "equivalentProperty"
)
_CONTEXT: Final = {
    "@language": "en",
    "@vocab": "https://schema.org/",
    "sc": "https://schema.org/",
    "cr": _VOCABULARY,
    "rai": f"{_VOCABULARY}RAI/",
    "dct": "http://purl.org/dc/terms/",
    "conformsTo": "dct:conformsTo",
    "data": {"@id": "cr:data", "@type": "@json"},
    "examples": {"@id": "cr:examples", "@type": "@json"},
    "dataType": {"@id": "cr:dataType", "@type": "@vocab"},
    **{term: f"cr:{term}" for term in _TERMS.split()},
}
_DATA_TYPES: Final = {"bool": "sc:Boolean", "int64": "sc:Integer", "float64": "sc:Float", "string": "sc:Text"}
_DEFINITIONS_MAX: Final = 16
_RECORDS: Final = "default"
_ARCHIVE: Final = "archive"
_LAST_DATE_MS: Final = 253_402_300_799_000
_KEY: Final = re.compile("key [0-9a-f]{64}")

_KEY_DIGITS: Final = 12
_LATEX: Final = str.maketrans(
    {
        **{sign: f"\\{sign}" for sign in "#$%&_"},
        "\\": r"\textbackslash{}",
        # BibTeX counts a brace even after a backslash.
        "{": r"\textbraceleft{}",
        "}": r"\textbraceright{}",
        "~": r"\textasciitilde{}",
        "^": r"\textasciicircum{}",
    }
)


@dataclass(frozen=True, slots=True, kw_only=True)
class Published:
    """The registration of a batch, from which Croissant's required properties follow."""

    batch: bytes
    network: bytes
    author: str
    """The author's name or key, as plain text."""
    time_ms: int
    link: str | None
    version: int = 1
    cited_link: str | None = None
    """The link including its mirrors, used in the citation on a batch's page.

    The files in a folder use the link without mirrors.
    """

    def citation(self, title: str, credit: str | None, *, prints_url: bool = False) -> dict[str, object]:
        """Return the Croissant properties that say how to cite the batch.

        `credit` is the attribution that the model's licence requires.
        """
        known = self.properties()
        year, url = int(str(known["datePublished"])[:4]), self.cited_link or str(known["url"])
        entry = bibtex(
            batch=self.batch,
            title=title,
            author=self.author,
            year=year,
            version=self.version,
            url=url,
            prints_url=prints_url,
        )
        return {"citeAs": entry, "version": f"{self.version}.0.0", "creditText": credit}

    def properties(self) -> dict[str, object]:
        """Return the properties. Without a link, `url` is a URN with the ids of the network and the batch."""
        moment = datetime.fromtimestamp(min(max(self.time_ms, 0), _LAST_DATE_MS) // 1000, UTC)
        return {
            "url": self.link or f"urn:facechain:{self.network.hex()}:{self.batch.hex()}",
            "identifier": self.batch.hex(),
            "datePublished": moment.date().isoformat(),
            "creator": _creator(self.author),
        }


@dataclass(frozen=True, slots=True, kw_only=True)
class Description:
    """What a Croissant file says about a batch, as plain text."""

    title: str
    origin: str
    license: str | None
    credit: str | None
    facts: ModelFacts | None
    meanings: Mapping[str, str]
    suffixes: tuple[str, ...]
    link: str | None = None
    other_meaning: str = ""
    """The default description for a column that is not in `meanings`."""


def croissant_text(about: Description, table: TableSummary) -> str:
    """Return the file for a folder with this table."""
    return _encode(_content(about, table))


def croissant_for_page(
    about: Description,
    table: TableSummary,
    published: Published,
    *,
    title: str | None,
    files_url: str,
    has_zip: bool,
    has_own_layout: bool = False,
) -> dict[str, object]:
    """Return the Croissant description that is embedded in a batch's web page.

    The description links to the batch's downloads under `files_url`. It gives no checksums for them, because
    a checkpoint or a withdrawal changes their content. Croissant calls this a live data set.

    With `has_own_layout`, the zip contains the author's own folder, and the description has no record set.
    """
    content = _content(about, table) | published.properties() | {"isLiveDataset": True}
    content["name"] = title or about.title
    content |= published.citation(title or about.title, about.credit, prints_url=True)
    if has_zip:
        archive = _file_object(_ARCHIVE, f"{files_url}/{ZIP_FILE}", "application/zip")
        inside = [{**item, "containedIn": {"@id": _ARCHIVE}} for item in _distribution(about, None)]
        content["distribution"] = [archive, *inside]
        if has_own_layout:
            content |= {"distribution": [archive], "recordSet": None}
    else:
        proof = _file_object(PROOF_FILE, f"{files_url}/{PROOF_FILE}", "application/octet-stream")
        content |= {"distribution": [proof], "recordSet": None}
    return {name: value for name, value in content.items() if value is not None}


def _file_object(name: str, url: str, media_type: str) -> dict[str, object]:
    return {"@type": "cr:FileObject", "@id": name, "contentUrl": url, "encodingFormat": media_type}


def _distribution(about: Description, table_sha256: str | None) -> list[dict[str, object]]:
    media_types = sorted(
        {kind.media_type for kind in FORMATS if not kind.suffixes.isdisjoint(about.suffixes)}
    )
    table = _file_object(METADATA_FILE, METADATA_FILE, "application/jsonlines")
    images: dict[str, object] = {
        "@type": "cr:FileSet",
        "@id": IMAGES,
        "includes": [f"{IMAGES}/*{suffix}" for suffix in about.suffixes or (".png",)],
        "encodingFormat": media_types or ["image/png"],
    }
    return [table if table_sha256 is None else table | {"sha256": table_sha256}, images]


def _content(about: Description, table: TableSummary) -> dict[str, object]:
    return {
        "@context": _CONTEXT,
        "@type": "sc:Dataset",
        "conformsTo": f"{_VOCABULARY}1.0",
        "name": _name(about.title),
        "description": f"{about.title}. {about.origin}",
        "url": about.link,
        "license": about.license,
        "citeAs": about.credit,
        "keywords": ["synthetic"],
        **_responsible_ai(about),
        "distribution": _distribution(about, table.sha256),
        "recordSet": [{"@type": "cr:RecordSet", "@id": _RECORDS, "field": list(_fields(about, table))}],
    }


def with_publication(text: str, published: Published) -> str:
    """Add a registration to a Croissant file. A damaged file stays as it is, and so does what a user has stated.

    What an earlier registration of the folder wrote is replaced.
    """
    content = _json_object(text)
    if content is None or "rai:dataCollection" not in content:
        return text
    new, earlier = published.properties(), str(content.get("identifier"))
    is_registered = re.fullmatch("[0-9a-f]{64}", earlier) is not None
    renewed: list[str] = []
    if is_registered and earlier != new["identifier"]:
        renewed += ["identifier", "datePublished"]
    if is_registered and not _has_named_creator(content):
        renewed.append("creator")
    if is_registered and earlier in str(content.get("url")):
        renewed.append("url")
    return _encode(
        content | {name: value for name, value in new.items() if name not in content or name in renewed}
    )


def with_citation(text: str, published: Published, title: str, credit: str | None) -> str:
    """Add `citeAs` and `version` to a file that `croissant_text` has written."""
    return _encode(parse_json(text) | published.citation(title, credit))


def with_croissant_title(
    text: str, summary: str, title: str | None, author: str | None, *, had_title: bool
) -> str:
    """Name a data set by `title` and `author`, or without a title by `summary`.

    A damaged file is left as it is, and so is one that a user wrote or gave a name or a creator.
    """
    content = _json_object(text)
    if content is None or not str(content.get("description")).startswith(f"{summary}. "):
        return text
    if not had_title and (content.get("name") != _name(summary) or _has_named_creator(content)):
        return text
    has_creator = title or "identifier" in content
    creator = _creator(author) if has_creator and author else None
    return _encode(content | {"name": title or _name(summary), "creator": creator})


def _json_object(text: str) -> dict[str, Any] | None:
    try:
        content = parse_json(text)
    except ValueError, RecursionError:
        return None
    return content if isinstance(content, dict) else None


def _creator(name: str) -> dict[str, str]:
    return {"@type": "sc:Organization", "name": name}


def _has_named_creator(content: Mapping[str, Any]) -> bool:
    """Return whether a file has another creator than the key that a registration wrote into it."""
    creator = content.get("creator")
    return creator is not None and not (
        isinstance(creator, dict) and _KEY.fullmatch(str(creator.get("name")))
    )


def _name(summary: str) -> str:
    return re.sub(r"\W+", "-", summary.replace(",", "")).lower()


def _encode(content: Mapping[str, object]) -> str:
    return json.dumps({name: value for name, value in content.items() if value is not None}, indent=1) + "\n"


def _responsible_ai(about: Description) -> dict[str, object]:
    known: dict[str, object] = {"rai:dataCollection": about.origin}
    if about.facts is not None:
        known |= {
            "rai:dataCollectionRawData": " ".join(about.facts.lineage),
            "rai:dataBiases": about.facts.biases,
            "rai:dataLimitations": about.facts.limits,
            "rai:personalSensitiveInformation": [about.facts.privacy],
        }
    return known


def _fields(about: Description, table: TableSummary) -> Iterator[dict[str, object]]:
    def column(name: str) -> dict[str, object]:
        return {"fileObject": {"@id": METADATA_FILE}, "extract": {"column": name}}

    def of_files(name: str) -> dict[str, object]:
        return {"fileSet": {"@id": IMAGES}, "extract": {"fileProperty": name}}

    def field(name: str, kind: str, source: Mapping[str, object], **more: object) -> dict[str, object]:
        return {"@type": "cr:Field", "@id": f"{_RECORDS}/{name}", "dataType": kind, "source": source, **more}

    # The transform turns the path into text, which is what the table has.
    paths = of_files("fullpath") | {"transform": {"regex": "(.+)"}}
    labels = {name: _DATA_TYPES[kind] for name, kind in table.types.items() if kind in _DATA_TYPES and kind}
    yield field(FILE_NAME, "sc:Text", paths, **({"references": column(FILE_NAME)} if labels else {}))
    yield field("image", "sc:ImageObject", of_files("content"))
    for number, (name, kind) in enumerate(labels.items(), 1):
        is_id = name.isascii() and name.isidentifier() and name != "image"
        meaning = f"{name}: {about.meanings.get(name, about.other_meaning)}"
        yield field(name if is_id else f"column-{number}", kind, column(name), description=meaning)


@dataclass(frozen=True, slots=True, kw_only=True)
class Sources:
    """Where a Croissant file takes its data from."""

    patterns: tuple[str, ...]
    """Paths, URLs and patterns, in which `*` also matches `/`."""
    has_own_records: bool
    """Whether records are written into the file itself."""


def read_sources(text: str) -> Sources:
    """Find the sources of a Croissant file, under any names that its context gives them.

    Raises:
        ValueError: the text is no JSON, or takes its context from elsewhere.
    """
    content = parse_json(text)
    if not isinstance(content, dict) or not isinstance(context := content.pop("@context", {}), dict):
        raise ValueError("it is not a JSON object with an inline context")  # noqa: TRY004 - the file is at fault, not the caller
    items = list(_items(content))
    if any(key in {"@context", "@import"} for key, _ in (*items, *_items(context))):
        raise ValueError("it has an additional context")
    meanings = {
        term: str(item.get("@id", term) if isinstance(item, dict) else item) for term, item in context.items()
    }

    def values(*wanted: str) -> list[Any]:
        return [value for key, value in items if _expanded(key, meanings).endswith(wanted)]

    paths = (item for _, item in _items(values("contentUrl", "includes")) if isinstance(item, str))
    return Sources(patterns=tuple(paths), has_own_records=bool(values("/data")))


def _expanded(term: str, meanings: Mapping[str, str]) -> str:
    """Follow a term through a context's definitions and prefixes, to the address that it stands for."""
    for _ in range(_DEFINITIONS_MAX):
        prefix, colon, rest = term.partition(":")
        if meanings.get(term, term) != term:
            term = meanings[term]
        elif colon and prefix in meanings and not rest.startswith("//"):
            term = meanings[prefix] + rest
        else:
            return term if colon else meanings.get("@vocab", "") + term
    raise ValueError("its context has a circular definition")


def _items(content: object) -> Iterator[tuple[str, Any]]:
    """Yield every value at any depth, with its key. The items of a list have the key ""."""
    waiting = [content]
    while waiting:
        item = waiting.pop()
        found = (
            item.items()
            if isinstance(item, dict)
            else (("", inner) for inner in item)
            if isinstance(item, list)
            else ()
        )
        for key, value in found:
            yield key, value
            waiting.append(value)


def bibtex(
    *, batch: bytes, title: str, author: str, year: int, version: int, url: str, prints_url: bool = False
) -> str:
    """Return a batch's BibTeX entry, for its page and for `citeAs`.

    The title and the author are plain text, and stay text in LaTeX.

    `prints_url` repeats the link in `howpublished`, because the standard styles do not print the field `url`.

    An audit compares the Croissant file of a fetched folder byte for byte. Any change to the entry therefore
    needs a new version in `card.WORDINGS`.
    """
    fields = {
        "author": f"{{{author.translate(_LATEX)}}}",
        "title": f"{{{title.translate(_LATEX)}}}",
        "year": str(year),
        "note": f"Data set, version {version}",
        "url": quote(url, safe=":/?=[]%+#,&", errors="replace"),
    }
    if prints_url:
        fields["howpublished"] = f"\\url{{{fields['url']}}}"
    body = ",\n".join(f"  {name} = {{{value}}}" for name, value in fields.items())
    return f"@misc{{facechain-{batch.hex()[:_KEY_DIGITS]},\n{body}\n}}"
